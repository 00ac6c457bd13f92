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

// Intervals between certificate checks.
const (
	certIdleInterval      = 10 * time.Minute // nothing is due, but clocks jump and operators renew manually
	certRetryDelay        = 5 * time.Second  // after a step or an error; doubles with each consecutive error
	certMaxRetryDelay     = 5 * time.Minute
	certExpiredRetryDelay = time.Minute // the maximum delay once a certificate has expired
)

const (
	// renewalTimeout bounds the work done in one turn.
	renewalTimeout = 150 * time.Second
	// rejoinInterval is how often a kubelet that still has no certificate gets a new token. A token is
	// valid for 15 minutes.
	rejoinInterval = 10 * time.Minute
)

// CertificateRenewer renews the Kubernetes certificates on this server.
type CertificateRenewer struct {
	*session.Session
	certificates seam.Certificates
	cas          seam.ClusterCAs
	names        seam.ServerNames
	revisions    seam.Revisions
	agentOnTrial func() bool

	decree     election.Decree
	role       member.Role
	startedAt  time.Time
	recovered  bool
	rejoinedAt time.Time // when the kubelet was set up to request a new certificate
	failures   int       // consecutive checks that returned an error
}

// Run renews certificates before they expire, or afterwards if that was not possible in time.
func (r *CertificateRenewer) Run(ctx context.Context, d election.Decree, role member.Role) error {
	if r.certificates == nil {
		return nil
	}
	r.decree, r.role, r.startedAt = d, role, time.Now()
	lastLogged := ""
	for {
		pause, err := r.reconcile(ctx)
		if ctx.Err() != nil {
			return nil
		}
		text := ""
		if err != nil {
			text = err.Error()
			pause = min(certRetryDelay<<min(r.failures, 6), certMaxRetryDelay, max(pause, certRetryDelay))
			r.failures++
		} else {
			r.failures = 0
		}
		r.Board.Update(func(s *member.Status) { s.Certificates.Detail = text })
		if text != "" && !session.EqualIgnoringTimes(text, lastLogged) {
			level := slog.LevelWarn
			if errors.As(err, new(session.WaitingError)) {
				level = slog.LevelInfo
			}
			r.Log.Log(ctx, level, "certificates", "state", err)
		}
		lastLogged = text
		if session.Sleep(ctx, pause) != nil {
			return nil
		}
	}
}

// reconcile checks the certificates and performs the steps that are due. It returns the delay before
// the next check. An error explains what is blocking renewal; the delay is then an upper bound.
func (r *CertificateRenewer) reconcile(ctx context.Context) (time.Duration, error) {
	if !r.recovered {
		if err := r.certificates.Recover(ctx); err != nil {
			return certMaxRetryDelay, err
		}
		r.recovered = true
	}
	dates, err := r.certificates.Dates()
	if err != nil {
		return certMaxRetryDelay, err
	}
	first := dates.First()
	r.Board.Update(func(s *member.Status) { s.Certificates.End, s.Certificates.File = first.Until, first.Name })
	outdated, err := r.certificates.Outdated(ctx)
	if err != nil {
		r.Log.Debug("checking for components that use outdated certificates", "error", err) // containerd may be starting
	}
	now := r.Now()
	todo := dates.Upkeep(now, len(outdated) > 0, r.Self.Inst)
	if !slices.Contains(todo.Steps, plan.RejoinKubelet) {
		r.rejoinedAt = time.Time{}
		if err := r.certificates.Rejoined(); err != nil {
			return certMaxRetryDelay, err
		}
	}
	namesAdded := false
	if len(todo.Steps) == 0 {
		if namesAdded, err = r.addNames(ctx); err != nil {
			return certMaxRetryDelay, err
		}
	}
	foreign, foreignLate := dates.ForeignLate(now)
	switch {
	case len(todo.Steps) == 0 && namesAdded:
		return certRetryDelay, nil
	case len(todo.Steps) == 0 && dates.KubeletLate(now):
		return certIdleInterval, fmt.Errorf("the kubelet has not renewed its certificate, which expires on %s; see journalctl -u kubelet", session.FormatTime(dates.Client.Until))
	case len(todo.Steps) == 0 && foreignLate:
		return certIdleInterval, fmt.Errorf("the certificate in %s expires on %s, and its CA key is not on this server: renew it on the machine that has the key", foreign.Name, session.FormatTime(foreign.Until))
	case len(todo.Steps) == 0 && todo.At.IsZero():
		return certIdleInterval, nil
	case len(todo.Steps) == 0:
		return min(certIdleInterval, max(todo.At.Sub(now), certRetryDelay)), nil
	case !todo.AtOnce && r.agentOnTrial(): // a kubelet restart could fail the trial
		err = session.WaitingError{Reason: "renewal is waiting for this server's agent upgrade to finish"}
	case r.role == member.ControlPlane && !todo.AtOnce && (todo.Alone.IsZero() || now.Before(todo.Alone)):
		err = r.renewInTurn(ctx, todo)
	default:
		err = r.renew(ctx, todo)
	}
	if err == nil {
		return certRetryDelay, nil
	}
	const share = 10 // retry within a tenth of the remaining validity
	if left := first.Until.Sub(now); left > 0 {
		return left / share, err
	}
	return certExpiredRetryDelay, err
}

// due reports whether the certificates that kubeadm issued on this server are due for renewal.
func (r *CertificateRenewer) due() bool {
	if r.certificates == nil {
		return false
	}
	dates, err := r.certificates.Dates()
	return err == nil && slices.Contains(dates.Upkeep(r.Now(), false, r.Self.Inst).Steps, plan.RenewMade)
}

