package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/diagnosis"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/name"
)

// Server handles requests from other agents and from the local socket. It may be called as soon as
// the agent starts; a feature that is not ready yet returns agent.ErrNotReady.
//
// It embeds interfaces rather than the components, whose other methods would otherwise become
// part of the public API. The components document the methods.
type Server struct {
	directoryHandler
	turnHandler
	specHandler
	joinPolicyHandler
	roleHandler
	joinHandler
	keyHandler
	removalHandler
	leaveHandler
	fenceHandler
	caHandler
	snapshotHandler
	encryptionHandler
	applyHandler
	restoreHandler
	statusHandler
	monitorHandler
}

func newServer(a *Agent, applier applyHandler) *Server {
	return &Server{
		directoryHandler:  a.session.directory,
		turnHandler:       a.turns.server,
		specHandler:       a.rollout.server,
		joinPolicyHandler: a.membership.policy,
		roleHandler:       a.membership.roles,
		joinHandler:       a.membership.joins,
		keyHandler:        a.membership.keys,
		removalHandler:    a.membership.removals,
		leaveHandler:      a.membership.leaver,
		fenceHandler:      a.formation.server,
		caHandler:         a.upkeep.cas,
		snapshotHandler:   a.upkeep.snapshots,
		encryptionHandler: a.upkeep.encryption,
		applyHandler:      applier,
		restoreHandler:    a.recovery.controller,
		statusHandler:     a.status.reporter,
		monitorHandler:    a.status.monitor,
	}
}

type directoryHandler interface {
	Members(ctx context.Context) ([]member.Member, error)
}

type turnHandler interface {
	Upkeep(ctx context.Context, from agent.Caller, r agent.UpkeepRequest) (reply agent.UpkeepReply, err error)
}

type specHandler interface {
	Spec(ctx context.Context, from agent.Caller, r agent.SpecRequest) (member.Spec, error)
}

type joinPolicyHandler interface {
	ApproveKey(ctx context.Context, yes bool, fingerprint string) ([]string, error)
	Keys(ctx context.Context, from agent.Caller, r agent.KeysRequest) (reply agent.KeysReply, err error)
}

type roleHandler interface {
	ApproveServer(ctx context.Context, yes bool, hw string) ([]string, error)
	ClaimRole(ctx context.Context, from agent.Caller, r agent.RoleRequest) (agent.RoleReply, error)
	Enrol(ctx context.Context, from agent.Caller, request agent.EnrolRequest) (agent.Enrolment, error)
	ReportPhase(ctx context.Context, from agent.Caller, r agent.PhaseReport) error
}

type joinHandler interface {
	AcquireJoin(ctx context.Context, from agent.Caller) (agent.JoinTurn, error)
	Authorities(ctx context.Context, from agent.Caller, r agent.AuthoritiesRequest) (agent.AuthoritiesReply, error)
	JoinMaterial(ctx context.Context, from agent.Caller) (agent.JoinMaterial, error)
	ReleaseJoin(ctx context.Context, from agent.Caller, turn agent.JoinTurn) error
	RenewJoin(ctx context.Context, from agent.Caller, turn agent.JoinTurn) error
}

type keyHandler interface {
	RotateAgentCA(ctx context.Context, yes bool) ([]string, error)
}

type removalHandler interface {
	Leave(ctx context.Context, from agent.Caller, r agent.LeaveRequest) (agent.LeaveReply, error)
	Remove(ctx context.Context, yes bool, name string) ([]string, error)
	Replace(ctx context.Context, yes bool, name string) ([]string, error)
	Standing(ctx context.Context, from agent.Caller) (agent.Standing, error)
}

type leaveHandler interface {
	Leaving(ctx context.Context, yes bool, order LeaveOrder) ([]string, error)
}

type fenceHandler interface {
	Approve(ctx context.Context, yes bool, caHash string) ([]string, error)
	Fence(ctx context.Context, from agent.Caller, message []byte) ([][]byte, error)
	LowerQuorum(ctx context.Context, yes bool) ([]string, error)
	Supersede(ctx context.Context, yes bool, order election.Supersede, lost string) ([]string, error)
}

type caHandler interface {
	RenewCAs(ctx context.Context, yes bool) ([]string, error)
}

type snapshotHandler interface {
	ListSnapshots(ctx context.Context) (all []KeptSnapshot, silent []string)
	SaveSnapshot(ctx context.Context) (one member.Snapshot, lacks string, err error)
	Snapshots(ctx context.Context, from agent.Caller, r agent.SnapshotsRequest) ([]member.Snapshot, error)
}

type encryptionHandler interface {
	Encryption(ctx context.Context, from agent.Caller, r agent.EncryptionRequest) (agent.EncryptionReply, error)
	RotateEncryption(ctx context.Context, yes, begin bool) (Rotation, error)
	SetEncryption(ctx context.Context, from agent.Caller, r agent.NewEncryption) error
}

type applyHandler interface {
	Apply(ctx context.Context, yes bool, text string, expected *uint64) (Revision, error)
}

type restoreHandler interface {
	Restore(ctx context.Context, yes bool, o agent.RestoreOrder) ([]string, error)
	Restoring() (done bool, doing string)
}

