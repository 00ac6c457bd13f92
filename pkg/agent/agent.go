// Package agent defines the requests, replies and errors that muster's agents
// exchange. It is not the agent itself: that is pkg/bootstrap.
//
// Floor 1, for muster's own programs. pkg/rpc sends them; docs/formats.md describes
// the wire format.
package agent

import (
	"context"
	"errors"
	"fmt"
	"net/netip"

	"github.com/mustermetal/muster/pkg/member"
)

// Caller is who calls: instance, hardware and the hash of the key as its certificate
// says, and the address that the connection came from.
type Caller struct {
	Inst, HW string
	Key      string // sha256:…
	Address  netip.Addr
}

// Peer is a server to call; Inst may be empty where any server of the CA will do.
type Peer struct {
	Inst    string
	Address netip.Addr
}

// EnrolRequest asks for a certificate of the agent CA.
type EnrolRequest struct {
	CSR   []byte `json:"csr"` // PKCS#10, DER
	Knock Knock  `json:"knock,omitzero"`
}

// Enrolment is what a server gets from a control plane when it enrols.
type Enrolment struct {
	Leaf []byte          `json:"leaf"` // PEM
	CA   []byte          `json:"ca"`   // PEM of the agent CA that the decree pins, and of those that followed it
	Keys member.KeyState `json:"keys,omitzero"`
	// Challenge comes in place of all that, for the TPM that the request showed.
	Challenge []byte `json:"challenge,omitempty"`
}

// RoleRequest asks for a row in the directory.
type RoleRequest struct {
	Name     string     `json:"name"`
	Address  netip.Addr `json:"address"`
	Eligible bool       `json:"eligible"`
	// Joining says that the server booted with joining user-data: it is none of
	// those expected, and none too many either.
	Joining bool `json:"joining,omitempty"`
}

// RoleReply is the role that the directory's holder gave.
type RoleReply struct {
	Role member.Role `json:"role"`
	// Generation of the directory that gave it: a control plane joins that one.
	Generation uint64 `json:"generation"`
}

// PhaseReport tells the directory how far a server is.
type PhaseReport struct {
	Phase  member.Phase `json:"phase"`
	Detail string       `json:"detail,omitempty"`
}

// AuthoritiesRequest asks for the cluster's CA keys, sealed to PublicKey.
type AuthoritiesRequest struct {
	PublicKey []byte `json:"publicKey"`
	// Encryption says that the caller can run an API server that encrypts Secrets: agents
	// of an earlier release do not know where it has its keys from.
	Encryption bool `json:"encryption,omitempty"`
}

// AuthoritiesReply holds the sealed bundle.
type AuthoritiesReply struct {
	Sealed []byte `json:"sealed"`
	// Kubernetes is the version that the cluster runs; agents of an earlier release tell none.
	Kubernetes string `json:"kubernetes,omitempty"`
}

// JoinTurn is the state of the join lock as one caller sees it.
type JoinTurn struct {
	Granted bool   `json:"granted"`
	Holder  string `json:"holder,omitempty"` // node name or inst of the server whose turn it is
	Token   int64  `json:"token,omitempty"`
}

// JoinMaterial is what kubeadm join needs.
type JoinMaterial struct {
	Token string `json:"token"` // bootstrap token, 15 minutes
	CA    []byte `json:"ca"`    // PEM of the cluster CA; the decree pins its hash
	// EtcdGone says to a control plane that a majority of etcd knows no member of
	// its name or at its address: etcd's data there, if any, are of one that was taken out.
	EtcdGone bool `json:"etcdGone,omitempty"`
	// Encryption says to a control plane that its API server will encrypt Secrets, with
	// keys that it asks for by EncryptionRequest.
	Encryption bool `json:"encryption,omitempty"`
	// Kubernetes is the version that the cluster runs; agents of an earlier release tell none.
	Kubernetes string `json:"kubernetes,omitempty"`
}

// LeaveStep is what a control plane does for a caller that leaves the cluster.
type LeaveStep string

// Steps of a leave, in order. Each may be asked for again.
const (
	LeaveWeigh LeaveStep = "weigh" // say what would go and what that risks, or refuse
	LeaveDrain LeaveStep = "drain" // cordon the caller's node and have its pods go elsewhere
	LeaveEtcd  LeaveStep = "etcd"  // take the caller's etcd out
	LeaveEnd   LeaveStep = "end"   // delete its node, its row and its certificate
)

// LeaveRequest asks for one step of the caller's own leave.
type LeaveRequest struct {
	Step LeaveStep `json:"step"`

	Drain *DrainRequest `json:"drain,omitempty"` // evict
}

// LeaveReply says what came of a step.
type LeaveReply struct {
	Told []string `json:"told,omitempty"` // weigh: sentences
	Pods []string `json:"pods,omitempty"` // drain: who is still there, and why

	Drain DrainReply `json:"drain,omitzero"` // evict
}

// Standing is what a control plane knows of an instance that asks.
type Standing struct {
	// Removed is set when it was a member and is none any more.
	Removed bool `json:"removed"`
}

// SpecRequest asks for the cluster's spec.
type SpecRequest struct {
	// Known is the revision that the caller runs by: of the same one it gets no text.
	Known uint64 `json:"known"`
	// Sum is the sha256 of that revision's text: another text of that number is sent.
	Sum string `json:"sum,omitempty"`
	// Narrow says that the caller knows that workers get less than control planes.
	Narrow bool `json:"narrow,omitempty"`
	// Tries is set if the caller can try a revision. Other callers get only one that the control plane runs.
	Tries bool `json:"tries,omitempty"`
}

// ControlPlane is what control planes do for other servers, whose rows are in their
// directory. Who is the server that is called, or, for the one that answers, its caller.
type ControlPlane[Who any] interface {
	ClaimRole(ctx context.Context, who Who, request RoleRequest) (RoleReply, error)
	ReportPhase(ctx context.Context, who Who, report PhaseReport) error
	Authorities(ctx context.Context, who Who, request AuthoritiesRequest) (AuthoritiesReply, error)
	AcquireJoin(ctx context.Context, who Who) (JoinTurn, error)
	RenewJoin(ctx context.Context, who Who, turn JoinTurn) error
	ReleaseJoin(ctx context.Context, who Who, turn JoinTurn) error
	JoinMaterial(ctx context.Context, who Who) (JoinMaterial, error)
	Leave(ctx context.Context, who Who, request LeaveRequest) (LeaveReply, error)
	Encryption(ctx context.Context, who Who, request EncryptionRequest) (EncryptionReply, error)
	SetEncryption(ctx context.Context, who Who, request NewEncryption) error
	Spec(ctx context.Context, who Who, request SpecRequest) (member.Spec, error)
	Keys(ctx context.Context, who Who, request KeysRequest) (KeysReply, error)
}

// ErrNotReady says that the server asked cannot answer yet (it is no control
// plane, or its directory or API server is still starting): ask again, or ask
// another.
var ErrNotReady = errors.New("not ready")

// ErrSurplus says that the cluster has all the servers that it expects: one more
// waits for an approval, and asks again meanwhile.
var ErrSurplus = fmt.Errorf("surplus server: %w", ErrNotReady)

// ErrRefused says that the server asked will not do it for this caller.
var ErrRefused = errors.New("refused")

// ErrNoSuchCall says that the agent asked is of a release that does not know the request.
var ErrNoSuchCall = errors.New("unknown request")
