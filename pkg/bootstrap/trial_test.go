package bootstrap

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// inTrial runs a scenario under the rules of the simulation, which end with a good file on every server.
func inTrial(t *testing.T, scenario func(*testing.T, *life)) {
	t.Parallel()
	inLife(t, schedule{endpoint: "link"}, scenario)
}

func (l *life) mustApply(edit func(*cluster.Cluster)) {
	if l.t.Helper(); !l.edit(edit) {
		l.t.Fatal("the cluster does not accept the file")
	}
}

// trials returns the servers that have begun a trial, in order.
func (l *life) trials() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var names []string
	for _, did := range l.did {
		if name, tried := strings.CutPrefix(did, "try "); tried {
			names = append(names, name)
		}
	}
	return strings.Join(names, " ")
}

func (l *life) expectRollback(name, reason string) {
	l.t.Helper()
	if s := l.status(name); s.Phase != member.Ready || s.Upkeep.State != member.UpkeepRolledBack || !strings.Contains(s.Upkeep.Detail, reason) {
		l.t.Errorf("%s is %s and reports %+v, expected a rollback with %q", name, s.Phase, s.Upkeep, reason)
	}
}

func TestBadHostSettingsAreRolledBack(t *testing.T) {
	for _, c := range []struct {
		mistake
		on, reason string
	}{
		{undefinedRuntime, "w1", "CRI plugin status"},
		{wrongRuncPath, "w1", "new pods: failed to create shim task"},
		{deadProxy, "w1", "image pulls: proxyconnect"},
		{cuttingFirewall, "w1", "no route to host"},
		{wrongInterface, "cp1", "link addresses"},
	} {
		t.Run(c.name, func(t *testing.T) {
			inTrial(t, func(t *testing.T, l *life) {
				l.mustApply(c.make)
				l.live(15 * time.Minute)
				if l.expectRollback(c.on, c.reason); l.trials() != c.on {
					t.Errorf("tried on %q, expected only %s", l.trials(), c.on)
				}
				for _, name := range l.members() {
					if c.isIn(l.named(name).agent().Cluster) && (name[0] == 'c' || c.on[0] == 'w') {
						t.Errorf("%s runs the bad settings", name)
					}
				}
			})
		})
	}
}

func TestGoodHostSettingsAreAppliedInTurns(t *testing.T) {
	inTrial(t, func(t *testing.T, l *life) {
		l.mustApply(func(c *cluster.Cluster) {
			c.Spec.Upkeep.Paused, c.Spec.Containerd.Extra = true, map[string]map[string]any{criPlugin: {"max_container_log_line_size": 1}}
		})
		l.live(10 * time.Minute)
		if got, want := l.trials(), "w1 cp1 cp2 cp3 w2"; got != want || l.differences() != nil {
			t.Errorf("tried on %q, expected %q; %v", got, want, l.differences())
		}
		l.mustApply(func(c *cluster.Cluster) { c.Spec.Upkeep.Paused = false })
		if l.live(time.Minute); len(strings.Fields(l.trials())) > 5 || l.differences() != nil {
			t.Errorf("a change that touches no server was tried: %q; %v", l.trials(), l.differences())
		}
	})
}

func TestPowerLossEndsATrial(t *testing.T) {
	inTrial(t, func(t *testing.T, l *life) {
		l.mustApply(cuttingFirewall.make)
		for attempt := range 3 {
			for !l.named("w1").cutOff.Load() {
				l.live(time.Second)
			}
			l.powerOff("w1")
			l.live(time.Duration(attempt) * 6 * time.Minute)
			if l.boot("w1"); cuttingFirewall.isIn(l.named("w1").agent().Cluster) {
				t.Fatal("w1 boots with the settings that were on trial")
			}
		}
		l.live(10 * time.Minute)
		if l.expectRollback("w1", "restarted during each of 3 attempts"); l.trials() != "w1 w1 w1" {
			t.Errorf("tried on %q", l.trials())
		}
	})
}

func TestServerLostInItsTrial(t *testing.T) {
	inTrial(t, func(t *testing.T, l *life) {
		logLines := func(n int) func(*cluster.Cluster) {
			return func(c *cluster.Cluster) {
				c.Spec.Containerd.Extra = map[string]map[string]any{criPlugin: {"max_container_log_line_size": n}}
			}
		}
		l.mustApply(logLines(1))
		for l.trials() == "" {
			l.live(time.Second)
		}
		l.powerOff("w1")
		if l.live(30 * time.Minute); l.trials() != "w1" {
			t.Errorf("settings that may have broken w1 were tried on %q", l.trials())
		}
		l.mustApply(logLines(2))
		if l.live(10 * time.Minute); l.trials() != "w1 w2 cp1 cp2 cp3" {
			t.Errorf("the next revision was tried on %q", l.trials())
		}
		l.boot("w1")
	})
}

