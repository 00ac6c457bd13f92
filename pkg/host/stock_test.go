package host

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if (err != nil) != (want != "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("got error %v, want %q", err, want)
	}
}

func TestDisableSwap(t *testing.T) {
	const header = "Filename Type\n"
	for name, c := range map[string]struct {
		change  func(*Host, *machine)
		fails   error
		called  bool
		wantErr string
	}{
		"active":  {change: func(*Host, *machine) {}, called: true},
		"no swap": {change: func(_ *Host, m *machine) { m.lay("/proc/swaps", header) }},
		"only in fstab": {called: true, change: func(_ *Host, m *machine) {
			m.lay("/proc/swaps", header)
			m.lay("/etc/fstab", "/swap.img none swap sw 0 0\n")
		}},
		"allowed":       {change: func(h *Host, _ *machine) { h.Cluster.Spec.Kubernetes.Kubelet = map[string]any{"failSwapOn": false} }},
		"existing node": {change: func(h *Host, _ *machine) { h.Formed = func() bool { return true } }, wantErr: "run swapoff -a and remove"},
		"container":     {change: func(_ *Host, m *machine) { m.lay("/run/systemd/container", "") }, wantErr: "on the host of this container"},
		"failure":       {change: func(*Host, *machine) {}, fails: errors.New("out of memory"), called: true, wantErr: "out of memory; run swapoff -a"},
	} {
		t.Run(name, func(t *testing.T) {
			h, m := setUp(t)
			m.lay("/proc/swaps", header+"/swap.img file\n")
			called := false
			h.DisableSwap = func(context.Context) error {
				called = true
				m.lay("/proc/swaps", header)
				return c.fails
			}
			c.change(h, m)
			wantError(t, h.Prepare(t.Context(), func(member.Preparation) {}), c.wantErr)
			if called != c.called {
				t.Errorf("swap was disabled: %t, want %t", called, c.called)
			}
		})
	}
}

func TestMissingPackagesOnEL10(t *testing.T) {
	const modules = "kernel-modules-extra-6.12.0-55.el10_0.x86_64"
	noLosetup := func(h *Host, m *machine) {
		h.Cluster.Spec.Network.PodNetwork = ""
		_ = os.Remove(m.path("/usr/sbin/losetup"))
	}
	for name, c := range map[string]struct {
		allowed            bool
		change             func(*Host, *machine)
		fails              error
		installed, wantErr string
	}{
		"modules are installed": {allowed: true, installed: modules},
		"modules are named":     {wantErr: "run dnf install -y " + modules},
		"installation fails":    {allowed: true, fails: errors.New("no match"), installed: modules, wantErr: "upgrade the kernel and reboot"},
		"existing node starts":  {allowed: true, change: func(h *Host, _ *machine) { h.Formed = func() bool { return true } }},
		"Calico has no bridge":  {allowed: true, change: func(h *Host, _ *machine) { h.Cluster.Spec.Network.PodNetwork = cluster.PodNetworkCalico }},
		"container":             {allowed: true, change: func(_ *Host, m *machine) { m.lay("/run/systemd/container", "") }, wantErr: "modprobe -a br_netfilter on the host"},
		"program is installed":  {allowed: true, change: noLosetup, installed: "util-linux"},
		"program is named":      {change: noLosetup, wantErr: "losetup not found, but kubeadm requires it: run dnf install -y util-linux"},
	} {
		t.Run(name, func(t *testing.T) {
			h, m := setUp(t)
			m.minimal = true
			m.lay("/etc/os-release", "ID=almalinux\nID_LIKE=\"rhel centos fedora\"\n")
			m.lay("/proc/sys/kernel/osrelease", "6.12.0-55.el10_0.x86_64\n")
			for _, path := range []string{"/usr/bin/dnf", "/opt/cni/bin/bridge", "/opt/cni/bin/host-local", "/opt/cni/bin/portmap"} {
				m.lay(path, "")
			}
			h.Cluster.Spec.Network.PodNetwork, h.Cluster.Spec.Host.InstallPackages = cluster.PodNetworkFlannel, c.allowed
			var installed, step string
			h.InstallPackages = func(_ context.Context, packages []string) error {
				if installed = strings.Join(packages, " "); !strings.HasPrefix(step, "installing "+installed) {
					t.Errorf("status shows %q during the installation", step)
				}
				m.minimal = c.fails != nil
				m.lay("/usr/sbin/losetup", "")
				return c.fails
			}
			if c.change != nil {
				c.change(h, m)
			}
			wantError(t, h.Prepare(t.Context(), func(p member.Preparation) { step = p.Step }), c.wantErr)
			if installed != c.installed {
				t.Errorf("installed %q, want %q", installed, c.installed)
			}
		})
	}
}

