package host

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/internal/hostos"
)

const (
	modulesFile = "/etc/modules-load.d/90-muster.conf"
	unitModules = "systemd-modules-load.service"
)

// module is a kernel module that the agent loads.
type module struct {
	name, option string // option is the kernel's build option
	why          string
	required     bool // otherwise a missing module is a warning
}

// modulesFor lists the modules that a cluster uses. It names only modules that can be detected
// when they are built into the kernel: those with parameters appear in /sys/module. The other
// netfilter modules are in the same packages, and the kernel loads them on demand.
func modulesFor(spec cluster.Spec, container bool) []module {
	flannel, calico := spec.Network.PodNetwork == cluster.PodNetworkFlannel, spec.Network.PodNetwork == cluster.PodNetworkCalico
	all := []module{
		{"overlay", "CONFIG_OVERLAY_FS", "needed by containerd to store images", true},
		{"br_netfilter", "CONFIG_BRIDGE_NETFILTER", "needed for Services to reach pods on a bridge, such as flannel's", flannel},
	}
	if container { // its host loads the others on first use, and /sys/module may be hidden
		return all
	}
	require := func(name, option, why string) { all = append(all, module{name, option, why, true}) }
	mode := spec.Kubernetes.KubeProxyMode()
	if flannel && spec.Network.PodEncryption == cluster.PodEncryptionWireGuard {
		// It has no parameters, but its version puts it into /sys/module even when it is built in.
		require("wireguard", "CONFIG_WIREGUARD", "needed for network.podEncryption")
	} else if flannel || calico {
		require("vxlan", "CONFIG_VXLAN", "needed for the pod network's tunnels")
	}
	if mode == "iptables" {
		require("xt_recent", "CONFIG_NETFILTER_XT_MATCH_RECENT", "needed by kube-proxy in iptables mode")
	}
	if mode == "ipvs" {
		require("ip_vs", "CONFIG_IP_VS", "needed by kube-proxy in ipvs mode")
	}
	if mode == "ipvs" || calico && mode == "iptables" {
		require("ip_set", "CONFIG_IP_SET", "needed by kube-proxy in ipvs mode and by Calico in iptables mode")
	}
	return all
}

func (h *Host) modules() []module { return modulesFor(h.Cluster.Spec, hostos.InContainer(h.Root)) }

func (h *Host) missingModules() []module {
	return slices.DeleteFunc(h.modules(), func(m module) bool {
		if m.name == "overlay" {
			return slices.Contains(strings.Fields(hostos.Read(h.Root, "/proc/filesystems")), "overlay")
		}
		return h.exists("/sys/module/"+m.name) || m.name == "br_netfilter" && h.exists("/proc/sys/net/bridge/bridge-nf-call-iptables")
	})
}

// modulesPackage returns the package that may provide missing modules, or "".
func (h *Host) modulesPackage() string {
	if hostos.InContainer(h.Root) {
		return ""
	}
	return hostos.ReadDistribution(h.Root).ModulesPackage(h.sysctl("kernel.osrelease"))
}

// loadModules loads the modules, and installs their package if that is necessary and allowed.
func (h *Host) loadModules(ctx context.Context, progress func(string)) error {
	conf := "# Written by muster.\n"
	for _, m := range h.modules() {
		conf += m.name + "\n"
	}
	if _, err := h.put(modulesFile, []byte(conf)); err != nil {
		return err
	}
	load := func() (required []module) {
		if len(h.missingModules()) > 0 {
			if err := h.Units.Restart(ctx, unitModules); err != nil {
				h.Log.Warn("systemd did not load all kernel modules", "unit", unitModules, "error", err)
			}
		}
		return slices.DeleteFunc(h.missingModules(), func(m module) bool { return !m.required })
	}
	required := load()
	// An existing node must start its kubelet, and possibly etcd, even without a pod network. It
	// does not wait for the package manager either, which can take many minutes.
	blocked := func() bool { return len(required) > 0 && (!h.formed() || required[0].name == "overlay") }
	var err error
	if name := h.modulesPackage(); blocked() && name != "" && h.mayInstall() {
		if err = h.installPackages(ctx, progress, name); err == nil {
			required = load()
		} else {
			err = fmt.Errorf("%w; if the repositories no longer have this kernel's packages, upgrade the kernel and reboot", err)
		}
	}
	if err == nil {
		err = h.modulesError(required)
	}
	if blocked() {
		return err
	}
	if missing := h.missingModules(); len(missing) > 0 {
		h.Log.Warn("some kernel modules are missing", "error", cmp.Or(err, h.modulesError(missing)))
	}
	return nil
}

// modulesError names missing modules and how to get them. It returns nil if there are none.
func (h *Host) modulesError(missing []module) error {
	if len(missing) == 0 {
		return nil
	}
	var names, described, options []string
	for _, m := range missing {
		names, described, options = append(names, m.name), append(described, m.name+" ("+m.why+")"), append(options, m.option)
	}
	modprobe := "run modprobe -a " + strings.Join(names, " ")
	remedy := modprobe + "; if that fails, " + installAdvice(hostos.ReadDistribution(h.Root), h.modulesPackage(), "use a kernel with "+strings.Join(options, " and "))
	if hostos.InContainer(h.Root) {
		remedy = modprobe + " on the host of this container"
	}
	return fmt.Errorf("kernel modules are not loaded: %s: %s", strings.Join(described, ", "), remedy)
}
