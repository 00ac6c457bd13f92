package upkeep

import (
	"context"
	"errors"
	"fmt"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
	"github.com/mustermetal/muster/pkg/member"
)

// The ConfigMap in kube-system that orders new certificates of the CAs, by holding them.
const CAConfigMap, CAKey = "muster-ca", "certificates"

// caRenewal is the task of installing them, and the order to do so.
type caRenewal struct {
	*session.Session
	cas    seam.CARenewal
	server *turns.Service
}

// RenewCAs gives the CAs another ten years; without yes it only says so.
func (r *caRenewal) RenewCAs(ctx context.Context, yes bool) ([]string, error) {
	if _, err := r.Directory.Open(); err != nil {
		return nil, fmt.Errorf("run this on a control plane: %w", err)
	}
	certificates, until, err := r.cas.Issue(r.Now())
	if err != nil {
		return nil, err
	}
	if !r.cas.Newer(certificates) {
		return nil, fmt.Errorf("%w: the CAs last until %s, new certificates would until %s: check this server's clock", agent.ErrRefused, session.FormatTime(r.cas.End()), session.FormatTime(until))
	}
	told := []string{
		fmt.Sprintf("The CAs expire on %s. They get new certificates for the same keys, valid until %s.", session.FormatTime(r.cas.End()), session.FormatTime(until)),
		"One server after the other installs them, and restarts its kubelet and control plane; spec.upkeep says when.",
		"Afterwards, and before the former ones expire: copy admin.conf again, and restart pods that use the Kubernetes API. A reboot of each server does that.",
	}
	if !yes {
		return told, nil
	}
	r.Log.Warn("an operator's act", "act", "rotate ca", "until", until)
	_, version, err := r.Directory.Authority.ConfigMap(ctx, CAConfigMap)
	if err == nil {
		version, err = r.Directory.Authority.WriteConfigMap(ctx, CAConfigMap, map[string]string{CAKey: string(certificates)}, version)
	}
	if err == nil && version == "" {
		err = errors.New("somebody else ordered it at the same time; bootstrap status shows the progress")
	}
	return told, err
}

// newest are the ordered certificates. Workers take what a control plane has installed.
func (r *caRenewal) newest(ctx context.Context) ([]byte, error) {
	if r.IsControlPlane() {
		data, _, err := r.Directory.Authority.ConfigMap(ctx, CAConfigMap)
		return []byte(data[CAKey]), err
	}
	reply, err := r.server.Request(ctx, agent.UpkeepRequest{Step: agent.UpkeepCA})
	return reply.CA, err
}

func (*caRenewal) kind() member.Task                     { return member.TaskRenewCA }
func (*caRenewal) Prepare(context.Context, string) error { return nil }

// due has the certificates for its goal, so that they are at hand while the API server restarts.
func (r *caRenewal) due(ctx context.Context) (string, error) {
	if end := r.cas.End(); !end.Equal(r.Board.Read().Certificates.CAEnd) {
		r.Board.Update(func(s *member.Status) { s.Certificates.CAEnd = end })
	}
	certificates, err := r.newest(ctx)
	if err != nil || !r.cas.Newer(certificates) { // others say why nobody answers
		return "", nil
	}
	return string(certificates), nil
}

func (r *caRenewal) carryOut(ctx context.Context, certificates string) (string, bool, error) {
	err := r.cas.Install(ctx, []byte(certificates), r.IsControlPlane())
	return "the CAs are valid until " + session.FormatTime(r.cas.End()), false, err
}