// renewInTurn renews the certificates while holding the control plane lock.
func (r *CertificateRenewer) renewInTurn(ctx context.Context, todo plan.Upkeep) error {
	return r.ControlPlaneLock.Do(ctx, session.LockedTask{Kind: "certificates", Text: "renewal will start", Waits: todo.Waits, Do: func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, renewalTimeout)
		defer cancel()
		return r.renew(ctx, todo)
	}})
}

// addNames reissues the API server certificate if it lacks names that the cluster's spec lists. Until
// a revision is applied, a server keeps the names that it joined with.
func (r *CertificateRenewer) addNames(ctx context.Context) (added bool, err error) {
	if running, _ := r.revisions.Running(); running.Revision == 0 || r.role != member.ControlPlane {
		return false, nil
	}
	missing, err := r.names.MissingNames(r.Self.Node)
	if err != nil || len(missing) == 0 {
		return false, err
	}
	text := "the API server certificate will be reissued to include " + strings.Join(missing, ", ")
	return true, r.ControlPlaneLock.Do(ctx, session.LockedTask{Kind: "certificates", Text: text, Waits: plan.WaitsForReady, Do: func(ctx context.Context) error {
		err := r.names.AddNames(ctx, r.Self.Node)
		if err == nil {
			r.Log.Info("certificates", "done", "names", "added", missing)
		}
		return err
	}})
}

// renew performs the steps. A completed step is no longer due at the next check.
func (r *CertificateRenewer) renew(ctx context.Context, todo plan.Upkeep) error {
	clock := session.ClockReading{Waited: time.Since(r.startedAt)}
	if r.role == member.ControlPlane {
		clock.Offsets = r.Clocks.Offsets(ctx)[1:] // the first is this server's own
	} else {
		clock.Offsets = r.Clocks.ControlPlaneOffsets(ctx, r.decree)
	}
	clock.Synced = r.Clocks.Synchronised()
	if problem := clock.RenewalProblem(); problem != "" {
		return errors.New(problem)
	}
	r.Board.Update(func(s *member.Status) { s.Certificates.Renewing = true })
	defer r.Board.Update(func(s *member.Status) { s.Certificates.Renewing = false })
	for _, step := range todo.Steps {
		var err error
		switch step {
		case plan.RenewMade:
			err = r.certificates.Renew(ctx, r.Self.Node)
		case plan.RejoinKubelet:
			err = r.rejoin(ctx)
		case plan.RestartReader:
			var outdated []string
			if outdated, err = r.certificates.Outdated(ctx); err == nil {
				err = r.certificates.Restart(ctx, outdated)
			}
		case plan.RenewServing:
			err = r.certificates.RenewServing(ctx)
		}
		if err != nil {
			return err
		}
		r.Log.Info("certificates", "done", step)
	}
	return nil
}

// rejoin makes the kubelet request a new certificate, as it does when joining. A worker needs a
// bootstrap token for that; a control plane has the CA.
func (r *CertificateRenewer) rejoin(ctx context.Context) error {
	if !r.rejoinedAt.IsZero() && r.Now().Sub(r.rejoinedAt) < rejoinInterval {
		return errors.New("the kubelet's certificate has expired; waiting for the kubelet to obtain a new one (see journalctl -u kubelet)")
	}
	join := plan.Join{ControlPlane: r.role == member.ControlPlane, Server: "https://" + r.Self.Node.Endpoint}
	var err error
	if join.ControlPlane {
		join.Server = plan.ServerURL(r.Self.Node.Private)
		join.CA, err = r.cas.CA()
	} else {
		err = r.Registration.CallAsMember(ctx, r.decree, func(ctx context.Context, p agent.Peer) error {
			material, err := r.Fabric.Calls.JoinMaterial(ctx, p)
			join.Token, join.CA = material.Token, material.CA
			return err
		})
	}
	if err != nil {
		return fmt.Errorf("the kubelet's certificate has expired, and a token to request a new one is not available: %w", err)
	}
	if err := plan.PinnedCA(join.CA, r.decree.Leader.CAHash); err != nil {
		return err
	}
	if err := r.certificates.Rejoin(ctx, r.Self.Node, join); err != nil {
		return err
	}
	r.rejoinedAt = r.Now()
	return nil
}

// Expired describes an expired certificate that keeps the node from being Ready, or returns "". The
// certificate is either on this server or that of the API server whose request failed with requestErr.
func (r *CertificateRenewer) Expired(requestErr error) string {
	expired := func(c plan.Certificate) bool { return !c.Until.IsZero() && !r.Now().Before(c.Until) }
	if r.certificates != nil {
		dates, err := r.certificates.Dates()
		all := append(dates.Made, dates.Client)
		if i := slices.IndexFunc(all, expired); err == nil && i >= 0 {
			return fmt.Sprintf("the certificate in %s expired on %s; it will be renewed automatically (if renewal is delayed, see the certificates line in bootstrap status)", all[i].Name, session.FormatTime(all[i].Until))
		}
	}
	var invalid x509.CertificateInvalidError
	if errors.As(requestErr, &invalid) && invalid.Reason == x509.Expired && invalid.Cert != nil && expired(plan.Certificate{Until: invalid.Cert.NotAfter}) {
		return fmt.Sprintf("the API server certificate expired on %s; it will be renewed automatically unless the agent on that control plane is too old; see docs/runbook.md, \"Certificates\"", session.FormatTime(invalid.Cert.NotAfter))
	}
	return ""
}
