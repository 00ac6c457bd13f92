package membership

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/joinpolicy"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/metrics"
	"github.com/mustermetal/muster/pkg/name"
)

// RoleServer makes other servers members: it issues their certificates from the agent CA and adds
// their rows to the directory.
type RoleServer struct {
	*session.Session
	nodes    memberNodes
	removals *Remover
	policy   *joinpolicy.Policy
	surplus  surplus // servers that are waiting for approval
	claims   claimOrder
}

// Enrol signs the caller's CSR with the agent CA, once GO is decided. The caller's certificate is from
// the enrolment CA and only proves knowledge of the cluster secret, so only the first key that an
// instance presents is ever signed.
func (s *RoleServer) Enrol(ctx context.Context, from agent.Caller, request agent.EnrolRequest) (agent.Enrolment, error) {
	if !s.Connected.Load() || !s.Fabric.Trust.CanSign() {
		return agent.Enrolment{}, fmt.Errorf("this server does not hold the agent CA: %w", agent.ErrNotReady)
	}
	d := s.Fence.Decree()
	if d.Phase != election.PhaseGo && d.Phase != election.PhaseSealed {
		return agent.Enrolment{}, fmt.Errorf("the GO vote has not been decided yet: %w", agent.ErrNotReady)
	}
	key, err := s.Fabric.Trust.KeyOf(request.CSR)
	if err != nil {
		return agent.Enrolment{}, err
	}
	if challenge, err := s.policy.Enrol(ctx, from, key, request.Knock); err != nil || challenge != nil {
		return agent.Enrolment{Challenge: challenge}, err
	}
	if err := s.bindKey(ctx, d, from, key); err != nil {
		if !errors.Is(err, agent.ErrNotReady) { // also log locally: the caller may be the impostor
			s.Log.Warn("enrolment refused", "inst", from.Inst, "hw", from.HW, "address", from.Address, "error", err, "event", metrics.EnrolmentRejected)
		}
		return agent.Enrolment{}, err
	}
	s.Log.Info("enrolling", "inst", from.Inst, "hw", from.HW)
	return s.Fabric.Trust.Sign(from, request.CSR)
}

// bindKey rejects a caller whose key differs from the one that its instance presented before.
func (s *RoleServer) bindKey(ctx context.Context, d election.Decree, from agent.Caller, key string) error {
	if from.Inst == d.Leader.Inst {
		// The leader's key is not bound until its directory is running. Before that, anyone with the
		// cluster secret could bind a key first.
		return fmt.Errorf("the enrolment request claims to be from the leader (instance %s), which never enrols; someone with the user-data is impersonating it: %w", from.Inst, agent.ErrRefused)
	}
	db, err := s.Directory.Open()
	if err != nil {
		return err
	}
	return s.bind(ctx, db, from, key)
}

// ClaimRole assigns a role to the caller and inserts its row, unless the row exists.
func (s *RoleServer) ClaimRole(ctx context.Context, from agent.Caller, r agent.RoleRequest) (agent.RoleReply, error) {
	db, err := s.Directory.Open()
	if err != nil {
		return agent.RoleReply{}, err
	}
	admitted, err := s.policy.Claim(ctx, from, r)
	if err == nil {
		err = s.checkName(ctx, db, from, r)
	}
	if err != nil {
		return agent.RoleReply{}, err
	}
	r.Eligible, r.Joining = r.Eligible && !admitted.Worker, r.Joining && admitted.By != member.ByFounding
	if from.Key != "" { // the caller may have enrolled with a directory that was since lost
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
		s.claims.Lock() // each claim must see the result of the previous one
		defer s.claims.Unlock()
		rows, err := db.Members(ctx)
		if err == nil {
			err = s.deferClaim(claim, rows)
		}
		if err != nil {
			return agent.RoleReply{}, err
		}
	}
	role, err := db.ClaimRole(ctx, claim)
	if errors.Is(err, agent.ErrSurplus) && admitted.By != "" && admitted.By != member.ByFounding { // already admitted, so no second approval is needed
		claim.Expect = 0
		role, err = db.ClaimRole(ctx, claim)
	}
	if err != nil {
		switch found, blocked := s.removals.replaceReinstalled(ctx, db, from, r); {
		case found && blocked == nil:
			role, err = db.ClaimRole(ctx, claim)
		case found:
			err = fmt.Errorf("%w; %w", err, blocked)
		}
	}
	s.surplus.record(claim, err, s.Now())
	if err == nil {
		s.Log.Info("role assigned", "name", r.Name, "role", role, "address", r.Address)
	}
	return agent.RoleReply{Role: role, Generation: s.Directory.Running.Load()}, err
}

// ReportPhase updates the phase in the caller's row.
func (s *RoleServer) ReportPhase(ctx context.Context, from agent.Caller, r agent.PhaseReport) error {
	db, err := s.Directory.Open()
	if err != nil {
		return err
	}
	return db.SetPhase(ctx, from.Inst, r.Phase, r.Detail)
}

// checkName rejects an invalid node name, or the name of another server's Node: with such a row, the
// caller could drain, delete or impersonate that Node. The directory already rejects the names of
// members. This check covers Nodes that it does not list, such as one that was joined manually or
// whose record was lost with the directory.
func (s *RoleServer) checkName(ctx context.Context, db seam.Directory, from agent.Caller, r agent.RoleRequest) error {
	if _, err := name.ParseNode(r.Name); err != nil {
		return fmt.Errorf("%w: %w", agent.ErrRefused, err)
	}
	if s.Fence.Decree().Phase != election.PhaseSealed {
		return nil // no Nodes exist yet
	}
	rows, err := db.Members(ctx)
	known := func(m member.Member) bool { // the directory itself decides these cases
		return m.Inst == from.Inst || m.Name == r.Name && m.HW != member.UnknownHW
	}
	if err != nil || slices.ContainsFunc(rows, known) {
		return err
	}
	return checkNodeAddress(ctx, s.nodes, from, r.Name, netip.Addr{})
}

// bind binds the caller's instance to its key, and fails if the instance is bound to another key.
func (s *RoleServer) bind(ctx context.Context, db seam.Directory, from agent.Caller, key string) error {
	err := db.BindKey(ctx, from.Inst, from.HW, key)
	if errors.Is(err, agent.ErrRefused) {
		return fmt.Errorf("instance %s is already enrolled with a different key: either its disk was restored without /var/lib/muster/pki, "+
			"or someone with the user-data is impersonating it; if the server is yours, reinstall it: %w", from.Inst, err)
	}
	return err
}
