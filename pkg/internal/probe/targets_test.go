package probe

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

func prefixes(text string) []netip.Prefix { return []netip.Prefix{netip.MustParsePrefix(text)} }

func addresses(text string) (all []netip.Addr) {
	for word := range strings.FieldsSeq(text) {
		all = append(all, netip.MustParseAddr(word))
	}
	return all
}

func TestServices(t *testing.T) {
	v4 := prefixes("10.96.0.0/12")
	for _, c := range []struct {
		k    cluster.Kubernetes
		want string
	}{
		{cluster.Kubernetes{ServiceSubnets: v4}, "10.96.0.1:443 10.96.0.10:53 kubernetes.default.svc.example."},
		{cluster.Kubernetes{ServiceSubnets: prefixes("fd02::/112")}, "[fd02::1]:443 [fd02::a]:53 kubernetes.default.svc.example."},
		{cluster.Kubernetes{ServiceSubnets: v4, SkipPhases: []string{"addon/coredns"}}, "10.96.0.1:443"},
		{cluster.Kubernetes{ServiceSubnets: v4, SkipPhases: []string{"addon/kube-proxy"}}, "10.96.0.10:53 kubernetes.default.svc.example."},
		{cluster.Kubernetes{ServiceSubnets: v4, Kubelet: map[string]any{"clusterDNS": []any{"169.254.20.10"}}}, "10.96.0.1:443"},
		{cluster.Kubernetes{ServiceSubnets: v4, Kubelet: map[string]any{"clusterDNS": []any{"10.96.0.10"}}}, "10.96.0.1:443 10.96.0.10:53 kubernetes.default.svc.example."},
	} {
		c.k.DNSDomain = "example"
		got := ""
		for _, s := range Services(c.k) {
			got += fmt.Sprint(s.Address, " ", s.Name)
		}
		if strings.TrimSpace(got) != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestCheckPod(t *testing.T) {
	for _, c := range []struct {
		network, own, peer string
		mtu                int
		ok                 bool
	}{
		{"flannel", "10.244.0.2", "10.244.1.2", 1450, true},
		{"flannel", "10.244.0.2", "10.244.1.2", 0, false},
		{"flannel", "10.244.0.2", "10.245.1.2", 1450, false},
		{"flannel", "10.244.0.2", "10.244.1.2 10.244.1.3", 1450, false},
		{"flannel", "10.244.0.2", "::ffff:10.244.1.2", 1450, false},
		{"", "10.0.1.2", "10.3.7.2", 1450, true},
		{"", "10.0.1.2", "10.96.0.1", 1450, false},
		{"", "10.0.1.2", "192.0.2.1", 1450, false},
		{"", "10.0.1.2", "127.0.0.1", 1450, false},
		{"", "192.168.1.2", "192.0.2.1", 1450, false},
		{"", "100.64.1.2", "100.64.9.2", 1450, true},
		{"", "fd05:0:0:1::2", "fd05:0:0:2::2", 1450, true},
		{"", "fd05:0:0:1::2", "2001:db8::1", 1450, false},
	} {
		var spec cluster.Spec
		spec.Network.PodNetwork, spec.Kubernetes.PodSubnets, spec.Kubernetes.ServiceSubnets = c.network, prefixes("10.244.0.0/16"), prefixes("10.96.0.0/12")
		if err := CheckPod(spec, addresses(c.own), addresses(c.peer), c.mtu); (err == nil) != c.ok {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestSelectionsCoverTheRing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		ring := make([]int, rapid.IntRange(1, 1000).Draw(t, "peers"))
		for i := range ring {
			ring[i] = i
		}
		seen, start := map[int]bool{}, rapid.Int64Range(0, 1<<40).Draw(t, "turn")
		for turn := range int64(len(ring)/2 + 1) {
			peers := Rotation(ring, start+turn)
			if slices.Sort(peers); peers[0] != 0 || len(slices.Compact(peers)) != min(3, len(ring)) {
				t.Fatalf("got %v", peers)
			}
			for _, p := range peers {
				seen[p] = true
			}
		}
		if spread := slices.Compact(Spread(ring, 6)); len(seen) != len(ring) || len(spread) != min(6, len(ring)) || spread[len(spread)-1] < len(ring)*5/6-1 {
			t.Fatalf("the rotation reached %d peers, and the spread is %v", len(seen), spread)
		}
	})
}

func TestPodState(t *testing.T) {
	type step struct {
		second            int
		expected, running bool
		want              member.ProbesState
	}
	const starting, running, noPod = member.ProbesStarting, member.ProbesRunning, member.ProbesNoPod
	for name, c := range map[string]struct {
		pressure float64
		steps    []step
	}{
		"never starts":   {0, []step{{0, false, false, starting}, {500, true, false, starting}, {589, true, false, starting}, {590, true, false, noPod}, {591, true, true, running}}},
		"is lost":        {0, []step{{0, true, true, running}, {5, true, false, starting}, {14, true, false, starting}, {15, true, false, noPod}, {16, false, false, starting}}},
		"under pressure": {100, []step{{0, true, true, running}, {5, true, false, starting}, {64, true, false, starting}, {65, true, false, noPod}}},
		"after upkeep":   {0, []step{{0, true, true, running}, {5, false, true, starting}, {10, true, false, starting}, {60, true, false, starting}}},
	} {
		var s PodState
		for _, step := range c.steps {
			if s.Observe(epoch.Add(time.Duration(step.second)*time.Second), step.expected, step.running, c.pressure); s.State != step.want {
				t.Errorf("%s: got %s at %+v", name, s.State, step)
			}
		}
	}
}
