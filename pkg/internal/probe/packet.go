// Package probe decides which paths of the cluster's network a server probes, and what the replies
// mean. The probes are sent from a pod, so they take the same path as an application's packets.
package probe

import (
	"context"
	"net/netip"
	"time"
)

// Port is where a probe pod answers Echo and SYN packets. It is open only inside the pod.
const Port = 9766

// Kind is the type of a probe packet.
type Kind int

// Kinds of packets. Each packet has a new source port, so it starts a new flow.
const (
	// Echo is a UDP datagram that the agent behind another probe pod returns at the same size.
	Echo Kind = iota
	// SYN starts a TCP handshake that is never completed. The target's kernel answers, so the result
	// does not depend on an application's load, and the application sees no connection.
	SYN
	// DNS is a query over UDP for the address of Name.
	DNS
)

// Packet is one probe.
type Packet struct {
	Kind Kind
	To   netip.AddrPort
	ID   uint64 // Echo: chosen by the sender, and reported by the receiver's Arrived
	Size int    // Echo: the size of the IP packet, which is not fragmented; 0 is the minimum
	Name string // DNS: a fully qualified name
}

// Outcome is what came back for a packet.
type Outcome int

// Outcomes.
const (
	Silence     Outcome = iota
	Answered            // the echo, a SYN-ACK, or a DNS response with an address
	Reset               // a TCP reset
	Unreachable         // an ICMP error, or an error from the local kernel
	TooBig              // the kernel or a router reported a smaller MTU
	BadAnswer           // a DNS response with an error, or without an address
)

// Reply is the result for a packet.
type Reply struct {
	Outcome Outcome
	Took    time.Duration
	Detail  string // the error or the DNS response code
}

// Sockets are sockets inside the probe pod. They answer other pods' probes until they are closed.
// All methods are safe for concurrent use.
type Sockets interface {
	// Interface returns the pod's addresses and MTU. It fails once the pod's network is torn down.
	Interface() (addresses []netip.Addr, mtu int, err error)
	// Started returns when the pod's sandbox started, which can be long before the agent did.
	Started() time.Time
	// Probe sends the packets together, and returns one reply for each when all are answered or ctx
	// ends. It reads the sockets once more before it returns, so a process that was not scheduled in
	// time loses no reply.
	Probe(ctx context.Context, packets []Packet) []Reply
	// Arrived answers all waiting Echo packets, then returns which of these IDs it answered recently.
	Arrived(ids []uint64) []uint64
	Close() error
}

// Pod is this server's probe pod.
type Pod interface {
	// Open creates or updates the pod's manifest, and returns sockets inside the pod. While the pod
	// is not running, it fails quickly and cheaply with the reason.
	Open(ctx context.Context) (Sockets, error)
	// Remove deletes the pod, if there is one.
	Remove(ctx context.Context) error
}

// Traffic describes this server's probes to the code that looks for local causes.
type Traffic struct {
	Pod   []netip.Addr // this server's probe pod; empty if it has none
	MTU   int          // of the probe pod
	Peers []Peer       // the other ends of failing pod and kubelet probes, in either direction
	// Services are the addresses of failing DNS, cluster IP and LoadBalancer probes.
	Services []netip.AddrPort
	// QueueStalled is set if packets are waiting for the NetworkPolicy enforcer, and none is leaving.
	QueueStalled bool
}

// Peer is another server.
type Peer struct {
	Name      string
	Node, Pod netip.Addr // Pod is unset if it is unknown
}
