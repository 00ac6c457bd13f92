package status

import (
	"net/netip"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// Each rollout of a Service with policy Local can move its address to the server of the new pod.
func TestFollowingAPodIsNoFailover(t *testing.T) {
	for cause, want := range map[member.MoveCause]int{member.MoveUnhealthy: 0, member.MoveSilent: 4} {
		var h linkHistory
		var got int
		for moves := range 5 {
			a := member.LinkAddress{Address: netip.MustParseAddr("10.0.0.200"), Service: "shop/web", State: member.LinkHeld, Cause: cause, Moves: moves}
			n := h.complete(member.NetworkStatus{Link: &member.LinkStatus{Addresses: []member.LinkAddress{a}}}, time.Date(2027, 1, 3, 2, moves, 0, 0, time.UTC))
			got = n.Link.Addresses[0].RecentMoves
		}
		if got != want {
			t.Errorf("cause %s: got %d recent moves, want %d", cause, got, want)
		}
	}
}

func TestLinkHistory(t *testing.T) {
	var h linkHistory
	start := time.Date(2027, 1, 3, 2, 0, 0, 0, time.UTC)
	for _, step := range []struct {
		name          string
		minute, moves int
		state         member.LinkState
		cause         member.MoveCause
		recent        int
	}{
		{"moves before the agent started", 0, 7, member.LinkHeld, member.MoveSilent, 0},
		{"planned handover", 1, 8, member.LinkHeld, member.MoveHandover, 0},
		{"failover", 2, 9, member.LinkHeld, member.MoveUnhealthy, 1},
		{"no change", 3, 9, member.LinkHeld, member.MoveUnhealthy, 1},
		{"taken and lost twice", 4, 11, member.LinkStandby, "", 3},
		{"unit restarted", 5, 0, member.LinkStandby, "", 3},
		{"first failover expires", 13, 0, member.LinkStandby, "", 2},
		{"all expire", 15, 0, member.LinkStandby, "", 0},
	} {
		reported := member.LinkAddress{Address: netip.MustParseAddr("10.0.0.50"), State: step.state, Cause: step.cause, Moves: step.moves}
		shared := &member.LinkStatus{Addresses: []member.LinkAddress{reported}}
		n := h.complete(member.NetworkStatus{Link: shared}, start.Add(time.Duration(step.minute)*time.Minute))
		if a := n.Link.Addresses[0]; a.RecentMoves != step.recent || !a.Since.Equal(start) {
			t.Errorf("%s: got %d recent moves since %s, want %d since %s", step.name, a.RecentMoves, a.Since, step.recent, start)
		}
		if listed := len(n.ElasticIPs) == 1; listed != (step.state == member.LinkHeld) {
			t.Errorf("%s: Elastic IPs are %v", step.name, n.ElasticIPs)
		}
		if shared.Addresses[0] != reported {
			t.Errorf("%s: the shared status was modified", step.name)
		}
	}
}
