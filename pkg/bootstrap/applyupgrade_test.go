package bootstrap

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/apply"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/change"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/plan"
)

// DeprecatedAPIs: a program asks the API server of cp1 for two.
func (s *testServer) DeprecatedAPIs(_ context.Context, server netip.Addr) ([]plan.DeprecatedAPI, error) {
	if server != s.world.named("cp1").address {
		return nil, nil
	}
	return []plan.DeprecatedAPI{
		{Group: "policy", Version: "v1beta1", Resource: "podsecuritypolicies", Removed: "1.37"},
		{Group: "x.k8s.io", Version: "v1", Resource: "xs", Removed: "1.40"}, {Version: "v1", Resource: "endpoints"},
	}, nil
}

func pinsOf(versions ...string) (pins []cluster.Pin) {
	for _, v := range versions {
		for _, name := range cluster.KubernetesPrograms {
			pins = append(pins, cluster.Pin{Name: name, Version: v, URLs: []string{"https://dl.k8s.io/" + v + "/" + name}, AMD64: cluster.Digest{SHA256: strings.Repeat("a", 64), Size: 1}})
		}
	}
	return pins
}

// TestProgramsFor: which version a revision orders, and which pins go with it.
func TestProgramsFor(t *testing.T) {
	const a, b, c = "v1.36.3", "v1.36.8", "v1.37.1"
	for _, row := range []struct {
		name          string
		was, is       string   // the versions in the cluster files
		wasPins, pins []string // of which versions each has the programs
		running       string
		want          []string
		orders        bool
	}{
		{"the same, and nobody ever upgraded", a, a, nil, []string{a}, a, nil, false},
		{"another one", a, b, nil, []string{b}, a, []string{b, a}, true},
		{"another one without a lock file", a, b, nil, nil, a, nil, true},
		{"a note of an earlier release, applied again", b, b, nil, []string{b}, a, []string{b, a}, true},
		{"the same without a lock file", b, b, nil, nil, a, nil, false},
		{"the same while it is under way", b, b, []string{b, a}, []string{b}, a, []string{b, a}, true},
		{"something else, without a lock file", b, b, []string{b, a}, nil, a, []string{b, a}, true},
		{"the same when it runs", b, b, []string{b, a}, []string{b}, b, []string{b, a}, false},
		{"the next", b, c, []string{b, a}, []string{c}, b, []string{c, b}, true},
		{"taken back", b, a, []string{b, a}, []string{a}, a, []string{a}, false},
		{"upgraded by hand, and the file is older", a, a, nil, []string{a}, b, nil, false},
		{"upgraded by hand, and then the file", a, b, nil, []string{b}, b, nil, false},
		{"a patch back", b, a, []string{b}, []string{a}, b, []string{a, b}, true},
		{"it is not known what runs", a, b, nil, []string{b}, "", nil, false},
	} {
		var was, is cluster.Cluster
		was.Spec.Kubernetes.Version, was.Programs = row.was, pinsOf(row.wasPins...)
		is.Spec.Kubernetes.Version, is.Programs = row.is, pinsOf(row.pins...)
		is.Programs = apply.ProgramsFor(was, is, row.running, pinsOf(a))
		if diff := cmp.Diff(pinsOf(row.want...), is.Programs); diff != "" {
			t.Errorf("%s (-want +got)\n%s", row.name, diff)
		}
		if got := apply.Orders(was, is, row.running); got != row.orders {
			t.Errorf("%s: orders %v", row.name, got)
		}
	}
}

// ordering applies a version to a cluster of one, with its pins or without.
func (w *world) ordering(yes bool, version string, pins []cluster.Pin) (Revision, error) {
	w.t.Helper()
	c, err := rollout.ParseSpec("changed", strings.Replace(growing, "v1.37.0", version, 1))
	if err != nil {
		w.t.Fatal(err)
	}
	c.Programs = pins
	s, err := rollout.SpecOf(0, c)
	if err != nil {
		w.t.Fatal(err)
	}
	return w.named("cp1").server().Apply(w.t.Context(), yes, s.Text, nil)
}