type statusHandler interface {
	AgentAnswer() (sha256 string, ready bool, err error)
	Alive() error
	Discovery(ctx context.Context) (member.Discovery, error)
	Servers(ctx context.Context) []member.Status
	Settled() bool
	Status(ctx context.Context) member.Status
	StatusForAnybody(ctx context.Context) member.Status
}

type monitorHandler interface {
	Archives(ctx context.Context) (all []Archive, err error)
	CallBack(ctx context.Context, ports []uint16) map[string][]uint16
	Diagnose(ctx context.Context) ([]member.Status, []diagnosis.Cause)
	Histories(ctx context.Context) []member.History
	Look(ctx context.Context, from agent.Caller, r agent.LookRequest) (reply agent.LookReply, err error)
	Measured(ctx context.Context) (own member.Status, causes []string)
}

// roleServer makes other servers members: their certificate of the agent CA, and their row
// in the directory.
type roleServer struct {
	*session
	nodes    memberNodes
	removals *removals
	door     *doorServer
	surplus  surplus // who asks here and waits for an approval
	claims   claimOrder
}

// Enrol signs the caller's request with the agent CA, once GO is decided. The
// caller's certificate is of the enrolment CA, which proves the secret and nothing
// else, so the first key of an instance is the only one that is signed.
func (s *roleServer) Enrol(ctx context.Context, from agent.Caller, request agent.EnrolRequest) (agent.Enrolment, error) {
	if !s.connected.Load() || !s.fabric.Trust.CanSign() {
		return agent.Enrolment{}, fmt.Errorf("this server does not hold the agent CA: %w", agent.ErrNotReady)
	}
	d := s.fence.read()
	if d.Phase != election.PhaseGo && d.Phase != election.PhaseSealed {
		return agent.Enrolment{}, fmt.Errorf("GO is not decided: %w", agent.ErrNotReady)
	}
	key, err := s.fabric.Trust.KeyOf(request.CSR)
	if err != nil {
		return agent.Enrolment{}, err
	}
	if challenge, err := s.door.enrol(ctx, from, key, request.Knock); err != nil || challenge != nil {
		return agent.Enrolment{Challenge: challenge}, err
	}
	if err := s.bindKey(ctx, d, from, key); err != nil {
		if !errors.Is(err, agent.ErrNotReady) { // said here too: the caller may be the one who poses
			s.log.Warn("enrolment refused", "inst", from.Inst, "hw", from.HW, "address", from.Address, "error", err)
		}
		return agent.Enrolment{}, err
	}
	s.log.Info("enrolling", "inst", from.Inst, "hw", from.HW)
	return s.fabric.Trust.Sign(from, request.CSR)
}

// bindKey refuses a caller that shows another key than its instance did before.
func (s *roleServer) bindKey(ctx context.Context, d election.Decree, from agent.Caller, key string) error {
	if from.Inst == d.Leader.Inst {
		// Its key is bound only when its directory is there; until then anybody
		// with the secret could be first.
		return fmt.Errorf("instance %s holds GO and signs for itself; somebody who has the user-data poses as it: %w", from.Inst, agent.ErrRefused)
	}
	db, err := s.directory.open()
	if err != nil {
		return err
	}
	return s.bind(ctx, db, from, key)
}

// ClaimRole inserts the caller's row, unless it is there.
func (s *roleServer) ClaimRole(ctx context.Context, from agent.Caller, r agent.RoleRequest) (agent.RoleReply, error) {
	db, err := s.directory.open()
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
	servers := s.cluster.Spec.Servers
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
	s.surplus.note(claim, err, s.now())
	if err == nil {
		s.log.Info("role given", "name", r.Name, "role", role, "address", r.Address)
	}
	return agent.RoleReply{Role: role, Generation: s.directory.running.Load()}, err
}

// ReportPhase keeps the caller's row.
func (s *roleServer) ReportPhase(ctx context.Context, from agent.Caller, r agent.PhaseReport) error {
	db, err := s.directory.open()
	if err != nil {
		return err
	}
	return db.SetPhase(ctx, from.Inst, r.Phase, r.Detail)
}

// mayClaim refuses a caller that calls itself what no node can be called, or what a node
// elsewhere is: with that row it could drain and delete the node, or become it. The
// directory refuses the name of a member; this is for nodes that it does not know, such
// as one that somebody joined by hand, or whose record was lost with the directory.
func (s *roleServer) mayClaim(ctx context.Context, db Directory, from agent.Caller, r agent.RoleRequest) error {
	if _, err := name.ParseNode(r.Name); err != nil {
		return fmt.Errorf("%w: %w", agent.ErrRefused, err)
	}
	if s.fence.read().Phase != election.PhaseSealed {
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
func (s *roleServer) bind(ctx context.Context, db Directory, from agent.Caller, key string) error {
	err := db.BindKey(ctx, from.Inst, from.HW, key)
	if errors.Is(err, agent.ErrRefused) {
		return fmt.Errorf("instance %s enrolled before with another key: either its disk was restored without /var/lib/muster/pki, "+
			"or somebody who has the user-data poses as it; if the server is yours, reinstall it: %w", from.Inst, err)
	}
	return err
}
