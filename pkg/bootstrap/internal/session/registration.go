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

// Steps in the journal (docs/formats.md): the role that the directory gave.
const (
	StepControlPlane = "role-control-plane"
	StepWorker       = "role-worker"
	// StepSealed says that the cluster that this server initialised was sealed. With
	// it a server that loses the fence's state is not taken for one that may have been
	// superseded.
	StepSealed = "sealed"
)

// registration is this server's place among the members: its certificate of the agent CA,
// and its row in the directory.
type registration struct {
	*Session
	journal  seam.Journal
	Enroller *Enroller
	// unapproved says that the last attempt ended at a closed door.
	unapproved atomic.Bool
}

// Register enrols this server with the agent CA of the decree and gets it a row
// in the directory. The GO holder signs for itself and opens the directory.
func (r *registration) Register(ctx context.Context, work *errgroup.Group, d election.Decree, keepDirectory func(context.Context) error) (member.Role, error) {
	node, err := plan.MemberFor(r.Cluster, r.Self.Device, d.Leader.Address)
	if err != nil {
		return member.NoRole, Permanent(err)
	}
	r.Self.Node.Endpoint = node.Endpoint // the rest stands since settle, and others read it
	if err := r.Fabric.Trust.Keep(d.Leader.AgentCAHash); err != nil {
		return member.NoRole, err
	}
	if !r.Fabric.Trust.Enrolled() {
		r.Board.Enter(member.Enrolling)
	}
	if err := r.Board.waitForFunc(ctx, r.ofHolder("a certificate of the agent CA from "+d.Leader.Name), func(ctx context.Context) error { return r.Enrol(ctx, d) }); err != nil {
		return member.NoRole, err
	}
	role, err := r.claimRole(ctx, d, func() { work.Go(func() error { return keepDirectory(ctx) }) })
	if err != nil {
		return role, err
	}
	r.Board.Update(func(s *member.Status) { s.Role = role })
	r.Log.Info("role", "role", role, "epoch", d.Epoch)
	work.Go(func() error { return r.reportPhases(ctx) })
	return role, nil
}

// ofHolder is a wait for the holder of GO. Until the cluster is sealed the fence has
// more to say to it: the holder may be gone for good.
func (r *registration) ofHolder(what string) func() string {
	return func() string {
		if r.unapproved.Load() {
			if key, err := r.KeyHash(); err == nil { // not as a control plane says it: anybody may pose as one
				return "an operator to approve its fingerprint, " + member.Fingerprint(key)
			}
		}
		d, explanation, _ := r.Fence.look()
		if d.Phase != election.PhaseGo || d.Mine || explanation == "" {
			return what
		}
		return what + ": " + explanation
	}
}

// Enrol gets the leaf of the agent CA that the decree pins, unless this server has one.
func (r *registration) Enrol(ctx context.Context, d election.Decree) error {
	if r.Fabric.Trust.Enrolled() {
		return nil
	}
	return r.Certify(ctx, d, r.ControlPlanes(d))
}

