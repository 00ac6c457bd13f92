package bootstrap

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

var linkPool = cluster.Pool{Name: "lan", Addresses: []netip.Prefix{netip.MustParsePrefix("203.0.113.200/29")}, Via: cluster.ViaLink}

// moveToLink puts the endpoint and one pool on the link.
func moveToLink(n *cluster.Network) {
	n.ElasticIPs = []cluster.ElasticIP{{Address: n.ElasticIPs[0].Address, On: n.ElasticIPs[0].On, Via: cluster.ViaLink}}
	n.BGP.ControlPlane, n.LoadBalancer.Pools = cluster.SpeakerNone, append(n.LoadBalancer.Pools, linkPool)
}

// onLink runs a test in a formed cluster without BGP that has one Service.
func onLink(t *testing.T, controlPlanes, workers int, test func(t *testing.T, w *world)) {
	t.Helper()
	balanced(t, controlPlanes, workers, func(t *testing.T, w *world) {
		n := &w.cluster.Spec.Network
		n.BGP.Services, n.LoadBalancer.Pools = cluster.ServicesNone, nil
		moveToLink(n)
		w.form()
		w.expose("203.0.113.201")
		w.pass(10 * time.Second)
		test(t, w)
	})
}

func (w *world) link(name string) fakeLink { return fakeLink{w.named(name)} }

// expectLink compares the addresses in each server's link plan.
func (w *world) expectLink(step string, want map[string]string) {
	w.t.Helper()
	got := map[string]string{}
	for name := range want {
		p, exists, _ := w.link(name).Planned()
		addresses := slices.Clone(p.ElasticIPs)
		for _, s := range p.Services {
			addresses = append(addresses, s.Prefix.Addr())
		}
		if got[name] = fmt.Sprint(addresses); !exists {
			got[name] = "stopped"
		}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		w.t.Errorf("%s (-want +got):\n%s", step, diff)
	}
}

// linkStatus summarises the link status that a server publishes.
func (w *world) linkStatus(name string) string {
	l := w.named(name).server().Status(w.t.Context()).Network.Link
	if l == nil {
		return "none"
	}
	out := l.Problem
	for _, a := range l.Addresses {
		out += fmt.Sprintf("%s %s by %s", a.Address, a.State, a.Holder)
	}
	return out
}

func (w *world) restartAgent(name string) {
	s := w.named(name)
	w.powerOff(name)
	w.boot(name)
	w.link(name).with(func(*linkProcess) { s.setHealthy(s.promoted) })
}

const linkEndpoint, linkService = "[203.0.113.10]", "[203.0.113.201]"

func TestLinkFormation(t *testing.T) {
	onLink(t, 3, 2, func(t *testing.T, w *world) {
		w.expectLink("formed", map[string]string{"cp1": linkEndpoint, "cp2": linkEndpoint, "cp3": linkEndpoint, "w1": linkService, "w2": linkService})
		inits, _ := w.ledger()
		for name, want := range map[string]string{
			"cp1": "203.0.113.10 held by cp1", "cp2": "203.0.113.10 standby by cp1", "cp3": "203.0.113.10 standby by cp1", "w1": "203.0.113.201 held by w1", "w2": "",
		} {
			s := w.named(name)
			if got := w.linkStatus(name); got != want {
				t.Errorf("status of %s: %q, expected %q", name, got, want)
			}
			if early := w.link(name).get().beforeNode; early != (name == inits[0]) {
				t.Errorf("%s started the unit before kubeadm had finished: %t; %s ran kubeadm init", name, early, inits[0])
			}
			if onLo, _ := s.Addresses(); len(onLo) > 0 || w.announced(name) != "no speaker" {
				t.Errorf("%s has %v on lo, and announces %q", name, onLo, w.announced(name))
			}
			if want := []plan.Stray{{To: linkPool.Addresses[0]}}; !slices.Equal(s.strays, want) {
				t.Errorf("%s rejects %v, expected %v", name, s.strays, want)
			}
		}
		before := w.link("w2").get()
		w.pass(time.Minute)
		if after := w.link("w2").get(); after.polls-before.polls > 12 || len(after.plans) != len(before.plans) {
			t.Errorf("an idle minute: %d polls and %d plans", after.polls-before.polls, len(after.plans)-len(before.plans))
		}
	})
}

func TestLinkIsOffByDefault(t *testing.T) {
	inCluster(t, 1, 1, func(t *testing.T, w *world, all []string) {
		w.pass(time.Minute)
		for _, name := range all {
			if l := w.link(name).get(); len(l.plans)+l.polls+l.stops > 0 || w.linkStatus(name) != "none" {
				t.Errorf("%s: %+v, status %q", name, l, w.linkStatus(name))
			}
		}
	})
}

