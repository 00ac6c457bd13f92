package membership

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/name"
)

// roleServer makes other servers members: their certificate of the agent CA, and their row
// in the directory.
type roleServer struct {
	*session.Session
	nodes    memberNodes
	removals *Remover
	door     *JoinPolicy
	surplus  surplus // who asks here and waits for an approval
	claims   claimOrder
}

// Enrol signs the caller's request with the agent CA, once GO is decided. The
// caller's certificate is of the enrolment CA, which proves the secret and nothing
// else, so the first key of an instance is the only one that is signed.
func (s *roleServer) Enrol(ctx context.Context, from agent.Caller, request agent.EnrolRequest) (agent.Enrolment, error) {
	if !s.Connected.Load() || !s.Fabric.Trust.CanSign() {
		return agent.Enrolment{}, fmt.Errorf("this server does not hold the agent CA: %w", agent.ErrNotReady)
	}
	d := s.Fence.Decree()
	if d.Phase != election.PhaseGo && d.Phase != election.PhaseSealed {
		return agent.Enrolment{}, fmt.Errorf("GO is not decided: %w", agent.ErrNotReady)
	}
	key, err := s.Fabric.Trust.KeyOf(request.CSR)
	if err != nil {
		return agent.Enrolment{}, err
	}
	if challenge, err := s.door.enrol(ctx, from, key, request.Knock); err != nil || challenge != nil {
		return agent.Enrolment{Challenge: challenge}, err
	}
	if err := s.bindKey(ctx, d, from, key); err != nil {
		if !errors.Is(err, agent.ErrNotReady) { // said here too: the caller may be the one who poses
			s.Log.Warn("enrolment refused", "inst", from.Inst, "hw", from.HW, "address", from.Address, "error", err)
		}
		return agent.Enrolment{}, err
	}
	s.Log.Info("enrolling", "inst", from.Inst, "hw", from.HW)
	return s.Fabric.Trust.Sign(from, request.CSR)
}

// bindKey refuses a caller that shows another key than its instance did before.
func (s *roleServer) bindKey(ctx context.Context, d election.Decree, from agent.Caller, key string) error {
	if from.Inst == d.Leader.Inst {
		// Its key is bound only when its directory is there; until then anybody
		// with the secret could be first.
		return fmt.Errorf("instance %s holds GO and signs for itself; somebody who has the user-data poses as it: %w", from.Inst, agent.ErrRefused)
	}
	db, err := s.Directory.Open()
	if err != nil {
		return err
	}
	return s.bind(ctx, db, from, key)
}

// ClaimRole inserts the caller's row, unless it is there.
func (s *roleServer) ClaimRole(ctx context.Context, from agent.Caller, r agent.RoleRequest) (agent.RoleReply, error) {
	db, err := s.Directory.Open()
	if err != nil {
		return agent.RoleReply{}, err
	}
	admitted, err := s.door.claim(ctx, from, r)
	if err == nil {
		err = s.mayClaim(ctx, db, from, r)
	}
	if err != nil {
		return agent.RoleReply{}, err
	}
	r.Eligible, r.Joining = r.Eligible && !admitted.Worker, r.Joining && admitted.By != member.ByFounding
	if from.Key != "" { // it may have enrolled with a directory that was lost
		if err := s.bind(ctx, db, from, from.Key); err != nil {
			return agent.RoleReply{}, err
		}
	}
	servers := s.Cluster.Spec.Servers
	claim := member.Claim{Inst: from.Inst, HW: from.HW, Name: r.Name, Address: r.Address, Eligible: r.Eligible, ControlPlanes: servers.ControlPlanes, Expect: servers.Expect}
	if r.Joining {
		claim.Expect = 0
	}
	if r.Eligible && !r.Joining {
		s.claims.Lock() // who is given a place must be seen by the next
		defer s.claims.Unlock()
		rows, err := db.Members(ctx)
		if err == nil {
			err = s.giveWay(claim, rows)
		}
		if err != nil {
			return agent.RoleReply{}, err
		}
	}
	role, err := db.ClaimRole(ctx, claim)
	if errors.Is(err, agent.ErrSurplus) && admitted.By != "" && admitted.By != member.ByFounding { // it needs no second approval
		claim.Expect = 0
		role, err = db.ClaimRole(ctx, claim)
	}
	if err != nil {
		switch found, kept := s.removals.succeed(ctx, db, from, r); {
		case found && kept == nil:
			role, err = db.ClaimRole(ctx, claim)
		case found:
			err = fmt.Errorf("%w; %w", err, kept)
		}
	}
	s.surplus.note(claim, err, s.Now())
	if err == nil {
		s.Log.Info("role given", "name", r.Name, "role", role, "address", r.Address)
	}
	return agent.RoleReply{Role: role, Generation: s.Directory.Running.Load()}, err
}

// ReportPhase keeps the caller's row.
func (s *roleServer) ReportPhase(ctx context.Context, from agent.Caller, r agent.PhaseReport) error {
	db, err := s.Directory.Open()
	if err != nil {
		return err
	}
	return db.SetPhase(ctx, from.Inst, r.Phase, r.Detail)
}

// mayClaim refuses a caller that calls itself what no node can be called, or what a node
// elsewhere is: with that row it could drain and delete the node, or become it. The
// directory refuses the name of a member; this is for nodes that it does not know, such
// as one that somebody joined by hand, or whose record was lost with the directory.
func (s *roleServer) mayClaim(ctx context.Context, db seam.Directory, from agent.Caller, r agent.RoleRequest) error {
	if _, err := name.ParseNode(r.Name); err != nil {
		return fmt.Errorf("%w: %w", agent.ErrRefused, err)
	}
	if s.Fence.Decree().Phase != election.PhaseSealed {
		return nil // there are no nodes yet
	}
	rows, err := db.Members(ctx)
	known := func(m member.Member) bool { // then the directory answers
		return m.Inst == from.Inst || m.Name == r.Name && m.HW != member.UnknownHW
	}
	if err != nil || slices.ContainsFunc(rows, known) {
		return err
	}
	return isNode(ctx, s.nodes, from, r.Name, netip.Addr{})
}

// bind binds the instance of a caller to its key, and refuses one that had another.
func (s *roleServer) bind(ctx context.Context, db seam.Directory, from agent.Caller, key string) error {
	err := db.BindKey(ctx, from.Inst, from.HW, key)
	if errors.Is(err, agent.ErrRefused) {
		return fmt.Errorf("instance %s enrolled before with another key: either its disk was restored without /var/lib/muster/pki, "+
			"or somebody who has the user-data poses as it; if the server is yours, reinstall it: %w", from.Inst, err)
	}
	return err
}