// runs says what the cluster runs, as kubeadm wrote it down.
func (w *world) runs(version, more string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.book.configMaps[session.KubeadmConfigMap] = versioned{map[string]string{session.KubeadmConfigKey: "kubernetesVersion: " + version + "\n" + more}, 1}
}

// TestOrderAnUpgrade: what an apply of another version says, refuses, and writes.
func TestOrderAnUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newGrowing(t)
		defer w.shutdown()
		w.runs("v1.36.8", "")
		if r, err := w.ordering(true, "v1.37.0", nil); err != nil || r.Is != 0 || len(r.Next) != 1 || r.Next[0] != "The cluster runs Kubernetes v1.36.8. Version v1.37.0 in the cluster file is informational: nothing will be upgraded." {
			t.Errorf("a note: %+v, %v", r, err)
		}
		for name, row := range map[string]struct {
			running, more, to string
			pins              []cluster.Pin
			want              string
		}{
			"no lock file": {"v1.36.8", "", "v1.37.1", nil, "cannot upgrade to Kubernetes v1.37.1 without the digests of its binaries: run `userdata lock`"},
			"a minor back": {"v1.37.0", "", "v1.36.8", pinsOf("v1.36.8"), "the cluster runs Kubernetes v1.37.0 and cannot be downgraded"},
			"a minor over": {"v1.35.8", "", "v1.37.1", pinsOf("v1.37.1"), "the cluster runs Kubernetes v1.35.8, and upgrading to v1.37.1 would skip a minor version"},
			"a lost argument": {"v1.36.8", "etcd: {local: {extraArgs: [{name: experimental-memory-mlock, value: 'true'}]}}", "v1.37.1", pinsOf("v1.37.1"),
				"etcd 3.7 does not accept --experimental-memory-mlock"},
		} {
			w.runs(row.running, row.more)
			if r, err := w.ordering(true, row.to, row.pins); err != nil || r.Is != 0 || r.Upgrade != nil || !strings.HasPrefix(r.Refused, row.want) {
				t.Errorf("%s: %+v, %v", name, r, err)
			}
		}
		w.runs("v1.36.8", "")
		r, err := w.ordering(true, "v1.37.1", pinsOf("v1.37.1"))
		if err != nil || r.Is != 1 || r.Effect != change.Apply {
			t.Fatalf("ordered: %+v, %v", r, err)
		}
		if diff := cmp.Diff(&UpgradeOrder{From: "v1.36.8", To: "v1.37.1", Servers: []string{"cp1"}}, r.Upgrade); diff != "" {
			t.Errorf("(-want +got)\n%s", diff)
		}
		want := []string{
			"This upgrades Kubernetes from v1.36.8 to v1.37.1, one server at a time: cp1. The upgrade starts after every server has downloaded the new version and an etcd snapshot has been saved.",
			"kubeadm will overwrite the control plane manifests, each kubelet's config.yaml, CoreDNS and kube-proxy. Settings in kubeadm's ConfigMaps and in /etc/kubernetes/patches are preserved.",
			"WARNING: these changes on cp1 will be lost unless you add them as patches: etcd.yaml --log-level.",
			"WARNING: clients still use APIs that are removed in v1.37.1: policy/v1beta1 podsecuritypolicies. Migrate them first; the audit log identifies the clients.",
			"Clients still use APIs that will be removed in a later version: x.k8s.io/v1 xs (removed in v1.40).",
		}
		if diff := cmp.Diff(want, r.Next); diff != "" {
			t.Errorf("(-want +got)\n%s", diff)
		}
		w.pass(time.Minute)
		order, ordered := plan.UpgradeOf(w.named("cp1").agent().Cluster)
		if !ordered || order.Version != "v1.37.1" || !slices.EqualFunc(order.Pins, pinsOf("v1.37.1"), func(a, b cluster.Pin) bool { return a.Name == b.Name }) {
			t.Errorf("the server runs by %+v, %v", order, ordered)
		}
		if r, err := w.ordering(true, "v1.37.1", pinsOf("v1.37.1")); err != nil || r.Is != 1 || r.Upgrade != nil || len(r.Changes) > 0 {
			t.Errorf("the same again: %+v, %v", r, err)
		}
	})
}
