package host

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/internal/hostos"
)

// systemFacts are the properties of a server that kubeadm, kubelet and kube-proxy check
// and that do not change while it runs.
type systemFacts struct {
	release      string   // of the kernel
	cgroupV1     bool     // else version 2
	controllers  []string // of version 2
	programs     []string // that are missing
	distribution hostos.Distribution
	controlPlane bool // it may become one
	cpus         int
	memory       uint64 // MiB
}

// What kubeadm 1.36 demands (cmd/kubeadm/app/preflight), and by which names it may be
// told to go on.
const (
	systemVerification = "SystemVerification"
	minControlPlaneCPU = 2
	minControlPlaneMiB = 1700
)

// checkSystem finds now what kubeadm or kube-proxy would refuse only after this server
// holds GO. A running node has passed those checks.
func (h *Host) checkSystem() error {
	if h.formed() {
		return nil
	}
	return preflightErrors(h.Cluster.Spec.Kubernetes, h.systemFacts())
}

func (h *Host) systemFacts() systemFacts {
	g := systemFacts{release: h.sysctl("kernel.osrelease"), cpus: runtime.NumCPU(), controlPlane: h.MayLead != nil && h.MayLead()}
	const groups = "/sys/fs/cgroup"
	if data, err := os.ReadFile(h.path(groups + "/cgroup.controllers")); err == nil {
		g.controllers = strings.Fields(string(data))
	} else {
		g.cgroupV1 = h.exists(groups + "/memory")
	}
	g.programs, g.distribution = h.missingPrograms(), hostos.ReadDistribution(h.Root)
	if data, err := os.ReadFile(h.path("/proc/meminfo")); err == nil {
		var kib uint64
		if _, err := fmt.Sscanf(string(data), "MemTotal: %d kB", &kib); err == nil {
			g.memory = kib >> 10
		}
	}
	return g
}

// preflightErrors returns all reasons at once. An unknown fact is none.
func preflightErrors(k cluster.Kubernetes, g systemFacts) error {
	var errs []error
	preflight(k, g, func(_ string, err error) { errs = append(errs, err) })
	return errors.Join(errs...)
}

// preflight tells each reason with the name of its check.
func preflight(k cluster.Kubernetes, g systemFacts, failed func(check string, err error)) {
	ignored := func(check string) bool { return isIgnored(k, check) }
	refuse := func(check, format string, args ...any) { failed(check, fmt.Errorf(format, args...)) }
	if allowed, said := k.Kubelet["failCgroupV1"].(bool); g.cgroupV1 && !older(k.Version, 1, 35) && (!said || allowed || !ignored(systemVerification)) {
		refuse("cgroup", "the kernel is using cgroup v1, which Kubernetes 1.35 and later rejects: boot with systemd.unified_cgroup_hierarchy=1, or set both spec.kubernetes.kubelet.failCgroupV1: false and spec.kubernetes.ignorePreflightErrors: [SystemVerification]")
	}
	if g.controllers != nil && !ignored(systemVerification) {
		for _, need := range []string{"cpu", "cpuset", "memory", "pids"} {
			if !slices.Contains(g.controllers, need) {
				refuse("cgroup-controllers", "cgroup controller %s is missing, but kubeadm requires it: remove cgroup_disable=%s from the kernel command line, or use a kernel that supports it", need, need)
			}
		}
	}
	if k.KubeProxyMode() == "nftables" && older(g.release, 5, 13) {
		refuse("kernel", "the kernel is %s, but kube-proxy requires 5.13 or later in nftables mode: upgrade the kernel, or set spec.kubernetes.kubeProxy.mode: iptables", g.release)
	}
	for _, name := range g.programs {
		refuse("programs", "%s not found, but kubeadm requires it: %s", name, installAdvice(g.distribution, g.distribution.ProgramPackage(name), "install it"))
	}
	if g.controlPlane && g.cpus < minControlPlaneCPU && !ignored("NumCPU") {
		refuse("processors", "this server has %d CPU, but a control plane requires %d: use a larger server, or exclude this one from spec.servers.eligible", g.cpus, minControlPlaneCPU)
	}
	if g.controlPlane && g.memory > 0 && g.memory < minControlPlaneMiB && !ignored("Mem") {
		refuse("memory", "this server has %d MiB of memory, but a control plane requires %d: use a larger server, or exclude this one from spec.servers.eligible", g.memory, minControlPlaneMiB)
	}
}

// isIgnored reports whether kubeadm is told to ignore a preflight check.
func isIgnored(k cluster.Kubernetes, check string) bool {
	return slices.ContainsFunc(k.IgnorePreflightErrors, func(s string) bool { return strings.EqualFold(s, check) || strings.EqualFold(s, "all") })
}

// older says that a version begins with lower numbers; one that does not begin with
// numbers is not.
func older(version string, major, minor int) bool {
	var x, y int
	if n, _ := fmt.Sscanf(strings.TrimPrefix(version, "v"), "%d.%d", &x, &y); n != 2 {
		return false
	}
	return x < major || x == major && y < minor
}
