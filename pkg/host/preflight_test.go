package host

import (
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
)

// TestRefusals: each row is what a cluster file says, on ground that is good but for one thing.
func TestRefusals(t *testing.T) {
	good := func() systemFacts {
		return systemFacts{release: "6.12.0", controllers: []string{"cpuset", "cpu", "io", "memory", "pids"}, cpus: 2, memory: 1700, controlPlane: true}
	}
	v1 := func(g *systemFacts) { g.cgroupV1, g.controllers = true, nil }
	old := func(g *systemFacts) { g.release = "5.12.19-generic" }
	for _, c := range []struct {
		name  string
		k     cluster.Kubernetes
		spoil func(*systemFacts)
		want  string // "" is none
	}{
		{"all is well", cluster.Kubernetes{}, func(*systemFacts) {}, ""},
		{"nothing is known", cluster.Kubernetes{}, func(g *systemFacts) { *g = systemFacts{} }, ""},
		{"cgroup v1", cluster.Kubernetes{}, v1, "cgroup v1"},
		{"cgroup v1, kubelet told, kubeadm not", cluster.Kubernetes{Kubelet: map[string]any{"failCgroupV1": false}}, v1, "cgroup v1"},
		{"cgroup v1, kubeadm told, kubelet not", cluster.Kubernetes{IgnorePreflightErrors: []string{"SystemVerification"}}, v1, "cgroup v1"},
		{"cgroup v1, both told", cluster.Kubernetes{Kubelet: map[string]any{"failCgroupV1": false}, IgnorePreflightErrors: []string{"systemverification"}}, v1, ""},
		{"cgroup v1 with 1.34", cluster.Kubernetes{Version: "v1.34.10"}, v1, ""},
		{"no memory controller", cluster.Kubernetes{}, func(g *systemFacts) { g.controllers = []string{"cpuset", "cpu", "io", "pids"} }, "cgroup_disable=memory"},
		{"no memory controller, and kubeadm goes on", cluster.Kubernetes{IgnorePreflightErrors: []string{"all"}}, func(g *systemFacts) { g.controllers = []string{"cpu"} }, ""},
		{"kernel 5.12", cluster.Kubernetes{}, old, "the kernel is 5.12.19-generic"},
		{"kernel 5.13", cluster.Kubernetes{}, func(g *systemFacts) { g.release = "5.13" }, ""},
		{"kernel 5.12 with iptables", cluster.Kubernetes{KubeProxy: map[string]any{"mode": "iptables"}}, old, ""},
		{"kernel 5.12 without kube-proxy", cluster.Kubernetes{SkipPhases: []string{"addon/kube-proxy"}}, old, ""},
		{"no losetup", cluster.Kubernetes{}, func(g *systemFacts) { g.programs = []string{"losetup"} }, "losetup not found"},
		{"one processor", cluster.Kubernetes{}, func(g *systemFacts) { g.cpus = 1 }, "1 CPU"},
		{"one processor, and kubeadm goes on", cluster.Kubernetes{IgnorePreflightErrors: []string{"NumCPU"}}, func(g *systemFacts) { g.cpus = 1 }, ""},
		{"a small worker", cluster.Kubernetes{}, func(g *systemFacts) { g.cpus, g.memory, g.controlPlane = 1, 900, false }, ""},
		{"little memory", cluster.Kubernetes{}, func(g *systemFacts) { g.memory = 1699 }, "1699 MiB"},
	} {
		g := good()
		c.spoil(&g)
		if c.k.Version == "" {
			c.k.Version = "v1.36.3"
		}
		err := preflightErrors(c.k, g)
		if (err != nil) != (c.want != "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, expected %q", c.name, err, c.want)
		}
	}
}
