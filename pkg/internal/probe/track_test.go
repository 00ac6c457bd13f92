package probe

import (
	"net/netip"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/mustermetal/muster/pkg/member"
)

var (
	epoch = time.Unix(1e9, 0)
	peer  = Target{Path: member.PathPod, To: "w1", Address: netip.MustParseAddrPort("10.244.1.2:9766"), Size: 1450}
	dns   = Target{Path: member.PathDNS, To: "kube-system/kube-dns", Address: netip.MustParseAddrPort("10.96.0.10:53")}
)

// network returns the outcome of the nth packet of the attempt in a given second.
type network func(second, n int, p Packet) Outcome

// follow makes one attempt in each second until the path has recovered.
func follow(target Target, seconds int, net network) *Track {
	track := NewTrack(target, epoch)
	for second := 1; second <= seconds && !track.Recovered(); second++ {
		a := Attempt{Start: epoch.Add(time.Duration(second) * time.Second), Packets: track.Packets(), Asked: true}
		a.End = a.Start.Add(600 * time.Millisecond)
		for n, p := range a.Packets {
			a.Replies = append(a.Replies, Reply{Outcome: net(second, n, p)})
		}
		track.Observe(a)
	}
	return track
}

func lose(match func(second, n int, p Packet) bool) network {
	return func(second, n int, p Packet) Outcome {
		if match(second, n, p) {
			return Silence
		}
		return Answered
	}
}

func TestVerdicts(t *testing.T) {
	all := lose(func(int, int, Packet) bool { return true })
	for _, c := range []struct {
		name    string
		target  Target
		seconds int
		net     network
		failure member.Failure
		only    member.Affected
		detail  string
	}{
		{"too short", peer, 4, all, "", "", ""},
		{"dead", peer, 5, all, member.RequestLost, "", ""},
		{"a third", peer, 5, lose(func(_, n int, _ Packet) bool { return n%3 == 0 }), member.RequestLost, member.OnlySome, "20 of 60 probes failed"},
		{"one packet in each attempt", peer, 60, lose(func(_, n int, _ Packet) bool { return n == 5 }), "", "", ""},
		{"every other second", peer, 9, lose(func(s, _ int, _ Packet) bool { return s%2 == 1 }), member.RequestLost, member.OnlySome, "60 of 108 probes failed"},
		{"dead, then lossy", peer, 30, lose(func(s, n int, _ Packet) bool { return s < 10 || n%6 == 5 }), member.RequestLost, member.OnlySome, "20 of 120 probes failed"},
		{"dead, then almost clean", peer, 30, lose(func(s, n int, _ Packet) bool { return s < 10 || n == 5 }), "", "", ""},
		{"a recovery is not partial loss", peer, 10, lose(func(s, n int, _ Packet) bool { return s < 10 || n < 6 }), member.RequestLost, "", ""},
		{"DNS restarts", dns, 7, all, "", "", ""},
		{"DNS unreachable", dns, 8, all, member.NoReply, "", "neither UDP nor TCP port 53 responds"},
		{"DNS hangs", dns, 8, lose(func(_, _ int, p Packet) bool { return p.Kind == DNS }), member.NoReply, member.OnlyUDP, "TCP port 53 responds, but queries over UDP time out"},
		{"DNS without TCP", dns, 60, lose(func(_, _ int, p Packet) bool { return p.Kind == SYN }), "", "", ""},
		{"a DNS backend restarts", dns, 11, lose(func(_, n int, _ Packet) bool { return n < 8 }), "", "", ""},
		{"a DNS backend is unreachable", dns, 12, lose(func(_, n int, _ Packet) bool { return n < 8 }), member.NoReply, member.OnlySome, "40 of 80 probes failed"},
	} {
		r := follow(c.target, c.seconds, c.net).Result()
		if r.Failure != c.failure || r.Only != c.only || r.Failure != "" && (r.Detail != c.detail || !r.Since.Equal(epoch)) {
			t.Errorf("%s: got %+v", c.name, r)
		}
	}
}

func TestLargestPacketIsFound(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		target := peer
		target.Size = rapid.IntRange(1280, 9000).Draw(t, "size")
		mtu := rapid.IntRange(smallPacket, target.Size-1).Draw(t, "mtu")
		above := rapid.SampledFrom([]Outcome{Silence, TooBig}).Draw(t, "above")
		track := follow(target, 7, func(_, _ int, p Packet) Outcome {
			if p.Size > mtu {
				return above
			}
			return Answered
		})
		r := track.Result()
		if above == TooBig && (!track.Recovered() || track.Size != mtu) || above == Silence && (r.Only != member.OnlyLarge || r.Largest != mtu) {
			t.Fatalf("size %d, result %+v", track.Size, r)
		}
	})
}

func TestLargestPacketFollowsAChange(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		mtus := rapid.SliceOfN(rapid.IntRange(smallPacket, peer.Size-1), 2, 2).Draw(t, "mtus")
		if r := follow(peer, 19, lose(func(s, _ int, p Packet) bool { return p.Size > mtus[s/10] })).Result(); r.Largest != mtus[1] {
			t.Fatalf("got %+v", r)
		}
	})
}

func TestAnyRepliesGiveAConsistentResult(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		target, lossy := rapid.SampledFrom([]Target{peer, dns}).Draw(t, "target"), rapid.IntRange(0, 20).Draw(t, "seconds")
		outcomes := rapid.SliceOfN(rapid.IntRange(int(Silence), int(BadAnswer)), 1, 40).Draw(t, "outcomes")
		net := func(second, n int, _ Packet) Outcome {
			if second > lossy {
				return Answered
			}
			return Outcome(outcomes[(second+n)%len(outcomes)])
		}
		if r := follow(target, lossy, net).Result(); r.Failure != "" && (r.Skipped || lossy < 5) || r.Largest > 0 && r.Only != member.OnlyLarge {
			t.Fatalf("got %+v", r)
		}
		if track := follow(target, lossy+2, net); !track.Recovered() || track.Result().Failure != "" || track.Result().Skipped {
			t.Fatalf("no recovery: %+v", track.Result())
		}
	})
}
