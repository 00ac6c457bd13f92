package announce

import (
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/plan"
)

func TestHistory(t *testing.T) {
	var journal strings.Builder
	h := history{log: slog.New(slog.NewTextHandler(&journal, nil))}
	c := conditions{plan: plan.Announcement{Prefixes: []netip.Prefix{eip}}, now: time.Unix(0, 0)}
	for i, step := range []struct {
		dead, slow, withheld, offLo bool
		probe, agent, session, logs string
		unplanned                   int
	}{
		{dead: true, probe: "starting"},
		{session: "not established yet"},
		{},
		{probe: "one failure"},
		{dead: true, probe: "refused", logs: `withdrawn" address=147.75.40.8 cause=refused`, unplanned: 1},
		{dead: true, probe: "starting", unplanned: 1},
		{logs: `again" address=147.75.40.8 after=2s`, unplanned: 1},
		{withheld: true, probe: "a little slow", logs: "withheld by the agent", unplanned: 1},
		{logs: "again", unplanned: 1},
		{slow: true, probe: "slow", logs: `last resort" address=147.75.40.8 cause=slow`, unplanned: 2},
		{dead: true, probe: "hung", logs: `withdrawn" address=147.75.40.8 cause=hung`, unplanned: 2},
		{logs: "after=2s", unplanned: 2},
		{offLo: true, probe: "a little slow", logs: "removed from lo", unplanned: 3},
		{logs: "again", unplanned: 3},
		{withheld: true, agent: "refused", logs: "cause=refused", unplanned: 4},
		{logs: "again", unplanned: 4},
		{session: "expired", logs: `withdrawn" address=147.75.40.8 cause=expired`, unplanned: 5},
		{logs: "again", unplanned: 5},
	} {
		journal.Reset()
		c.now, c.healthy, c.slow = c.now.Add(time.Second), !step.dead, step.slow
		c.withheld, c.onLo = map[netip.Prefix]bool{eip: step.withheld}, map[netip.Prefix]bool{eip: !step.offLo}
		want, _ := c.due()
		h.note(c, want, causes{step.probe, step.agent, func(netip.Addr) string { return step.session }})
		if got := journal.String(); !strings.Contains(got, step.logs) || strings.Count(got, "\n") != min(1, len(step.logs)) || h.unplanned != step.unplanned {
			t.Errorf("step %d: logged %q and counted %d, want %q and %d", i, got, h.unplanned, step.logs, step.unplanned)
		}
	}
	h.stop(c.now)
	if got := h.status(); len(got.Last) != keptWithdrawals || !got.Last[keptWithdrawals-1].Planned {
		t.Errorf("got %+v, want %d withdrawals that end with a planned one", got.Last, keptWithdrawals)
	}
}

// The agent takes a removed address off lo before the speaker has the new plan.
func TestRemovedAddressIsNotAnOpenFault(t *testing.T) {
	h := history{log: slog.New(slog.DiscardHandler), preferred: []netip.Prefix{eip}}
	why := causes{session: func(netip.Addr) string { return "" }}
	h.note(conditions{plan: plan.Announcement{Prefixes: []netip.Prefix{eip}}, healthy: true}, nil, why)
	h.note(conditions{healthy: true}, nil, why)
	if last := h.status().Last; len(last) != 1 || !last[0].Planned || !strings.Contains(last[0].Cause, "cluster file") {
		t.Errorf("got %+v, want one planned withdrawal", last)
	}
}

func TestWithdrawalsThatTheProbeDidNotCause(t *testing.T) {
	const limit = 20 * time.Second
	r := startRack(t)
	one := startServer(t, "one", serverConfig{Device: serverDevice(1, "s3cret"), EIPs: []netip.Prefix{eip}})
	r.expectHops(limit, "announced", eip, "10.70.1.1")
	must(t, one.WithholdUnhealthy(t.Context(), eip, "refused & gone"))
	if w := one.status().Withdrawals; w == nil || w.Unplanned != 1 || w.Last[0].Cause != "refused & gone" {
		t.Fatalf("withdrawals %+v, want the agent's cause", w)
	}
	must(t, one.Withhold(t.Context(), eip, false))
	r.birdc("disable", "all")
	r.within(limit, "the lost sessions are reported", func() bool { return one.status().Withdrawals.Unplanned == 2 })
	if w := one.status().Withdrawals.Last[1]; !strings.Contains(w.Cause, "BGP session") || !w.Returned.IsZero() {
		t.Errorf("got %+v, want an open withdrawal because of the sessions", w)
	}
}
