package upkeep

import (
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
)

func TestOneClockAlwaysSaves(t *testing.T) {
	for _, row := range []struct {
		hours   []time.Duration // how far ahead the other clocks are
		refused bool
	}{{nil, false}, {[]time.Duration{9}, false}, {[]time.Duration{0, 9}, false}, {[]time.Duration{-9, 9}, false}, {[]time.Duration{5, 9}, true}, {[]time.Duration{-9, -9, -9, 0}, true}} {
		var others []session.Reply
		for _, h := range row.hours {
			now := time.Now()
			others = append(others, session.Reply{Sent: now, Status: member.Status{Time: now.Add(h * time.Hour)}})
		}
		if err := snapshotClock(others); (err != nil) != row.refused {
			t.Errorf("%d: %v", row.hours, err)
		}
	}
}
