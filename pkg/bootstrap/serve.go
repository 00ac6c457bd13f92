package bootstrap

import (
	"context"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/diagnosis"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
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
	allowlistHandler
	probeHandler
}

func newServer(a *Agent, applier applyHandler) *Server {
	return &Server{
		directoryHandler:  a.session.Directory,
		turnHandler:       a.turns.Service,
		specHandler:       a.rollout.Server,
		joinPolicyHandler: a.joinPolicy.Policy,
		roleHandler:       a.membership.Roles,
		joinHandler:       a.membership.Joins,
		keyHandler:        a.joinPolicy.Keys,
		removalHandler:    a.membership.Removals,
		leaveHandler:      a.membership.Leaver,
		fenceHandler:      a.formation.Server,
		caHandler:         a.upkeep.CAs,
		snapshotHandler:   a.upkeep.Snapshots,
		encryptionHandler: a.upkeep.Encryption,
		applyHandler:      applier,
		restoreHandler:    a.restore.Controller,
		statusHandler:     a.status.Reporter,
		monitorHandler:    a.status.Monitor,
		allowlistHandler:  a.allowlist,
		probeHandler:      a.prober,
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
	Sweep(ctx context.Context, instances, columns []string) ([]Swept, error)
}