func TestLinkAndBGPShareServices(t *testing.T) {
	balanced(t, 1, 1, func(t *testing.T, w *world) {
		pools := &w.cluster.Spec.Network.LoadBalancer.Pools
		*pools = append(*pools, linkPool, cluster.Pool{Name: "nodes", Via: cluster.ViaNodes})
		w.form()
		w.expose("147.75.40.9", "203.0.113.201", "10.0.0.3")
		w.pass(5 * time.Second)
		w.expect("BGP", map[string]string{"w1": "147.75.40.9"})
		w.expectLink("link", map[string]string{"cp1": "[]", "w1": linkService})
	})
}

func TestAgentRestartKeepsLinkAddresses(t *testing.T) {
	onLink(t, 1, 1, func(t *testing.T, w *world) {
		for _, name := range []string{"w1", "cp1"} {
			before := w.link(name).get()
			w.link(name).with(func(l *linkProcess) { l.yielding, l.withheld = true, name == "cp1" }) // left by a crashed agent
			for _, away := range []bool{true, false} {
				w.named(name).balancers.change(func(b *balancers) { b.away = away })
				w.restartAgent(name)
				w.pass(time.Minute)
			}
			after := w.link(name).get()
			for _, p := range after.plans[len(before.plans):] {
				if !slices.Equal(p.Services, before.plan.Services) || !slices.Equal(p.ElasticIPs, before.plan.ElasticIPs) {
					t.Errorf("%s: plan %+v, expected %+v", name, p, before.plan)
				}
			}
			if after.yielding || after.withheld || after.stops > 0 {
				t.Errorf("%s: yielding %t, withheld %t, stopped %d times", name, after.yielding, after.withheld, after.stops)
			}
		}
	})
}

func TestLinkFailuresAreReported(t *testing.T) {
	onLink(t, 1, 1, func(t *testing.T, w *world) {
		says := func(after time.Duration, want string) {
			t.Helper()
			w.pass(after)
			began := time.Now()
			if got := w.linkStatus("w1"); !strings.HasPrefix(got, want) || time.Since(began) > 0 {
				t.Errorf("status %q after %s, expected %q at once", got, time.Since(began), want)
			}
		}
		w.link("w1").with(func(l *linkProcess) { l.hangs = true })
		says(11*time.Second, "no response")
		w.link("w1").with(func(l *linkProcess) { l.hangs, l.startFails = false, 10 })
		w.expose("203.0.113.202")
		says(10*time.Second, "the unit failed to start")
		says(time.Minute, "203.0.113.202 held by w1")
	})
}

func TestDivergedEtcdWithholdsLinkEndpoint(t *testing.T) {
	onLink(t, 3, 0, func(t *testing.T, w *world) {
		cp1, unit := w.named("cp1"), w.link("cp1")
		withheld := func(step string, after time.Duration, want bool) {
			t.Helper()
			if w.pass(after); unit.get().withheld != want {
				t.Errorf("%s: withheld is %t", step, !want)
			}
		}
		unit.with(func(*linkProcess) { cp1.setHealthy(false) })
		withheld("the API server is down", 6*time.Second, false)
		unit.with(func(*linkProcess) { cp1.upkept.differs = "it belongs to another etcd cluster"; cp1.setHealthy(true) })
		withheld("the API server is back, with other data", 100*time.Millisecond, true)
		withheld("the agent has discarded the data", 10*time.Second, false)
	})
}

func TestLinkStopsWithMembership(t *testing.T) {
	for _, name := range []string{"cp3", "w1"} {
		t.Run(name+" leaves", func(t *testing.T) {
			onLink(t, 3, 2, func(t *testing.T, w *world) {
				if _, err := w.named(name).server().Leaving(t.Context(), true, OrderLeave); err != nil {
					t.Fatal(err)
				}
				w.awaitLeft(name)
				if got := w.departedNow(); got[0] != "link of "+name {
					t.Errorf("steps %q, expected the addresses to move first", got)
				}
				w.expectLink("afterwards", map[string]string{name: "stopped", "cp1": linkEndpoint, "w2": linkService})
			})
		})
	}
	for _, agentDown := range []bool{false, true} {
		t.Run(fmt.Sprintf("removed, agent down: %t", agentDown), func(t *testing.T) {
			onLink(t, 1, 1, func(t *testing.T, w *world) {
				if _, err := (fakeDirectory{w.named("cp1")}).Remove(t.Context(), "w1", true); err != nil {
					t.Fatal(err)
				}
				if agentDown {
					w.restartAgent("w1")
				} else {
					w.deleteNode("w1")
				}
				w.pass(time.Minute)
				w.expose("203.0.113.202")
				w.pass(time.Minute)
				if w.expectLink("afterwards", map[string]string{"w1": "stopped"}); w.linkStatus("w1") != "none" {
					t.Errorf("status %q", w.linkStatus("w1"))
				}
			})
		})
	}
	t.Run("cloned disk", func(t *testing.T) {
		onLink(t, 1, 1, func(_ *testing.T, w *world) {
			w.powerOff("w1")
			w.named("w1").buried = "this disk belongs to another server"
			w.boot("w1")
			w.pass(time.Minute)
			w.expectLink("afterwards", map[string]string{"w1": "stopped"})
		})
	})
}

