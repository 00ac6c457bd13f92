package endpoint

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

var planes = []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2"), netip.MustParseAddr("10.0.0.3")}

// All servers start at once, as after an apply. After an hour, one control plane fails.
func TestReadsInLargeCluster(t *testing.T) {
	const servers = 1000
	random := rand.New(rand.NewPCG(1, 2))
	jitter := func(d time.Duration) time.Duration { return time.Duration(random.Int64N(int64(d))) }
	pacers, start := make([]pacer, servers), time.Now()
	var perHour [2]int
	for elapsed := time.Duration(0); elapsed < 2*time.Hour; elapsed += checkInterval {
		hour, reads := int(elapsed/time.Hour), 0
		for i := range pacers {
			if pacers[i].due(start.Add(elapsed), planes[hour:], planes, servers, jitter) {
				pacers[i].succeeded()
				reads++
			}
		}
		if perHour[hour] += reads; reads > 150 {
			t.Fatalf("%d reads within %s, after %s", reads, checkInterval, elapsed)
		}
		if elapsed == time.Hour+time.Minute && perHour[1] != servers {
			t.Errorf("%d reads within a minute of the change, want one per server", perHour[1])
		}
	}
	if perHour[0] != servers || perHour[1] > 15*servers {
		t.Errorf("reads per hour: %v", perHour)
	}
}

func TestFailedReadIsRetried(t *testing.T) {
	var p pacer
	now, none := time.Now(), func(time.Duration) time.Duration { return 0 }
	if !p.due(now, planes[:2], planes, 5, none) || !p.due(now.Add(checkInterval), planes, planes, 5, none) {
		t.Error("no read is due")
	}
	if p.succeeded(); p.due(now.Add(2*checkInterval), planes, planes, 5, none) {
		t.Error("a read is due although the list matches gossip")
	}
}

func TestAddresses(t *testing.T) {
	rows := []member.Member{
		{Role: member.ControlPlane, Address: planes[2]}, {Role: member.ControlPlane, Address: planes[0]}, {Role: member.ControlPlane, Address: planes[1]},
		{Role: member.ControlPlane}, {Role: member.ControlPlane, Address: netip.IPv6Loopback()}, {Role: member.Worker, Address: planes[2].Next()},
	}
	if got := addresses(rows, planes[1]); !slices.Equal(got, []netip.Addr{planes[1], planes[0], planes[2]}) {
		t.Errorf("got %v", got)
	}
}
