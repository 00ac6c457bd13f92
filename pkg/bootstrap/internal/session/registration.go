package session

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// Journal steps (docs/formats.md) that record the role assigned by the directory.
const (
	StepControlPlane = "role-control-plane"
	StepWorker       = "role-worker"
	// StepSealed records that the cluster which this server initialised was sealed. If the server later
	// loses its fence state, this step shows that it was not superseded.
	StepSealed = "sealed"
)

// Registration manages this server's membership: its certificate from the agent CA and its row in the
// directory.
type Registration struct {
	*Session
	journal  seam.Journal
	Enroller *Enroller
	// unapproved is true if a closed join policy rejected the last attempt.
	unapproved atomic.Bool
}

// Register enrols this server with the decree's agent CA and obtains a row in the directory. The GO holder
// signs its own certificate and starts the directory.
func (r *Registration) Register(ctx context.Context, work *errgroup.Group, d election.Decree, runDirectory func(context.Context) error) (member.Role, error) {
	node, err := plan.MemberFor(r.Cluster, r.Self.Device, d.Leader.Address)
	if err != nil {
		return member.NoRole, Permanent(err)
	}
	r.Self.Node.Endpoint = node.Endpoint // the other fields are already set, and are read concurrently
	if err := r.Fabric.Trust.Keep(d.Leader.AgentCAHash); err != nil {
		return member.NoRole, err
	}
	if !r.Fabric.Trust.Enrolled() {
		r.Board.Enter(member.Enrolling)
	}
	if err := r.Board.waitForFunc(ctx, r.waitReason("an agent certificate from "+d.Leader.Name), func(ctx context.Context) error { return r.Enrol(ctx, d) }); err != nil {
		return member.NoRole, err
	}
	role, err := r.claimRole(ctx, d, func() { work.Go(func() error { return runDirectory(ctx) }) })
	if err != nil {
		return role, err
	}
	r.Board.Update(func(s *member.Status) { s.Role = role })
	r.Log.Info("role", "role", role, "epoch", d.Epoch)
	work.Go(func() error { return r.reportPhases(ctx) })
	return role, nil
}

// waitReason returns the wait reason for a step that depends on the GO holder. Until the cluster is
// sealed, it appends the fence's explanation, because the holder may be permanently gone.
func (r *Registration) waitReason(what string) func() string {
	return func() string {
		if r.unapproved.Load() {
			if key, err := r.KeyHash(); err == nil { // computed locally, because anyone could pose as a control plane
				return "an operator to approve fingerprint " + member.Fingerprint(key)
			}
		}
		d, explanation, _ := r.Fence.observe()
		if d.Phase != election.PhaseGo || d.Mine || explanation == "" {
			return what
		}
		return what + ": " + explanation
	}
}

// Enrol obtains a certificate from the agent CA that the decree pins, unless this server already has one.
func (r *Registration) Enrol(ctx context.Context, d election.Decree) error {
	if r.Fabric.Trust.Enrolled() {
		return nil
	}
	return r.Certify(ctx, d, r.ControlPlanes(d))
}

// Certify obtains a certificate from the current agent CA. A server that holds the CA key signs its own.
func (r *Registration) Certify(ctx context.Context, d election.Decree, planes []agent.Peer) error {
	t := r.Fabric.Trust
	csr, err := t.CSR()
	if err != nil {
		return Permanent(fmt.Errorf("creating a certificate request: %w", err))
	}
	if d.Mine && r.Fabric.Keys.State().CA == 0 {
		if err := t.Lead(d.Leader.AgentCAHash); err != nil {
			return Permanent(err)
		}
	}
	var e agent.Enrolment
	if t.CanSign() {
		e, err = t.Sign(agent.Caller{Inst: r.Self.Inst, HW: r.Self.HW, Address: r.Self.Node.Private}, csr)
	} else {
		e, err = r.Enroller.enrol(ctx, planes, csr)
	}
	if r.unapproved.Store(errors.Is(err, agent.ErrUnapproved)); err != nil {
		return err
	}
	return t.Install(e, d.Leader.AgentCAHash)
}

// claimRole requests a row in the directory. After a reboot, the role comes from the journal instead.
func (r *Registration) claimRole(ctx context.Context, d election.Decree, runDirectory func()) (member.Role, error) {
	known := member.NoRole
	switch {
	case r.journal.Done(StepControlPlane):
		known = member.ControlPlane
	case r.journal.Done(StepWorker):
		known = member.Worker
	}
	if d.Mine || known == member.ControlPlane {
		runDirectory()
	}
	if known != member.NoRole {
		return known, nil
	}
	var role member.Role
	err := r.Board.waitForFunc(ctx, r.waitReason("a role from the directory"), func(ctx context.Context) (err error) {
		if d.Mine {
			role, err = r.claimOwn(ctx, d)
			return err
		}
		role, err = r.claim(ctx, d, r.Self.Eligible)
		return err
	})
	if err != nil {
		return role, err
	}
	step := StepWorker
	if role == member.ControlPlane {
		step = StepControlPlane
		if !d.Mine {
			runDirectory()
		}
	}
	return role, r.journal.Finish(step)
}

// claim requests a row from a control plane and records the directory's generation. Repeating a claim
// returns the same role.
func (r *Registration) claim(ctx context.Context, d election.Decree, eligible bool) (member.Role, error) {
	var reply agent.RoleReply
	err := r.CallControlPlane(ctx, d, func(ctx context.Context, p agent.Peer) (err error) {
		reply, err = r.Fabric.Calls.ClaimRole(ctx, p, agent.RoleRequest{
			Name: r.Self.Node.Name, Address: r.Self.Node.Private, Eligible: eligible, Joining: r.Joining()})
		return err
	})
	if err == nil {
		r.Directory.ObserveGeneration(reply.Generation)
	}
	// Since enrolment, the join policy was closed, the admission was lost with the directory, or the CA
	// was rotated.
	if errors.Is(err, agent.ErrUnapproved) || errors.As(err, &x509.UnknownAuthorityError{}) {
		err = cmp.Or(r.Certify(ctx, d, r.ControlPlanes(d)), err)
	}
	return reply.Role, err
}

