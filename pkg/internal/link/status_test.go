package link

import (
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/member"
)

// An address leaves the plan when the node is excluded from load balancers, and then moves.
func TestLogsReleaseOfUnplannedAddress(t *testing.T) {
	var log strings.Builder
	p := &process{Options: Options{Log: slog.New(slog.NewTextHandler(&log, nil)), Notify: func(string) {}}}
	p.seen = map[netip.Addr]member.LinkAddress{
		netip.MustParseAddr("192.0.2.200"): {State: member.LinkHeld},
		netip.MustParseAddr("192.0.2.201"): {State: member.LinkStandby},
	}
	p.report()
	p.report()
	if got := log.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, `"released the address" address=192.0.2.200`) {
		t.Errorf("got %q", got)
	}
}
