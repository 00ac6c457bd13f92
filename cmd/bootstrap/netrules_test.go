package main

import (
	"bytes"
	"context"
	"net/netip"
	"path/filepath"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/mustermetal/muster/pkg/machine"
	"github.com/mustermetal/muster/pkg/network"
	"github.com/mustermetal/muster/pkg/plan"
)

// TestNetResetTakesTheRules: without muster nobody would look after the rule for packets
// that no Service takes. Rules of others stay.
func TestNetResetTakesTheRules(t *testing.T) {
	inNamespace(t)
	theirs := netlink.NewRule()
	theirs.Priority, theirs.Table = 300, 100
	mustDo(t, netlink.RuleAdd(theirs))
	before, err := netlink.RuleList(netlink.FAMILY_V4)
	mustDo(t, err)

	state, nobody := filepath.Join(t.TempDir(), "network.json"), filepath.Join(t.TempDir(), "none")
	agent := network.New(state, quietLog(t.Output()))
	agent.Reject([]plan.Stray{{To: netip.MustParsePrefix("147.75.40.8/29"), On: netip.MustParseAddr("10.99.14.9")}})
	mustDo(t, agent.Apply(t.Context(), plan.Network{}))

	unguarded := func(context.Context) (bool, error) { return false, nil }
	const line = "remove routing rule to 147.75.40.8/29 iif up0 unreachable\n"
	for _, step := range []struct {
		yes  bool
		says string
	}{{false, line + "Dry run: nothing was changed. Add --yes to proceed.\n"}, {true, line + "Done.\n"}, {true, "Nothing to remove.\n"}} {
		r := netReset{yes: step.yes, agent: nobody, NetworkReset: machine.NetworkReset{State: state, Speaker: nobody, KubeVIP: nobody, Guarded: unguarded, Unguard: unguarded}}
		var stdout, stderr bytes.Buffer
		if err := r.run(t.Context(), &stdout, &stderr); err != nil || stdout.String() != step.says || stderr.Len() > 0 {
			t.Errorf("--yes %t: %v, %q, %q; expected %q", step.yes, err, stdout.String(), stderr.String(), step.says)
		}
	}
	after, err := netlink.RuleList(netlink.FAMILY_V4)
	mustDo(t, err)
	if len(after) != len(before) {
		t.Errorf("the rules are %v, expected %v", after, before)
	}
}
