package upkeep

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// Pauses between two looks at the certificates.
const (
	certificatesSettled = 10 * time.Minute // nothing is due: clocks jump, and people renew by hand
	certificatesAgain   = 5 * time.Second  // something was done, or waits; ever later when it goes on waiting
	certificatesLast    = 5 * time.Minute
	certificatesEnded   = time.Minute // at last, where the first of them has ended
)

const (
	// certificatesWork bounds what is done in a turn.
	certificatesWork = 150 * time.Second
	// rejoinAgain is when a kubelet that has no certificate yet gets another token: one
	// lasts for 15 minutes.
	rejoinAgain = 10 * time.Minute
)

// CertificateRenewer renews Kubernetes' certificates on one server.
type CertificateRenewer struct {
	*session.Session
	certificates seam.Certificates
	cas          seam.ClusterCAs
	names        seam.ServerNames
	revisions    seam.Revisions
	agentOnTrial func() bool

	decree    election.Decree
	role      member.Role
	began     time.Time
	recovered bool
	rejoined  time.Time // when the kubelet was told to ask for a certificate
	hindered  int       // looks in a row
}

// Run renews the certificates before they end, and after that where nobody could.
func (k *CertificateRenewer) Run(ctx context.Context, d election.Decree, role member.Role) error {
	if k.certificates == nil {
		return nil
	}
	k.decree, k.role, k.began = d, role, time.Now()
	said := ""
	for {
		pause, err := k.look(ctx)
		if ctx.Err() != nil {
			return nil
		}
		text := ""
		if err != nil {
			text = err.Error()
			pause = min(certificatesAgain<<min(k.hindered, 6), certificatesLast, max(pause, certificatesAgain))
			k.hindered++
		} else {
			k.hindered = 0
		}
		k.Board.Update(func(s *member.Status) { s.Certificates.Detail = text })
		if text != "" && !session.EqualIgnoringTimes(text, said) {
			level := slog.LevelWarn
			if errors.As(err, new(session.WaitingError)) {
				level = slog.LevelInfo
			}
			k.Log.Log(ctx, level, "certificates", "state", err)
		}
		said = text
		if session.Sleep(ctx, pause) != nil {
			return nil
		}
	}
}

// look is one look, and what is to be done after it. The error says what keeps it from
// being done, and the pause is then the longest that may pass.
func (k *CertificateRenewer) look(ctx context.Context) (time.Duration, error) {
	if !k.recovered {
		if err := k.certificates.Recover(ctx); err != nil {
			return certificatesLast, err
		}
		k.recovered = true
	}
	dates, err := k.certificates.Dates()
	if err != nil {
		return certificatesLast, err
	}
	first := dates.First()
	k.Board.Update(func(s *member.Status) { s.Certificates.End, s.Certificates.File = first.Until, first.Name })
	outdated, err := k.certificates.Outdated(ctx)
	if err != nil {
		k.Log.Debug("looking for components with former certificates", "error", err) // containerd may be starting
	}
	now := k.Now()
	todo := dates.Upkeep(now, len(outdated) > 0, k.Self.Inst)
	if !slices.Contains(todo.Steps, plan.RejoinKubelet) {
		k.rejoined = time.Time{}
		if err := k.certificates.Rejoined(); err != nil {
			return certificatesLast, err
		}
	}
	named := false
	if len(todo.Steps) == 0 {
		if named, err = k.addNames(ctx); err != nil {
			return certificatesLast, err
		}
	}
	foreign, foreignLate := dates.ForeignLate(now)
	switch {
	case len(todo.Steps) == 0 && named:
		return certificatesAgain, nil
	case len(todo.Steps) == 0 && dates.KubeletLate(now):
		return certificatesSettled, fmt.Errorf("the kubelet has not renewed its certificate, which expires on %s: journalctl -u kubelet says why", session.FormatTime(dates.Client.Until))
	case len(todo.Steps) == 0 && foreignLate:
		return certificatesSettled, fmt.Errorf("the certificate in %s expires on %s, and the key of its CA is not on this server: renew it on the machine that has the key", foreign.Name, session.FormatTime(foreign.Until))
	case len(todo.Steps) == 0 && todo.At.IsZero():
		return certificatesSettled, nil
	case len(todo.Steps) == 0:
		return min(certificatesSettled, max(todo.At.Sub(now), certificatesAgain)), nil
	case !todo.AtOnce && k.agentOnTrial(): // a kubelet that starts anew could end the trial
		err = session.WaitingError{Reason: "they are renewed once the upgrade of this server's agent is finished"}
	case k.role == member.ControlPlane && !todo.AtOnce && (todo.Alone.IsZero() || now.Before(todo.Alone)):
		err = k.inTurn(ctx, todo)
	default:
		err = k.carryOut(ctx, todo)
	}
	if err == nil {
		return certificatesAgain, nil
	}
	const share = 10 // of the time that is left
	if left := first.Until.Sub(now); left > 0 {
		return left / share, err
	}
	return certificatesEnded, err
}

// due says that what kubeadm made here waits to be renewed.
func (k *CertificateRenewer) due() bool {
	if k.certificates == nil {
		return false
	}
	dates, err := k.certificates.Dates()
	return err == nil && slices.Contains(dates.Upkeep(k.Now(), false, k.Self.Inst).Steps, plan.RenewMade)
}