// ClaimAgain requests this server's row again after the directory was lost before the row was mirrored to
// Kubernetes. The role must not change.
func (r *Registration) ClaimAgain(ctx context.Context, d election.Decree) error {
	role := r.Board.Read().Role
	got, err := r.claim(ctx, d, r.Self.Eligible && role == member.ControlPlane)
	if err == nil && got != role {
		return fmt.Errorf("this server was a %s, but the rebuilt directory had no record of it and has registered it as a %s: reinstall this server", role, got)
	}
	return err
}

// CallAsMember makes a call that requires a row in the directory. If the call is refused, it claims the
// row again.
func (r *Registration) CallAsMember(ctx context.Context, d election.Decree, call func(context.Context, agent.Peer) error) error {
	err := r.CallControlPlane(ctx, d, call)
	if errors.Is(err, agent.ErrRefused) {
		return errors.Join(err, r.ClaimAgain(ctx, d))
	}
	return err
}

// AcquireJoin requests the join turn from a control plane. It returns an error if the turn is not granted.
func (r *Registration) AcquireJoin(ctx context.Context, d election.Decree) (agent.JoinTurn, error) {
	var turn agent.JoinTurn
	err := r.CallAsMember(ctx, d, func(ctx context.Context, p agent.Peer) (err error) {
		turn, err = r.Fabric.Calls.AcquireJoin(ctx, p)
		if err == nil && !turn.Granted {
			err = fmt.Errorf("the join turn is held by %s: %w", turn.Holder, agent.ErrNotReady)
		}
		return err
	})
	return turn, err
}

// claimOwn registers the GO holder as the first control plane.
func (r *Registration) claimOwn(ctx context.Context, d election.Decree) (member.Role, error) {
	// The directory starts in 0.3 s. Poll for it, or two retry delays would hold up kubeadm init.
	const timeout, interval = time.Second, 20 * time.Millisecond
	for until := r.Now().Add(timeout); !r.Directory.Available.Load() && r.Directory.LastError.Load() == nil && r.Now().Before(until); {
		if err := Sleep(ctx, interval); err != nil {
			return member.NoRole, err
		}
	}
	if !r.Directory.Available.Load() {
		if why := r.Directory.LastError.Load(); why != nil {
			return member.NoRole, *why
		}
		return member.NoRole, errors.New("the directory on this server is starting")
	}
	if err := r.bindOwn(ctx); err != nil {
		return member.NoRole, err
	}
	servers := r.Cluster.Spec.Servers
	return r.Directory.DB.ClaimRole(ctx, member.Claim{Inst: r.Self.Inst, HW: r.Self.HW, Name: r.Self.Node.Name, Address: r.Self.Node.Private,
		Eligible: true, First: true, ControlPlanes: servers.ControlPlanes, Expect: servers.Expect})
}

// bindOwn binds the key of the GO holder, which signed its own certificate before the directory existed.
func (r *Registration) bindOwn(ctx context.Context) error {
	key, err := r.KeyHash()
	if err != nil {
		return err
	}
	return r.Directory.DB.BindKey(ctx, r.Self.Inst, r.Self.HW, key)
}

// KeyHash returns the hash of this server's public key.
func (r *Registration) KeyHash() (string, error) {
	csr, err := r.Fabric.Trust.CSR()
	if err != nil {
		return "", fmt.Errorf("creating a certificate request: %w", err)
	}
	return r.Fabric.Trust.KeyOf(csr)
}

// reportPhases keeps this server's row in the directory up to date, so that status can show the last phase
// of an unreachable server.
func (r *Registration) reportPhases(ctx context.Context) error {
	var reported member.Phase
	for {
		phase, detail, changed := r.Board.observe()
		if phase != reported {
			err := r.reportPhase(ctx, agent.PhaseReport{Phase: phase, Detail: truncateDetail(detail)})
			if err == nil {
				reported = phase
				continue
			}
			if errors.Is(err, agent.ErrRefused) { // the row was lost with the directory
				if err := r.ClaimAgain(ctx, r.Fence.Decree()); err != nil {
					r.Log.Debug("cannot register in the directory again", "error", err)
					if errors.Is(err, agent.ErrRefused) { // or this server was removed, which status should show
						r.Board.SetProblem(err)
					}
				}
			}
			if Sleep(ctx, MaxRetryDelay) != nil {
				return nil
			}
			continue
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
}

func (r *Registration) reportPhase(ctx context.Context, report agent.PhaseReport) error {
	if r.Directory.Available.Load() {
		return r.Directory.DB.SetPhase(ctx, r.Self.Inst, report.Phase, report.Detail)
	}
	d := r.Fence.Decree()
	return r.CallControlPlane(ctx, d, func(ctx context.Context, p agent.Peer) error {
		return r.Fabric.Calls.ReportPhase(ctx, p, report)
	})
}

// maxDetailBytes is the maximum size of the detail in a directory row.
const maxDetailBytes = 1024

// truncateDetail shortens a message to fit into a row. The directory would reject one that lists a hundred
// missing servers.
func truncateDetail(detail string) string {
	const more = "…"
	if len(detail) <= maxDetailBytes {
		return detail
	}
	return strings.ToValidUTF8(detail[:maxDetailBytes-len(more)], "") + more
}
