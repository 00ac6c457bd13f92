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

// CAConfigMap is the ConfigMap in kube-system whose key CAKey holds renewed CA certificates. Writing
// it starts the renewal on all servers.
const CAConfigMap, CAKey = "muster-ca", "certificates"

// CARenewer issues renewed CA certificates, and is the task of installing them.
type CARenewer struct {
	*session.Session
	cas    seam.CARenewal
	server *turns.Service
}

// RenewCAs extends the CAs by ten years and describes the effect. Without yes it is a dry run.
func (r *CARenewer) RenewCAs(ctx context.Context, yes bool) ([]string, error) {
	if _, err := r.Directory.Open(); err != nil {
		return nil, fmt.Errorf("run this command on a control plane: %w", err)
	}
	certificates, until, err := r.cas.Issue(r.Now())
	if err != nil {
		return nil, err
	}
	if !r.cas.Newer(certificates) {
		return nil, fmt.Errorf("%w: the CAs are valid until %s, but renewal would not extend them (the new certificates would expire on %s): check this server's clock", agent.ErrRefused, session.FormatTime(r.cas.End()), session.FormatTime(until))
	}
	messages := []string{
		fmt.Sprintf("The CAs expire on %s. They will get new certificates for the same keys, valid until %s.", session.FormatTime(r.cas.End()), session.FormatTime(until)),
		"Each server will install the new certificates and restart its kubelet and control plane, one server at a time, as scheduled by spec.upkeep.",
		"Afterwards, and before the old certificates expire, run userdata kubeconfig again and restart the pods that use the Kubernetes API. Rebooting each server also restarts its pods.",
	}
	if !yes {
		return messages, nil
	}
	r.Log.Warn("operator command", "act", "rotate ca", "until", until)
	_, version, err := r.Directory.Authority.ConfigMap(ctx, CAConfigMap)
	if err == nil {
		version, err = r.Directory.Authority.WriteConfigMap(ctx, CAConfigMap, map[string]string{CAKey: string(certificates)}, version)
	}
	if err == nil && version == "" {
		err = errors.New("another CA renewal was requested at the same time; see bootstrap status for its progress")
	}
	return messages, err
}

// newest returns the renewed certificates. Workers fetch the ones that a control plane has installed.
func (r *CARenewer) newest(ctx context.Context) ([]byte, error) {
	if r.IsControlPlane() {
		data, _, err := r.Directory.Authority.ConfigMap(ctx, CAConfigMap)
		return []byte(data[CAKey]), err
	}
	reply, err := r.server.Request(ctx, agent.UpkeepRequest{Step: agent.UpkeepCA})
	return reply.CA, err
}

func (*CARenewer) kind() member.Task                     { return member.TaskRenewCA }
func (*CARenewer) Prepare(context.Context, string) error { return nil }

// due returns the certificates as the goal, so that they remain available while the API server
// restarts.
func (r *CARenewer) due(ctx context.Context) (string, error) {
	if end := r.cas.End(); !end.Equal(r.Board.Read().Certificates.CAEnd) {
		r.Board.Update(func(s *member.Status) { s.Certificates.CAEnd = end })
	}
	certificates, err := r.newest(ctx)
	if err != nil || !r.cas.Newer(certificates) { // an unreachable control plane is reported elsewhere
		return "", nil
	}
	return string(certificates), nil
}

func (r *CARenewer) execute(ctx context.Context, certificates string) (string, bool, error) {
	err := r.cas.Install(ctx, []byte(certificates), r.IsControlPlane())
	return "the CAs are valid until " + session.FormatTime(r.cas.End()), false, err
}

func (*CARenewer) impact(context.Context) impact { return impact{space: noEvictions} }
