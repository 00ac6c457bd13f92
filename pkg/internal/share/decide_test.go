package share

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestDecide(t *testing.T) {
	peer := func(name string, state State, bytes int64, above bool, idle time.Duration) candidate {
		return candidate{Peer: Peer{Inst: name}, Offer: Offer{State: state, Bytes: bytes, IdleMillis: millis(idle)}, above: above}
	}
	busy := peer("busy", Verified, 0, true, 0)
	busy.busy = true
	parent := func(origin string) []candidate {
		return []candidate{{Peer: Peer{Inst: "a"}, Offer: Offer{State: Waiting, Origin: origin}, above: true}}
	}
	waiting, halfway := Offer{State: Waiting}, Offer{State: Downloading, Bytes: 50}
	for _, row := range []struct {
		name       string
		own        Offer
		core       bool
		candidates []candidate
		action     action
		peer       string
	}{
		{"no peers", waiting, true, nil, useMirror, ""},
		{"a copy beats a download", waiting, true, []candidate{peer("a", Downloading, 99, true, 0), peer("b", Verified, 0, false, time.Hour)}, copyFromPeer, "b"},
		{"a copy ends the own download", halfway, true, []candidate{peer("a", Verified, 0, false, 0)}, copyFromPeer, "a"},
		{"a free peer beats a busy one", waiting, true, []candidate{busy, peer("b", Verified, 0, false, 0)}, copyFromPeer, "b"},
		{"a busy peer beats the mirror", waiting, true, []candidate{busy}, waitForPeer, "busy"},
		{"a lower rank began first", waiting, true, []candidate{peer("a", Downloading, 0, false, 0)}, waitForPeer, "a"},
		{"a higher rank has not decided", waiting, true, []candidate{peer("a", Waiting, 0, true, 0)}, waitForPeer, "a"},
		{"a lower rank has not decided", waiting, true, []candidate{peer("a", Waiting, 0, false, 0)}, useMirror, ""},
		{"a download has stalled", waiting, true, []candidate{peer("a", Downloading, 9, true, 11*time.Second)}, useMirror, ""},
		{"the next rank replaces it", waiting, true, []candidate{peer("a", Downloading, 9, true, 11*time.Second), peer("b", Waiting, 0, true, 11*time.Second)}, waitForPeer, "b"},
		{"a wait has stalled", waiting, true, []candidate{peer("a", Waiting, 0, true, time.Minute)}, useMirror, ""},
		{"level with a higher rank", halfway, true, []candidate{peer("a", Downloading, 45, true, 0)}, waitForPeer, "a"},
		{"level with a lower rank", halfway, true, []candidate{peer("a", Downloading, 55, false, 0)}, useMirror, ""},
		{"far ahead of a higher rank", halfway, true, []candidate{peer("a", Downloading, 5, true, 0)}, useMirror, ""},
		{"far ahead, but stalled", Offer{State: Downloading, Bytes: 90, IdleMillis: 11_000}, true, []candidate{peer("a", Downloading, 5, false, 0)}, waitForPeer, "a"},
		{"far behind a lower rank", halfway, true, []candidate{peer("a", Downloading, 95, false, 0)}, waitForPeer, "a"},
		{"a higher rank is waiting for this download", halfway, true, []candidate{peer("a", Waiting, 0, true, 0)}, useMirror, ""},
		{"a parent is waiting for another download", halfway, false, parent("other"), waitForPeer, "a"},
		{"a parent is waiting for this download", halfway, false, parent("self"), useMirror, ""},
		{"an unknown state", waiting, true, []candidate{peer("a", "unpacking", 0, true, 0)}, useMirror, ""},
	} {
		t.Run(row.name, func(t *testing.T) {
			action, c := decide(situation{self: "self", size: 100, own: row.own, core: row.core, candidates: row.candidates})
			if action != row.action || c.Inst != row.peer {
				t.Errorf("got action %d with %q, want %d with %q", action, c.Inst, row.action, row.peer)
			}
		})
	}
}

func TestNeighboursFormABoundedTree(t *testing.T) {
	for _, n := range []int{1, 2, coreSize, coreSize + 1, 1000} {
		var peers []Peer
		for i := range n {
			peers = append(peers, Peer{Inst: fmt.Sprint(i)})
		}
		all := rank("amd64", Peer{}, peers)
		polledBy, hops := map[Peer]int{}, map[Peer]int{}
		for position, self := range all {
			polled, core := neighbours(self, slices.Delete(slices.Clone(all), position, position+1))
			if len(polled) >= coreSize || core != (position < coreSize) || core && len(polled) != min(n, coreSize)-1 {
				t.Fatalf("server %d of %d polls %d servers (core: %t)", position, n, len(polled), core)
			}
			if position > 0 {
				if polled[0].compare(self) >= 0 {
					t.Fatalf("server %d of %d polls no higher rank", position, n)
				}
				hops[self.Peer] = hops[polled[0].Peer] + 1
			}
			for _, p := range polled {
				polledBy[p.Peer]++
			}
		}
		for _, p := range peers {
			if polledBy[p] > coreSize+parents*fanOut || hops[p] > 6 {
				t.Errorf("one of %d servers is polled by %d, and is %d hops from the first", n, polledBy[p], hops[p])
			}
		}
	}
}
