package bootstrap

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/member"
)

type fakeAllowlist struct{ s *testServer }

func (f fakeAllowlist) Load() (agent.Allowlist, error) {
	f.s.world.mu.Lock()
	defer f.s.world.mu.Unlock()
	return f.s.allowlist, nil
}

func (f fakeAllowlist) Save(list agent.Allowlist) error {
	f.s.world.mu.Lock()
	defer f.s.world.mu.Unlock()
	f.s.allowlist = list
	return nil
}

func (c fakeCalls) Allowlist(ctx context.Context, p agent.Peer, r agent.AllowlistRequest) (agent.AllowlistReply, error) {
	return reach(ctx, c, p, func(s *Server, from agent.Caller) (agent.AllowlistReply, error) {
		c.self.allowlistCalls.Add(1)
		return s.Allowlist(ctx, from, r)
	})
}

// makePublic gives a server a public node address, and a second address that the directory does not know.
func (s *testServer) makePublic() {
	s.device.Addresses[0].Public, s.device.Addresses[0].Node = true, true
	second := netip.MustParsePrefix(fmt.Sprintf("2604:1380::%d/64", s.address.As4()[3]))
	s.device.Addresses = append(s.device.Addresses, device.Address{Prefix: second, Public: true})
}

func inPublicCluster(t *testing.T, controlPlanes, workers int, test func(t *testing.T, w *world, all []string)) {
	t.Helper()
	inWorld(t, controlPlanes, workers, func(t *testing.T, w *world) {
		w.cluster.Spec.Network.NodeAddress = cluster.AddressPublic
		for _, s := range w.servers {
			s.makePublic()
		}
		all := w.form()
		w.awaitAdmitted(10*time.Second, all, all...)
		test(t, w, all)
	})
}

// awaitAdmitted waits until the firewalls of some servers admit exactly the named members.
func (w *world) awaitAdmitted(limit time.Duration, on []string, members ...string) {
	w.t.Helper()
	w.until(limit, fmt.Sprint("the firewalls to admit ", members), func() error {
		var want []netip.Addr
		for _, name := range members {
			for _, a := range w.named(name).device.Addresses {
				want = append(want, a.Prefix.Addr())
			}
		}
		slices.SortFunc(want, netip.Addr.Compare)
		for _, name := range on {
			f := w.named(name).guarded
			if got := slices.SortedFunc(slices.Values(f.Members), netip.Addr.Compare); !f.On || !f.MembersOnly || !slices.Equal(got, want) {
				return fmt.Errorf("%s admits %v, want %v", name, got, want)
			}
		}
		return nil
	})
}

func (w *world) bootPublicJoiner(name string) {
	w.mu.Lock()
	w.joiner(name, w.named(w.inits[0]).caHash()).makePublic()
	w.mu.Unlock()
	w.boot(name)
}

func TestFirewallsFollowTheMembers(t *testing.T) {
	inPublicCluster(t, 3, 1, func(t *testing.T, w *world, all []string) {
		w.pass(2 * time.Minute)
		before := w.named("w1").allowlistCalls.Load()
		w.pass(10 * time.Minute)
		if calls := w.named("w1").allowlistCalls.Load() - before; calls > 31 {
			t.Errorf("an idle worker made %d calls in 10 minutes", calls)
		}

		w.bootPublicJoiner("w2")
		grown := append(slices.Clone(all), "w2")
		w.awaitAdmitted(5*time.Second, grown, grown...)
		w.formed(time.Minute, grown...)

		w.powerOff("w2")
		w.pass(time.Hour)
		w.awaitAdmitted(time.Second, all, grown...) // being unreachable does not end the membership
		if _, err := w.named("cp2").server().Remove(t.Context(), true, "w2"); err != nil {
			t.Fatal(err)
		}
		w.awaitAdmitted(45*time.Second, all, all...)
	})
}

func TestGossipDoesNotOpenTheFirewall(t *testing.T) {
	inPublicCluster(t, 1, 1, func(t *testing.T, w *world, all []string) {
		w.mu.Lock()
		w.add("w9", 9) // has the secret, but is surplus and waits for approval
		w.named("w9").makePublic()
		w.mu.Unlock()
		w.boot("w9")
		w.pass(5 * time.Minute)
		if !w.named("w9").Enrolled() || w.status("w9").Role != member.NoRole {
			t.Fatalf("w9 is not waiting for approval: %+v", w.status("w9"))
		}
		w.awaitAdmitted(time.Second, all, all...)
	})
}

func TestMembersAreAdmittedAfterAPowerCut(t *testing.T) {
	inPublicCluster(t, 3, 1, func(_ *testing.T, w *world, all []string) {
		for _, name := range all {
			w.powerOff(name)
		}
		w.loseDirectory()
		for _, name := range all { // one at a time, so that no other server can help
			w.named(name).guarded.Members = nil
			w.boot(name)
			w.awaitAdmitted(time.Second, []string{name}, all...)
			w.pass(time.Minute)
			w.awaitAdmitted(time.Second, []string{name}, all...)
			w.powerOff(name)
		}
	})
}

// A control plane that does not know another would block the directory's quorum.
func TestControlPlanesAdmitEachOtherWithoutTheDirectory(t *testing.T) {
	inPublicCluster(t, 3, 0, func(_ *testing.T, w *world, all []string) {
		for _, name := range all {
			w.powerOff(name)
		}
		w.loseDirectory()
		stale := maps.Clone(w.named("cp2").allowlist)
		delete(stale, w.named("cp3").inst)
		w.named("cp2").allowlist = stale
		w.boot("cp2")
		w.awaitAdmitted(time.Second, []string{"cp2"}, "cp1", "cp2")
		w.boot("cp3")
		w.awaitAdmitted(10*time.Second, []string{"cp2"}, all...)
	})
}

// After a restore on a new server, neither the directory nor any control plane's list has a worker that
// joined after the snapshot.
func TestForgottenWorkerIsAdmittedAgain(t *testing.T) {
	inPublicCluster(t, 1, 1, func(_ *testing.T, w *world, all []string) {
		w.powerOff("cp1")
		w.mu.Lock()
		w.rows = slices.DeleteFunc(w.rows, func(m member.Member) bool { return m.Name == "w1" })
		w.named("cp1").allowlist, w.named("cp1").guarded.Members = nil, nil
		w.mu.Unlock()
		w.boot("cp1")
		w.pass(15 * time.Minute) // longer than a member without a row stays listed
		w.awaitAdmitted(time.Second, all, all...)
	})
}