// w2 misses a revision, and the next one changes only the control planes. All must agree on the order.
func TestServersAreBehindByDifferentRevisions(t *testing.T) {
	inTrial(t, func(_ *testing.T, l *life) {
		l.powerOff("w2")
		l.mustApply(func(c *cluster.Cluster) {
			c.Spec.Containerd.Extra = map[string]map[string]any{criPlugin: {"enable_cdi": true}}
		})
		l.live(10 * time.Minute)
		l.boot("w2")
		l.mustApply(func(c *cluster.Cluster) { c.Spec.Network.Link.Interface = "bond0" })
	})
}

func TestDryRunAsksTheServers(t *testing.T) {
	inTrial(t, func(t *testing.T, l *life) {
		file := l.file
		file.Spec.Network.Link.Interface = refusedInterface
		spec, err := rollout.SpecOf(0, file)
		if err != nil {
			t.Fatal(err)
		}
		for _, yes := range []bool{false, true} {
			if r, err := l.server("cp2").Apply(t.Context(), yes, spec.Text, nil); err != nil || r.Is != r.Was || r.Refused != "cp1: there is no interface eth99" {
				t.Errorf("with yes=%t: %+v, %v", yes, r, err)
			}
		}
	})
}

func TestOlderAgentsGetOnlyRevisionsThatPassed(t *testing.T) {
	inTrial(t, func(t *testing.T, l *life) {
		l.powerOff("w1")
		l.named("w1").released = true
		l.boot("w1")
		l.live(time.Minute)

		file := l.file
		undefinedRuntime.make(&file)
		spec, _ := rollout.SpecOf(0, file)
		r, err := l.server("cp1").Apply(t.Context(), false, spec.Text, nil)
		if err != nil || !slices.ContainsFunc(r.Next, func(note string) bool { return strings.Contains(note, "the agent on w1 is from an earlier release") }) {
			t.Errorf("the dry run says %q, %v", r.Next, err)
		}
		l.mustApply(undefinedRuntime.make)
		l.live(10 * time.Minute)
		if l.expectRollback("w2", "CRI plugin status"); l.kept("w1").Revision != 0 {
			t.Error("w1 has received the revision")
		}
	})
}

// The servers are as an earlier release has left them: all run settings with which preparation fails.
func TestGoodFileRepairsBrokenServers(t *testing.T) {
	inTrial(t, func(t *testing.T, l *life) {
		restartAll := func(released bool) {
			for _, name := range l.members() {
				l.powerOff(name)
				l.named(name).released = released
				l.boot(name)
			}
			l.pass(3 * time.Minute)
		}
		l.onStart = nil
		restartAll(true)
		l.mustApply(undefinedRuntime.make)
		l.pass(3 * time.Minute)
		restartAll(false)
		if s := l.status("cp1"); !strings.Contains(s.Problem, "CRI plugin status") {
			t.Errorf("cp1 is %s, and reports %q", s.Phase, s.Problem)
		}
		l.mustApply(undefinedRuntime.undo)
		if l.pass(20 * time.Minute); l.differences() != nil || l.complaints() != "" {
			t.Fatal(l.differences(), l.complaints())
		}
	})
}

func TestDryRunNamesWhatATrialCannotContain(t *testing.T) {
	inTrial(t, func(t *testing.T, l *life) {
		w1 := netip.PrefixFrom(l.named("w1").address, 32)
		for want, edit := range map[string]func(*cluster.Network){
			"spec.network.elasticIPs contains " + w1.Addr().String() + ", the node address of w1": func(n *cluster.Network) {
				n.ElasticIPs = append(slices.Clone(n.ElasticIPs), cluster.ElasticIP{Address: w1, On: "control-planes", Via: cluster.ViaLink})
			},
			`the pool "lan" contains ` + w1.Addr().String(): func(n *cluster.Network) {
				n.LoadBalancer.Pools = []cluster.Pool{{Name: "lan", Via: cluster.ViaLink, Addresses: []netip.Prefix{w1}}}
			},
			"only from 203.0.131.0/24": func(n *cluster.Network) {
				n.Firewall.APIServerFrom = []netip.Prefix{netip.MustParsePrefix("203.0.131.0/24")}
			},
		} {
			file := l.file
			edit(&file.Spec.Network)
			spec, _ := rollout.SpecOf(0, file)
			if r, err := l.server("cp1").Apply(t.Context(), false, spec.Text, nil); err != nil || !strings.Contains(fmt.Sprint(r.Refused, r.Next), want) {
				t.Errorf("expected %q, got %q, %q, %v", want, r.Refused, r.Next, err)
			}
		}
	})
}
