package gossip

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
)

// sees waits until a group has a peer as wanted.
func sees(t *testing.T, g *Group, what string, want func(Peer) bool) {
	t.Helper()
	for deadline := time.After(15 * time.Second); !slices.ContainsFunc(g.Peers(), want); {
		select {
		case <-g.Changes():
		case <-deadline:
			t.Fatalf("%s does not see %s, but %v", g.config.Inst, what, g.Peers())
		}
	}
}

// Two members change their key while they run. memberlist as it is, with the former key, then
// finds them and their flags, and they hear nothing of it, unless it is a member that slept.
func TestKnock(t *testing.T) {
	t.Parallel()
	local := func(i int) netip.Addr {
		return netip.AddrFrom4([4]byte{127, 161 + byte(os.Getpid()>>8&63), byte(os.Getpid()), byte(i)})
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	join := func(i int) *Group {
		g, err := Join(ctx, Config{
			Inst: inst(i), HW: hw(i), Address: local(i), Port: 19760, Label: "0123456789abcdef", Key: testKey, Logger: slog.New(slog.DiscardHandler),
			Member: func(name string) (Peer, bool) { // 4 slept; 3 says that it is a member that was elsewhere
				return Peer{Inst: name, Address: local(4)}, true
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = g.list.Shutdown() }) // frees the port for the next run
		running.Go(func() { _ = g.Run(ctx, func() []netip.Addr { return []netip.Addr{local(1)} }, nil) })
		return g
	}
	is := func(i int) func(Peer) bool { return func(p Peer) bool { return p.Inst == inst(i) } }
	one, two := join(1), join(2)
	sees(t, one, "the other member", is(2))
	memberKey := bytes.Repeat([]byte{9}, 32)
	for _, step := range [][2][][]byte{{{testKey, memberKey}}, {{memberKey, testKey}}, {{memberKey}, {testKey}}} {
		for _, g := range []*Group{one, two} {
			if err := g.SetKeys(step[0], step[1]); err != nil {
				t.Fatal(err)
			}
		}
	}
	two.SetFlags(ControlPlane)
	plane := func(p Peer) bool {
		return is(2)(p) && p.Flags.Has(ControlPlane) && p.HW == hw(2) && p.Address == local(2)
	}
	sees(t, one, "the flag under the member key", plane)

	stranger, sleeper := join(3), join(4)
	sees(t, stranger, "the control plane", plane)
	sees(t, one, "the member that slept", is(4))
	if _, err := stranger.list.Ping(inst(1), net.UDPAddrFromAddrPort(netip.AddrPortFrom(local(1), 19760))); err != nil {
		t.Errorf("a member does not answer the stranger's ping: %v", err)
	}
	if slices.ContainsFunc(slices.Concat(one.Peers(), two.Peers()), is(3)) || one.list.NumMembers() != 2 {
		t.Errorf("the members see %v and %v", one.Peers(), two.Peers())
	}
	if err := sleeper.SetKeys([][]byte{memberKey}, nil); err != nil {
		t.Fatal(err)
	}
	sees(t, two, "the sleeper with the member key, and so its hardware", func(p Peer) bool { return is(4)(p) && p.HW == hw(4) })
}

// Whatever a server with the secret sends ends in an answer or in none, and changes nothing.
func FuzzKnock(f *testing.F) {
	for _, seed := range []string{"", "\x00", "\x06\x81\xa5Nodes\xd2\x7f\xff\xff\xff", "\x07\xff", "\x0c1234\x07\x01\x00\x01\x00\x80"} {
		f.Add([]byte(seed))
	}
	keys, err := newKnockKeys([][]byte{testKey})
	if err != nil {
		f.Fatal(err)
	}
	g := &Group{config: Config{Inst: inst(1), Label: "label"}}
	f.Fuzz(func(t *testing.T, message []byte) {
		packet, _ := memberlist.AddLabelHeaderToPacket(keys[0].Seal([]byte{sealVersion}, nil, message, []byte("label")), "label")
		from := &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)}
		g.answerKnock(message, from)
		if reply, knock := g.knockPacket(keys, &memberlist.Packet{Buf: packet, From: from}); !knock || len(reply) > 64 || len(g.Peers()) > 0 {
			t.Errorf("knock %v, a reply of %d bytes, the peers %v", knock, len(reply), g.Peers())
		}
	})
}
