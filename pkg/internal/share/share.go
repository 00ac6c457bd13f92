// Package share lets booting servers agree which of them downloads the pinned artifacts from
// the mirror, so that the others can copy them over the local network.
//
// There is no coordinator, and no clocks are compared. Every server ranks the servers that it
// sees by the same hash, and polls a few of them for what they have and what they are
// downloading. A wrong decision costs only bandwidth, because every copy is verified against
// the lock file. The package does no I/O; the caller supplies the calls and the transfers.
package share

import (
	"errors"
	"math"
	"net/netip"
	"time"
)

// Peer is another server.
type Peer struct {
	Inst    string
	Address netip.Addr
}

// Name identifies the server as a source of artifacts in status and logs.
func (p Peer) Name() string { return "server " + p.Address.String() }

// Request asks a server about artifacts. A server never lists its artifacts, so the caller
// learns only about those that its own lock file pins.
type Request struct {
	SHA256 []string `json:"sha256"`
}

// Reply is a server's answer to a Request.
type Reply struct {
	Arch string `json:"arch"`
	// Offers are keyed by sha256. They omit artifacts that the server neither has nor is fetching.
	Offers map[string]Offer `json:"offers,omitempty"`
}

// Offer is the state of one artifact on one server.
type Offer struct {
	State State `json:"state"`
	Bytes int64 `json:"bytes,omitempty"` // received so far
	// IdleMillis is the time since the last progress: of the server's downloads if it is
	// Downloading, otherwise of any of its transfers or of a server that it is waiting for. Unlike
	// a counter, an age cannot be kept fresh by two servers that wait for each other.
	IdleMillis uint32 `json:"idleMillis,omitempty"`
	// Origin is the instance whose download a Waiting server depends on, if it knows one.
	Origin string `json:"origin,omitempty"`
}

func millis(d time.Duration) uint32 { return uint32(min(d.Milliseconds(), math.MaxUint32)) }

func (o Offer) idle() time.Duration { return time.Duration(o.IdleMillis) * time.Millisecond }

// aged returns the offer as it stands d later, if there has been no progress since.
func (o Offer) aged(d time.Duration) Offer {
	o.IdleMillis = millis(o.idle() + d)
	return o
}

// State says how a server gets an artifact. An unknown state counts as no offer.
type State string

// The states of an Offer.
const (
	Waiting     State = "waiting"     // expects the artifact from a peer, or has not decided yet
	Downloading State = "downloading" // from a mirror, or queued for that
	Verified    State = "verified"    // can send the artifact
)

// Errors of calls and transfers that the group tells apart.
var (
	ErrUnsupported = errors.New("the server's agent does not support artifact sharing")
	ErrBusy        = errors.New("the server has no free transfer slot")
)
