package seam

import (
	"context"
	"net/netip"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// Fabric is what connects this server with the others.
type Fabric struct {
	Gossip  Gossip
	Search  Search
	Calls   Calls
	Trust   Trust
	Keys    MemberKeys
	State   StateStore
	Restore RestoreVote
	// GoStands leaves the mark that the units' checks look for: this GO was
	// confirmed in this boot.
	GoStands func(epoch uint64) error
	Run      func(ctx context.Context) error // serves both ports until ctx ends
}

// Peer is a server that gossip sees. Address and hardware are hearsay: what
// counts is the certificate it shows when called.
type Peer struct {
	Inst, HW string
	Address  netip.Addr
	Switch   string // the same for servers on the same one; empty where it is not known
	Flags
}

// Flags are the hints that ride on gossip.
type Flags struct {
	Eligible     bool
	Decided      bool // knows a GO
	Sealed       bool
	ControlPlane bool // answers for the directory and hands out join material
	Joining      bool // booted with joining user-data
}

// Gossip is the roll call.
type Gossip interface {
	Peers() []Peer // this server among them
	Changes() <-chan struct{}
	SetFlags(Flags)
}

// Search looks for servers that gossip does not know yet.
type Search interface {
	Report() member.Discovery
}

// Calls reach other agents: Vote and Enrol on the enrolment port, the rest on
// the agent port.
type Calls interface {
	Fence(ctx context.Context, p agent.Peer, message []byte) (replies [][]byte, from agent.Caller, err error)
	Enrol(ctx context.Context, p agent.Peer, request agent.EnrolRequest) (agent.Enrolment, error)
	// Status asks on the agent port when this server has enrolled, else on the
	// enrolment port.
	Status(ctx context.Context, p agent.Peer) (member.Status, error)
	Members(ctx context.Context, p agent.Peer) ([]member.Member, error)
	// Standing is asked on the enrolment port, where a removed server may.
	Standing(ctx context.Context, p agent.Peer) (agent.Standing, error)
	agent.ControlPlane[agent.Peer]
	agent.Upkeep[agent.Peer]
}

// Trust holds this server's keys: the leaf of the enrolment CA that it made
// itself, the leaf of the agent CA that it gets by enrolling, and, on control
// planes, the agent CA.
type Trust interface {
	// EnsureAgentCA makes the agent CA that this server will use if it leads, or
	// reads the one made before, and returns the hash of its public key.
	EnsureAgentCA() (hash string, err error)
	// AgentCA returns certificate and key as PEM for another control plane;
	// AdoptAgentCA stores them, if the hash is the pinned one.
	AgentCA() ([]byte, error)
	AdoptAgentCA(pem []byte, pinned string) error
	CanSign() bool
	// Keep drops the leaf and the agent CA of a decree that was superseded: all
	// that is not of the pinned CA.
	Keep(pinned string) error
	// Lead makes the CA of EnsureAgentCA the agent CA, if it is the pinned one.
	Lead(pinned string) error
	// KeyOf returns the hash of the public key that a certificate request asks a
	// leaf for, once its signature by that key was checked.
	KeyOf(csr []byte) (hash string, err error)
	// Sign issues a leaf for the caller's certificate request.
	Sign(from agent.Caller, csr []byte) (agent.Enrolment, error)
	CSR() ([]byte, error)
	// Install stores the leaf, if its CA's hash is the pinned one.
	Install(e agent.Enrolment, pinned string) error
	Enrolled() bool
	// Seal encrypts to a public key; Open opens what was sealed to Receiver.
	Receiver() (publicKey []byte, err error)
	Seal(publicKey, plaintext []byte) ([]byte, error)
	Open(sealed []byte) ([]byte, error)
}

// StateStore makes the state of the election durable.
type StateStore interface {
	Save(s election.State) error
}
