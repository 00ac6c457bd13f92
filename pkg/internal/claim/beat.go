package claim

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/mustermetal/muster/pkg/name"
)

// The layout of a beat, as far as a socket filter needs it. docs/formats.md has all fields.
const (
	Magic         = "MLNK"
	FlagsOffset   = 5
	ClusterOffset = 6
	// FlagUrgent marks a beat that receivers must process at once. They read other beats in batches.
	FlagUrgent = 1
	// MaxBeat is the largest datagram. It fits into IPv6's minimum MTU.
	MaxBeat = 1200

	beatVersion = 1
	headerSize  = ClusterOffset + 16 + 16 + 6 + 1
)

// ID is a cluster ID or an instance ID.
type ID [16]byte

// MAC is an Ethernet address.
type MAC [6]byte

func (m MAC) String() string { return net.HardwareAddr(m[:]).String() }

// Server identifies the sender of a beat.
type Server struct {
	Cluster, Instance ID
	MAC               MAC
	Node              string
}

// Kind is what a beat says about an address.
type Kind uint8

// Values of Entry.Kind.
const (
	Hold      Kind = iota + 1 // the sender holds the address
	Bid                       // the sender is about to take the address
	Unhealthy                 // the sender released the address because a health check failed
	Left                      // the sender released the address on request
	Lost                      // the sender released the address because another server holds it
)

// Level is the strength of a hold or a bid.
type Level uint8

// Levels, from the weakest to the strongest.
const (
	// Slow means that the holder's health checks time out. Any fit server takes the address.
	Slow Level = iota
	// Offered means that the server is yielding. Any other fit server takes the address.
	Offered
	// Doubtful means that the holder was stalled or restarted, so it may have been replaced.
	Doubtful
	// Provisional means that the holder recently took the address while it knew of no other holder.
	Provisional
	// Firm is the usual level.
	Firm
)

// Entry is a statement about one address.
type Entry struct {
	Kind  Kind
	Level Level
	Addr  netip.Addr
}

// Beat is a server's broadcast about the addresses that it holds, wants or has just released.
type Beat struct {
	Server
	Urgent  bool
	Entries []Entry
}

// Datagrams encodes b. Each datagram is a complete beat, so losing one does not affect the others.
func (b Beat) Datagrams() [][]byte {
	header := append([]byte(Magic), beatVersion, 0)
	if b.Urgent {
		header[FlagsOffset] = FlagUrgent
	}
	header = append(append(append(header, b.Cluster[:]...), b.Instance[:]...), b.MAC[:]...)
	header = append(append(header, byte(len(b.Node))), b.Node...)
	var out [][]byte
	for _, e := range b.Entries {
		addr := e.Addr.AsSlice()
		if len(out) == 0 || len(out[len(out)-1])+3+len(addr) > MaxBeat {
			out = append(out, bytes.Clone(header))
		}
		last := &out[len(out)-1]
		*last = append(append(*last, byte(e.Kind), byte(e.Level), byte(len(addr))), addr...)
	}
	return out
}

// ParseBeat decodes and validates a datagram.
func ParseBeat(data []byte) (Beat, error) {
	switch {
	case len(data) < headerSize || len(data) > MaxBeat || string(data[:len(Magic)]) != Magic:
		return Beat{}, errors.New("not a beat")
	case data[len(Magic)] != beatVersion:
		return Beat{}, fmt.Errorf("beat version %d, expected %d", data[len(Magic)], beatVersion)
	}
	ids, size, rest := data[ClusterOffset:], int(data[headerSize-1]), data[headerSize:]
	if size >= len(rest) {
		return Beat{}, errors.New("truncated beat")
	}
	b := Beat{Server: Server{ID(ids), ID(ids[16:]), MAC(ids[32:]), string(rest[:size])}, Urgent: data[FlagsOffset]&FlagUrgent != 0}
	if err := name.CheckNode(b.Node); err != nil {
		return Beat{}, fmt.Errorf("the sender of a beat %w", err)
	}
	if b.MAC == (MAC{}) || b.MAC[0]&1 != 0 {
		return Beat{}, fmt.Errorf("MAC address %s in beat, expected a unicast address", b.MAC)
	}
	for rest = rest[size:]; len(rest) > 0; rest = rest[3+int(rest[2]):] {
		if len(rest) < 3 || len(rest) < 3+int(rest[2]) {
			return Beat{}, errors.New("truncated beat")
		}
		addr, ok := netip.AddrFromSlice(rest[3 : 3+int(rest[2])])
		e := Entry{Kind(rest[0]), Level(rest[1]), addr}
		if !ok || e.Kind < Hold || e.Kind > Lost || e.Level > Firm {
			return Beat{}, fmt.Errorf("invalid entry in beat: kind %d, level %d, address length %d", rest[0], rest[1], rest[2])
		}
		b.Entries = append(b.Entries, e)
	}
	return b, nil
}

// rank orders the servers that hold or want one address.
type rank struct {
	level Level
	score uint64
}

func (r rank) above(o rank) bool { return r.level > o.level || r.level == o.level && r.score > o.score }

// score is a rendezvous hash: each address prefers the servers in a different order.
func score(instance ID, addr netip.Addr) uint64 {
	a := addr.As16()
	sum := sha256.Sum256(append(instance[:], a[:]...))
	return binary.BigEndian.Uint64(sum[:])
}

// Mark is appended to the ARP and neighbour discovery packets that the process sends. It distinguishes
// a running holder from a foreign host, from the kernel of a frozen holder, and from a switch that
// answers from its cache. It also resolves conflicts where beats are filtered. The zero value is no mark.
type Mark [14]byte

const markPrefix = 5 // bytes of the cluster ID

func markOf(cluster ID, r rank) (m Mark) {
	copy(m[:markPrefix], cluster[:])
	m[markPrefix] = byte(r.level) + 1
	binary.BigEndian.PutUint64(m[markPrefix+1:], r.score)
	return m
}

// rank returns the sender's rank if the mark is from the given cluster.
func (m Mark) rank(cluster ID) (rank, bool) {
	level := Level(m[markPrefix] - 1)
	return rank{level, binary.BigEndian.Uint64(m[markPrefix+1:])}, level <= Firm && bytes.Equal(m[:markPrefix], cluster[:markPrefix])
}
