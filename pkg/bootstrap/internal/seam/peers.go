package seam

import (
	"context"
	"net/netip"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// Fabric connects this server to its peers.
type Fabric struct {
	Gossip  Gossip
	Search  Search
	Calls   Calls
	Trust   Trust
	Keys    MemberKeys
	State   StateStore
	Restore RestoreVote
	// GoStands writes the marker that tells the units' checks that this GO was confirmed since this boot.
	GoStands func(epoch uint64) error
	Run      func(ctx context.Context) error // serves both ports until ctx is done
}

// Peer is a server that is visible through gossip. Its address and hardware ID are unverified; only the
// certificate that it presents is authoritative.
type Peer struct {
	Inst, HW string
	Address  netip.Addr
	Switch   string // equal for servers on the same switch; empty if unknown
	Flags
}

// Flags are hints that servers publish through gossip.
type Flags struct {
	Eligible     bool
	Decided      bool // knows that GO is decided
	Sealed       bool
	ControlPlane bool // serves the directory and join material
	Joining      bool // booted with joining user-data
}

// Gossip tracks the reachable servers for the roll call.
type Gossip interface {
	Peers() []Peer // includes this server
	Changes() <-chan struct{}
	SetFlags(Flags)
}

// Search discovers servers that gossip does not know yet.
type Search interface {
	Report() member.Discovery
}

// Calls is the client for other agents. Fence and Enrol use the enrolment port; other calls use the agent
// port unless noted.
type Calls interface {
	Fence(ctx context.Context, p agent.Peer, message []byte) (replies [][]byte, from agent.Caller, err error)
	Enrol(ctx context.Context, p agent.Peer, request agent.EnrolRequest) (agent.Enrolment, error)
	// Status uses the agent port if this server has enrolled, and the enrolment port otherwise.
	Status(ctx context.Context, p agent.Peer) (member.Status, error)
	Members(ctx context.Context, p agent.Peer) ([]member.Member, error)
	// Standing uses the enrolment port, which a removed server can still call.
	Standing(ctx context.Context, p agent.Peer) (agent.Standing, error)
	agent.ControlPlane[agent.Peer]
	agent.Upkeep[agent.Peer]
}

// Trust holds this server's keys: the self-issued leaf certificate of the enrolment CA, the leaf
// certificate of the agent CA that it gets by enrolling and, on control planes, the agent CA itself.
type Trust interface {
	// EnsureAgentCA creates or loads the agent CA that this server will use if it is elected, and returns
	// the hash of its public key.
	EnsureAgentCA() (hash string, err error)
	// AgentCA returns the certificate and key as PEM, for another control plane.
	AgentCA() ([]byte, error)
	// AdoptAgentCA stores the certificate and key if they match the pinned hash.
	AdoptAgentCA(pem []byte, pinned string) error
	CanSign() bool
	// Keep deletes any leaf certificate and agent CA that do not match the pinned hash, because they
	// belong to a superseded decree.
	Keep(pinned string) error
	// Lead activates the CA from EnsureAgentCA if it matches the pinned hash.
	Lead(pinned string) error
	// KeyOf verifies the signature of a certificate request and returns the hash of its public key.
	KeyOf(csr []byte) (hash string, err error)
	// Sign issues a leaf certificate for the caller's certificate request.
	Sign(from agent.Caller, csr []byte) (agent.Enrolment, error)
	CSR() ([]byte, error)
	// Install stores the leaf certificate if its CA matches the pinned hash.
	Install(e agent.Enrolment, pinned string) error
	Enrolled() bool
	// Receiver returns the public key for messages to this server. Seal encrypts to such a key, and Open
	// decrypts a message that was sealed to this server.
	Receiver() (publicKey []byte, err error)
	Seal(publicKey, plaintext []byte) ([]byte, error)
	Open(sealed []byte) ([]byte, error)
}

// StateStore persists the election state.
type StateStore interface {
	Save(s election.State) error
}