// inTurn does it in this control plane's turn.
func (k *CertificateRenewer) inTurn(ctx context.Context, todo plan.Upkeep) error {
	return k.ControlPlaneLock.Do(ctx, session.LockedTask{Kind: "certificates", Text: "they are renewed", Waits: todo.Waits, Do: func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, certificatesWork)
		defer cancel()
		return k.carryOut(ctx, todo)
	}})
}

// addNames has the API server's certificate made anew when the cluster's spec has names that
// it lacks. Without a revision a server goes by what it joined with.
func (k *CertificateRenewer) addNames(ctx context.Context) (added bool, err error) {
	if running, _ := k.revisions.Running(); running.Revision == 0 || k.role != member.ControlPlane {
		return false, nil
	}
	missing, err := k.names.MissingNames(k.Self.Node)
	if err != nil || len(missing) == 0 {
		return false, err
	}
	text := "the certificate of the API server gets " + strings.Join(missing, ", ")
	return true, k.ControlPlaneLock.Do(ctx, session.LockedTask{Kind: "certificates", Text: text, Waits: plan.WaitsForReady, Do: func(ctx context.Context) error {
		err := k.names.AddNames(ctx, k.Self.Node)
		if err == nil {
			k.Log.Info("certificates", "done", "names", "added", missing)
		}
		return err
	}})
}

// carryOut does the steps. One that was done is not due at the next look.
func (k *CertificateRenewer) carryOut(ctx context.Context, todo plan.Upkeep) error {
	clock := session.ClockReading{Waited: time.Since(k.began)}
	if k.role == member.ControlPlane {
		clock.Offsets = k.Clocks.Offsets(ctx)[1:] // the first is this server's own
	} else {
		clock.Offsets = k.Clocks.ControlPlaneOffsets(ctx, k.decree)
	}
	clock.Synced = k.Clocks.Synchronised()
	if problem := clock.RenewalProblem(); problem != "" {
		return errors.New(problem)
	}
	k.Board.Update(func(s *member.Status) { s.Certificates.Renewing = true })
	defer k.Board.Update(func(s *member.Status) { s.Certificates.Renewing = false })
	for _, step := range todo.Steps {
		var err error
		switch step {
		case plan.RenewMade:
			err = k.certificates.Renew(ctx, k.Self.Node)
		case plan.RejoinKubelet:
			err = k.rejoin(ctx)
		case plan.RestartReader:
			var outdated []string
			if outdated, err = k.certificates.Outdated(ctx); err == nil {
				err = k.certificates.Restart(ctx, outdated)
			}
		case plan.RenewServing:
			err = k.certificates.RenewServing(ctx)
		}
		if err != nil {
			return err
		}
		k.Log.Info("certificates", "done", step)
	}
	return nil
}

// rejoin has the kubelet ask for its certificate anew, as one that joins. A worker needs
// a token for that; a control plane has the CA.
func (k *CertificateRenewer) rejoin(ctx context.Context) error {
	if !k.rejoined.IsZero() && k.Now().Sub(k.rejoined) < rejoinAgain {
		return errors.New("the kubelet's certificate has expired, and it requests a new one; journalctl -u kubelet shows the progress")
	}
	how := plan.Join{ControlPlane: k.role == member.ControlPlane, Server: "https://" + k.Self.Node.Endpoint}
	var err error
	if how.ControlPlane {
		how.Server = plan.ServerURL(k.Self.Node.Private)
		how.CA, err = k.cas.CA()
	} else {
		err = k.Registration.CallAsMember(ctx, k.decree, func(ctx context.Context, p agent.Peer) error {
			material, err := k.Fabric.Calls.JoinMaterial(ctx, p)
			how.Token, how.CA = material.Token, material.CA
			return err
		})
	}
	if err != nil {
		return fmt.Errorf("the kubelet's certificate has expired, and it needs a token to request a new one: %w", err)
	}
	if err := plan.PinnedCA(how.CA, k.decree.Leader.CAHash); err != nil {
		return err
	}
	if err := k.certificates.Rejoin(ctx, k.Self.Node, how); err != nil {
		return err
	}
	k.rejoined = k.Now()
	return nil
}

// Expired says that the node is not Ready because a certificate has ended, here
// or at the API server that refused is an answer of; "" when none has.
func (k *CertificateRenewer) Expired(refused error) string {
	ended := func(c plan.Certificate) bool { return !c.Until.IsZero() && !k.Now().Before(c.Until) }
	if k.certificates != nil {
		dates, err := k.certificates.Dates()
		all := append(dates.Made, dates.Client)
		if i := slices.IndexFunc(all, ended); err == nil && i >= 0 {
			return fmt.Sprintf("the certificate in %s expired on %s; it is renewed automatically, and bootstrap status shows under certificates what delays that", all[i].Name, session.FormatTime(all[i].Until))
		}
	}
	var invalid x509.CertificateInvalidError
	if errors.As(refused, &invalid) && invalid.Reason == x509.Expired && invalid.Cert != nil && ended(plan.Certificate{Until: invalid.Cert.NotAfter}) {
		return fmt.Sprintf("the certificate of the API server expired on %s; that server renews it automatically, unless its agent is too old: docs/runbook.md, Certificates", session.FormatTime(invalid.Cert.NotAfter))
	}
	return ""
}