func TestRequiredModules(t *testing.T) {
	for _, c := range []struct {
		network, mode string
		container     bool
		want          string
	}{
		{"none", "nftables", false, "overlay"},
		{"flannel", "nftables", false, "overlay br_netfilter vxlan"},
		{"flannel", "nftables", true, "overlay br_netfilter"},
		{"flannel", "ipvs", false, "overlay br_netfilter vxlan ip_vs ip_set"},
		{"calico", "nftables", false, "overlay vxlan"},
		{"calico", "iptables", false, "overlay vxlan xt_recent ip_set"},
	} {
		var spec cluster.Spec
		spec.Network.PodNetwork, spec.Kubernetes.KubeProxy = c.network, map[string]any{"mode": c.mode}
		var got []string
		for _, m := range modulesFor(spec, c.container) {
			if m.required {
				got = append(got, m.name)
			}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestHostPortsNeedAProgram(t *testing.T) {
	h, m := setUp(t)
	h.Cluster.Spec.Network.PodNetwork = cluster.PodNetworkFlannel
	m.lay("/etc/os-release", "ID=debian\n")
	m.lay("/usr/bin/apt-get", "")
	wantError(t, h.checkHostPorts(), "apt-get install -y nftables")
	m.lay("/usr/sbin/iptables", "")
	wantError(t, h.checkHostPorts(), "")
}

func TestRouterAdvertisementsSurviveForwarding(t *testing.T) {
	for name, c := range map[string]struct {
		file  string
		links map[string]string // accept_ra and forwarding
		want  []string
	}{
		"first boot": {
			links: map[string]string{"all": "10", "default": "10", "lo": "10", "eth0": "10", "eth0.100": "10", "networkd0": "00", "router0": "11"},
			want:  []string{"eth0", "eth0.100"},
		},
		"reboot": {
			file:  string(sysctlConf(sysctls(true, "late0", "off0", "reset0.1"))),
			links: map[string]string{"off0": "01", "reset0.1": "11", "docker0": "11"},
			want:  []string{"late0", "reset0.1"},
		},
		"upgrade": {
			file:  "-net.ipv6.conf.all.accept_ra = 2\n-net.ipv6.conf.default.accept_ra = 2\n",
			links: map[string]string{"docker0": "11", "eth1": "21", "eth2": "01", "veth1234": "21", "cali1234": "21"},
			want:  []string{"eth1"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			h, m := setUp(t)
			h.Cluster.Spec.Kubernetes.PodSubnets = []netip.Prefix{netip.MustParsePrefix("fd01::/48")}
			m.lay(sysctlFile, c.file)
			for link, values := range c.links {
				m.lay("/proc/sys/net/ipv6/conf/"+link+"/accept_ra", values[:1])
				m.lay("/proc/sys/net/ipv6/conf/"+link+"/forwarding", values[1:])
			}
			for range 2 { // the result is stable once the settings are applied
				if diff := cmp.Diff(c.want, h.advertisedLinks()); diff != "" {
					t.Fatal(diff)
				}
				wantError(t, h.tuneKernel(t.Context()), "")
			}
			all := h.sysctls()
			forwarding := slices.IndexFunc(all, func(s sysctl) bool { return s.key == "net.ipv6.conf.all.forwarding" })
			for _, link := range c.want {
				i := slices.IndexFunc(all, func(s sysctl) bool {
					return h.sysctlPath(s.key) == m.path("/proc/sys/net/ipv6/conf/"+link+"/accept_ra")
				})
				if i < 0 || i > forwarding || !h.isSet(all[i]) {
					t.Errorf("accept_ra is not set on %s before forwarding", link)
				}
			}
		})
	}
}

func TestAbsentLinkNeedsNoSetting(t *testing.T) {
	h, m := setUp(t)
	m.lay("/proc/sys/net/ipv6/conf/eth0/accept_ra", "1")
	for link, want := range map[string]bool{"eth0": false, "removed0": true} {
		if got := h.isSet(sysctl{key: linkKey(link, "accept_ra"), value: "2"}); got != want {
			t.Errorf("%s: set is %t, want %t", link, got, want)
		}
	}
}