// Certify gets a leaf of the agent CA that signs now. Who holds that signs for itself.
func (r *registration) Certify(ctx context.Context, d election.Decree, planes []agent.Peer) error {
	t := r.Fabric.Trust
	csr, err := t.CSR()
	if err != nil {
		return Permanent(fmt.Errorf("making a certificate request: %w", err))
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

// claimRole asks for a row in the directory; after a reboot the journal knows.
func (r *registration) claimRole(ctx context.Context, d election.Decree, keepDirectory func()) (member.Role, error) {
	known := member.NoRole
	switch {
	case r.journal.Done(StepControlPlane):
		known = member.ControlPlane
	case r.journal.Done(StepWorker):
		known = member.Worker
	}
	if d.Mine || known == member.ControlPlane {
		keepDirectory()
	}
	if known != member.NoRole {
		return known, nil
	}
	var role member.Role
	err := r.Board.waitForFunc(ctx, r.ofHolder("a role from the directory"), func(ctx context.Context) (err error) {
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
			keepDirectory()
		}
	}
	return role, r.journal.Finish(step)
}

// claim asks a control plane for a row and learns which generation of the
// directory it is in. The same claim again is answered with the same role.
func (r *registration) claim(ctx context.Context, d election.Decree, eligible bool) (member.Role, error) {
	var reply agent.RoleReply
	err := r.CallControlPlane(ctx, d, func(ctx context.Context, p agent.Peer) (err error) {
		reply, err = r.Fabric.Calls.ClaimRole(ctx, p, agent.RoleRequest{
			Name: r.Self.Node.Name, Address: r.Self.Node.Private, Eligible: eligible, Joining: r.Joining()})
		return err
	})
	if err == nil {
		r.Directory.ObserveGeneration(reply.Generation)
	}
	// Since it enrolled, the door has closed, its admission went with a lost directory, or the CA was replaced.
	if errors.Is(err, agent.ErrUnapproved) || errors.As(err, &x509.UnknownAuthorityError{}) {
		err = cmp.Or(r.Certify(ctx, d, r.ControlPlanes(d)), err)
	}
	return reply.Role, err
}

// ClaimAgain asks for this server's row again: it went with a directory that was
// lost before Kubernetes knew of it. The role must be the one it has.
func (r *registration) ClaimAgain(ctx context.Context, d election.Decree) error {
	role := r.Board.Read().Role
	got, err := r.claim(ctx, d, r.Self.Eligible && role == member.ControlPlane)
	if err == nil && got != role {
		return fmt.Errorf("this server was a %s, but the directory was lost and rebuilt without it, and lists it as a %s now: reinstall it", role, got)
	}
	return err
}

// CallAsMember asks what only a server with a row may ask.
func (r *registration) CallAsMember(ctx context.Context, d election.Decree, ask func(context.Context, agent.Peer) error) error {
	err := r.CallControlPlane(ctx, d, ask)
	if errors.Is(err, agent.ErrRefused) {
		return errors.Join(err, r.ClaimAgain(ctx, d))
	}
	return err
}

func (r *registration) AcquireJoin(ctx context.Context, d election.Decree) (agent.JoinTurn, error) {
	var turn agent.JoinTurn
	err := r.CallAsMember(ctx, d, func(ctx context.Context, p agent.Peer) (err error) {
		turn, err = r.Fabric.Calls.AcquireJoin(ctx, p)
		if err == nil && !turn.Granted {
			err = fmt.Errorf("it is the turn of %s: %w", turn.Holder, agent.ErrNotReady)
		}
		return err
	})
	return turn, err
}

// claimOwn takes the GO holder's place among the control planes.
func (r *registration) claimOwn(ctx context.Context, d election.Decree) (member.Role, error) {
	// It starts in 0.3 s, and kubeadm init would wait for two pauses between attempts.
	const patience, every = time.Second, 20 * time.Millisecond
	for until := r.Now().Add(patience); !r.Directory.Available.Load() && r.Directory.LastError.Load() == nil && r.Now().Before(until); {
		if err := Sleep(ctx, every); err != nil {
			return member.NoRole, err
		}
	}
	if !r.Directory.Available.Load() {
		if why := r.Directory.LastError.Load(); why != nil {
			return member.NoRole, *why
		}
		return member.NoRole, errors.New("the directory of this server is starting")
	}
	if err := r.bindOwn(ctx); err != nil {
		return member.NoRole, err
	}
	servers := r.Cluster.Spec.Servers
	return r.Directory.DB.ClaimRole(ctx, member.Claim{Inst: r.Self.Inst, HW: r.Self.HW, Name: r.Self.Node.Name, Address: r.Self.Node.Private,
		Eligible: true, First: true, ControlPlanes: servers.ControlPlanes, Expect: servers.Expect})
}

// bindOwn binds the GO holder's key, which signed for itself before there was a
// directory.
func (r *registration) bindOwn(ctx context.Context) error {
	key, err := r.KeyHash()
	if err != nil {
		return err
	}
	return r.Directory.DB.BindKey(ctx, r.Self.Inst, r.Self.HW, key)
}

// KeyHash is the hash of this server's public key.
func (r *registration) KeyHash() (string, error) {
	csr, err := r.Fabric.Trust.CSR()
	if err != nil {
		return "", fmt.Errorf("making a certificate request: %w", err)
	}
	return r.Fabric.Trust.KeyOf(csr)
}

// reportPhases keeps this server's row in the directory true, so that status can
// tell how far a server was that no longer answers.
func (r *registration) reportPhases(ctx context.Context) error {
	var reported member.Phase
	for {
		phase, detail, changed := r.Board.look()
		if phase != reported {
			err := r.reportPhase(ctx, agent.PhaseReport{Phase: phase, Detail: cut(detail)})
			if err == nil {
				reported = phase
				continue
			}
			if errors.Is(err, agent.ErrRefused) { // its row went with a lost directory
				if err := r.ClaimAgain(ctx, r.Fence.Decree()); err != nil {
					r.Log.Debug("claiming the row again", "error", err)
					if errors.Is(err, agent.ErrRefused) { // or it was removed, and should know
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

func (r *registration) reportPhase(ctx context.Context, report agent.PhaseReport) error {
	if r.Directory.Available.Load() {
		return r.Directory.DB.SetPhase(ctx, r.Self.Inst, report.Phase, report.Detail)
	}
	d := r.Fence.Decree()
	return r.CallControlPlane(ctx, d, func(ctx context.Context, p agent.Peer) error {
		return r.Fabric.Calls.ReportPhase(ctx, p, report)
	})
}

// rowDetail is how much of a sentence a row of the directory holds, in bytes.
const rowDetail = 1024

// cut shortens a sentence to what a row holds: one that names a hundred missing
// servers would be refused.
func cut(sentence string) string {
	const more = "…"
	if len(sentence) <= rowDetail {
		return sentence
	}
	return strings.ToValidUTF8(sentence[:rowDetail-len(more)], "") + more
}