// applyLink moves the endpoint to the link and adds a pool there.
func (w *keptCluster) applyLink() {
	moveToLink(&w.file.Spec.Network)
	w.save(w.file.Spec.Upkeep)
	w.pass(2 * time.Minute)
}

func TestApplyMovesAddressesBetweenBGPAndLink(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		routed, cp2 := w.file.Spec.Network, w.named("cp2")
		expect := func(step, want string) {
			t.Helper()
			w.link("cp2").with(func(*linkProcess) { cp2.setHealthy(true) }) // the first probe of the restarted agent
			w.pass(10 * time.Second)
			onLo, _ := cp2.Addresses()
			if got := fmt.Sprintf("lo %v, speaker %q, link %q, %d rules", onLo, w.announced("cp2"), w.linkStatus("cp2"), len(cp2.strays)); got != want {
				t.Errorf("%s: %s, expected %s", step, got, want)
			}
		}
		w.applyLink()
		expect("on the link", `lo [], speaker "no speaker", link "203.0.113.10 standby by cp1", 1 rules`)
		w.file.Spec.Network = routed
		w.save(w.file.Spec.Upkeep)
		w.pass(2 * time.Minute)
		expect("back to BGP", `lo [203.0.113.10/32], speaker "", link "none", 0 rules`)
		w.expectLink("back to BGP", map[string]string{"cp2": "stopped", "w1": "stopped"})
	})
}

func TestApplyRefusesLinkWithOlderAgent(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		w.named("w2").agent().session.Board.Update(func(s *member.Status) { s.Network.Supports = nil })
		moveToLink(&w.file.Spec.Network)
		spec, err := rollout.SpecOf(0, w.file)
		if err != nil {
			t.Fatal(err)
		}
		if r, err := w.server("cp1").Apply(t.Context(), true, spec.Text, nil); err != nil || r.Is != r.Was || !strings.HasPrefix(r.Refused, "the agent on w2 does not support `via: link`") {
			t.Errorf("%+v, %v", r, err)
		}
	})
}

func TestUpkeepHandsOverLinkAddresses(t *testing.T) {
	t.Run("upgrade", func(t *testing.T) {
		inUpkeep(t, func(_ *testing.T, w *keptCluster) {
			w.applyLink()
			w.order("v1.37.1")
			w.does("yield cp1, upgrade cp1, yield cp2, upgrade cp2, yield cp3, upgrade cp3, yield w1, upgrade w1, yield w2, upgrade w2")
			w.does("resume cp1, resume cp2, resume cp3, resume w1, resume w2")
		})
	})
	t.Run("reboot", func(t *testing.T) {
		inUpkeep(t, func(_ *testing.T, w *keptCluster) {
			w.applyLink()
			w.on("w1", func(u *upkept) { u.needsReboot = true })
			w.save(cluster.Upkeep{Reboots: cluster.RebootsRequired, Window: []cluster.Window{{From: "00:05", To: "01:00"}}})
			w.does("yield w1, reboot w1")
			w.link("w1").with(func(l *linkProcess) { l.yielding = false }) // the unit restarts
			w.does("yield w1, reboot w1, yield w1")
			w.powerOff("w1")
			w.link("w1").with(func(l *linkProcess) { *l = linkProcess{} })
			w.boot("w1")
			w.does("yield w1, reboot w1, yield w1, yield w1, resume w1")
		})
	})
	t.Run("the unit does not respond", func(t *testing.T) {
		inUpkeep(t, func(_ *testing.T, w *keptCluster) {
			w.applyLink()
			w.link("cp1").with(func(l *linkProcess) { l.hangs = true })
			w.order("v1.37.1")
			w.does(allUpgraded)
		})
	})
}

// kubeadm uses the endpoint while it rebuilds a control plane, and no other server can hold it then.
func TestRestoringServerStartsLinkFirst(t *testing.T) {
	inWorld(t, 3, 0, func(t *testing.T, w *world) {
		moveToLink(&w.cluster.Spec.Network)
		w.book.configMaps, w.watchEvery = map[string]versioned{}, time.Hour
		w.runs("v1.37.0", "")
		all := w.form()
		w.pass(time.Minute) // until every server has stored the list of members
		w.fill()
		name := all[slices.IndexFunc(all, func(n string) bool { return !w.link(n).get().beforeNode })]
		w.survive(disaster{on: name, from: w.saveArchive("cp1", func() {}), newServer: true}, all)
		if err := w.hasDone("rebuild " + name); err != nil || !w.link(name).get().beforeNode {
			t.Errorf("%s did not start the unit before the rebuild had finished: %v", name, err)
		}
	})
}
