package link

import (
	"log/slog"
	"net/netip"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/internal/claim"
	"github.com/mustermetal/muster/test/lan"
)

var (
	someMAC  = claim.MAC{2, 0, 0, 0, 0, 9}
	someMark = claim.Mark{1, 2, 3, 4, 5, 4, 7}
)

func TestFramesRoundTrip(t *testing.T) {
	for _, addr := range endpoints {
		for _, kind := range []claim.PacketKind{claim.Probe, claim.AnnounceRequest, claim.AnnounceReply} {
			frame, err := packetFrame(someMAC, claim.Packet{Kind: kind, Addr: addr, Mark: someMark})
			got, ok := parseFrame(frame)
			want := message{mac: someMAC, mark: someMark, uses: addr, from: addr}
			if kind == claim.Probe {
				want.uses, want.asks, want.from = netip.Addr{}, addr, netip.IPv6Unspecified()
				if addr.Is4() {
					want.from = netip.IPv4Unspecified()
				}
			}
			if err != nil || !ok || got != want {
				t.Errorf("kind %d: got %+v (%t, %v), want %+v", kind, got, ok, err, want)
			}
		}
	}
}

func FuzzFrame(f *testing.F) {
	for _, addr := range endpoints {
		for _, kind := range []claim.PacketKind{claim.Probe, claim.AnnounceReply} {
			frame, _ := packetFrame(someMAC, claim.Packet{Kind: kind, Addr: addr, Mark: someMark})
			for _, size := range []int{len(frame), len(frame) - 9, 20} {
				f.Add(frame[:size])
			}
		}
	}
	f.Fuzz(func(t *testing.T, frame []byte) {
		request, ok := parseFrame(frame)
		if !ok || !plain(request.asks) {
			return
		}
		answer, err := answerFrame(someMAC, request, someMark)
		if got, ok := parseFrame(answer); err == nil && !request.asks.IsUnspecified() && (!ok || got.uses != request.asks) {
			t.Errorf("the answer to %+v is %+v", request, got)
		}
	})
}

// pair opens a segment on each of two hosts. Nothing reads their sockets.
func pair(r *rack, six bool, cluster claim.ID) (segments [2]*segment) {
	for i, s := range r.servers {
		r.must(s.Do(func() error {
			ifaces, err := listInterfaces()
			if err == nil {
				segments[i], err = openSegment(segmentKey{ifaces[0].index, six}, claim.Server{Cluster: cluster}, beatPort, func() {}, slog.New(slog.NewTextHandler(r.Output(), nil)))
			}
			return err
		}))
		r.Cleanup(segments[i].close)
	}
	return segments
}

// Packets for other addresses do not reach the process.
func TestNeighbourFilter(t *testing.T) {
	r := newRack(t, 2)
	for i, at := range []func(int) netip.Addr{lan.Addr4, lan.Addr6} {
		s := pair(r, i == 1, claim.ID{1})
		s[1].setWants([]claim.Want{{Addr: at(60)}, {Addr: at(61)}, {Addr: at(63)}}, time.Now())
		var got []netip.Addr
		r.eventually(func() string {
			s[0].send(packetFrame(someMAC, claim.Packet{Kind: claim.Probe, Addr: at(60)})) // which the other host does not hold
			for n := 59; n < 65; n++ {
				s[0].send(packetFrame(someMAC, claim.Packet{Kind: claim.AnnounceRequest, Addr: at(n)}))
			}
			s[1].neighbours.drain(func(frame []byte, _ time.Time) {
				m, _ := parseFrame(frame)
				got = append(got, m.uses)
			})
			return unless(len(got) >= 6, "received %v", got)
		})
		slices.SortFunc(got, netip.Addr.Compare)
		if got = slices.Compact(got); !slices.Equal(got, []netip.Addr{at(60), at(61), at(63)}) {
			t.Errorf("received packets for %v", got)
		}
	}
}

func TestBeatFilter(t *testing.T) {
	r := newRack(t, 2)
	for i, hops := range [][2]int{{unix.SOL_IP, unix.IP_TTL}, {unix.SOL_IPV6, unix.IPV6_MULTICAST_HOPS}} {
		s := pair(r, i == 1, claim.ID{1})
		send := func(node string, cluster claim.ID, urgent bool, limit int) {
			r.must(unix.SetsockoptInt(s[0].routine.fd, hops[0], hops[1], limit))
			s[0].apply(claim.Output{Beat: claim.Beat{
				Server: claim.Server{Cluster: cluster, MAC: someMAC, Node: node}, Urgent: urgent, Entries: []claim.Entry{{Kind: claim.Hold, Addr: endpoints[i]}},
			}})
		}
		counts := map[string]int{}
		r.eventually(func() string {
			send("routed", claim.ID{1}, true, hopLimit-1)
			send("foreign", claim.ID{2}, true, hopLimit)
			send("routine", claim.ID{1}, false, hopLimit)
			send("urgent", claim.ID{1}, true, hopLimit)
			for name, socket := range map[string]*socket{"routine": s[1].routine, "urgent": s[1].urgent} {
				socket.drain(func(datagram []byte, _ time.Time) {
					if b, err := claim.ParseBeat(datagram); err != nil || b.Node != name {
						t.Errorf("the socket for %s beats received %+v, %v", name, b, err)
					}
					counts[name]++
				})
			}
			return unless(counts["routine"] > 1 && counts["urgent"] > 1, "received %v", counts)
		})
	}
}

func TestScatteredAddressesFitIntoAFilter(t *testing.T) {
	var addrs []netip.Addr
	for n := range 5000 {
		addrs = append(addrs, netip.AddrFrom4([4]byte{10, byte(n >> 8), byte(n), byte(n * 37)}))
	}
	covered := ranges(addrs)
	for _, addr := range addrs {
		v := ranges([]netip.Addr{addr})[0][0]
		if len(covered) > maxRanges || !slices.ContainsFunc(covered, func(r [2]uint32) bool { return r[0] <= v && v <= r[1] }) {
			t.Fatalf("%d ranges; %s may not be covered", len(covered), addr)
		}
	}
}
