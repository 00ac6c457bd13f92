package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/units"
)

// machine is a server with state: a root directory, units that do what systemd's
// would, and programs that answer.
type machine struct {
	t         *testing.T
	root      string
	log       bytes.Buffer
	installed map[string][]byte
	enabled   []string
	calls     []string // starts and restarts
	writes    int
	socket    net.Listener
	kubeadm   string // its version
	images    string // in containerd
	plugins   string
	free      uint64
	imported  []string
	ran       []string
	versions  map[string]string // that programs say of themselves
	minimal   bool              // the kernel package lacks br_netfilter
	deaf      bool              // systemd-sysctl and systemd-modules-load change nothing
}

func (m *machine) Install(_ context.Context, files map[string][]byte) (changed []string, err error) {
	for n, data := range files {
		if !bytes.Equal(m.installed[n], data) {
			changed = append(changed, n)
			m.installed[n] = data
		}
	}
	return changed, nil
}

func (m *machine) Enable(_ context.Context, units ...string) error {
	m.enabled = units
	return nil
}

func (m *machine) Restart(ctx context.Context, unit string) error {
	m.calls = append(m.calls, "restart "+unit)
	switch {
	case m.deaf && unit != layout.UnitContainerd:
		return errors.New("job failed")
	case unit == unitSysctl:
		conf, err := os.ReadFile(m.path(sysctlFile))
		if err != nil {
			return err
		}
		for line := range strings.Lines(string(conf)) {
			if key, value, ok := strings.Cut(strings.TrimPrefix(strings.TrimSpace(line), "-"), " = "); ok && !strings.HasPrefix(line, "#") {
				m.lay("/proc/sys/"+swapSeparators.Replace(key), value+"\n")
			}
		}
	case unit == unitModules:
		m.lay("/proc/filesystems", "nodev\toverlay\n")
		m.lay("/sys/module/vxlan/refcnt", "")
		if !m.minimal {
			m.lay("/sys/module/br_netfilter/refcnt", "")
		}
	case unit == layout.UnitContainerd:
		return m.listen()
	}
	return nil
}

func (m *machine) Start(_ context.Context, unit string) error {
	m.calls = append(m.calls, "start "+unit)
	return m.listen()
}

func (m *machine) listen() error {
	if m.socket != nil {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(m.path(layout.Containerd)), 0o755); err != nil {
		return err
	}
	l, err := net.Listen("unix", m.path(layout.Containerd))
	m.socket = l
	return err
}

func (m *machine) run(_ context.Context, name string, args ...string) ([]byte, error) {
	m.ran = append(m.ran, name)
	switch line := filepath.Base(name) + " " + strings.Join(args, " "); {
	case strings.HasPrefix(line, "kubeadm version"):
		return []byte(m.kubeadm + "\n"), nil
	case strings.HasPrefix(line, "kubelet --version"):
		return []byte("Kubernetes v1.36.3\n"), nil
	case line == "kubeadm config images list --kubernetes-version v1.38.1" && m.kubeadm == "v1.38.1":
		return []byte("registry.k8s.io/kube-apiserver:v1.38.1\nregistry.k8s.io/pause:3.10.2\n"), nil
	case m.kubeadm < "v1.38" && strings.HasPrefix(line, "kubeadm config images list --kubernetes-version v1.36.3"):
		return []byte("registry.k8s.io/kube-apiserver:v1.36.3\nregistry.k8s.io/pause:3.10.2\n"), nil
	case strings.HasSuffix(line, " --version"):
		return []byte(m.versions[filepath.Base(name)]), nil
	case strings.Contains(line, "images import"):
		m.imported = append(m.imported, args[len(args)-1])
		m.images = "registry.k8s.io/kube-apiserver:v1.36.3\nregistry.k8s.io/pause:3.10.2\n"
		return nil, nil
	case strings.Contains(line, "plugins list"):
		return []byte(m.plugins), nil
	case strings.Contains(line, "images list"):
		return []byte(m.images), nil
	default:
		return nil, fmt.Errorf("no such program: %s", line)
	}
}

func (m *machine) path(p string) string { return filepath.Join(m.root, p) }

func (m *machine) lay(path, text string) {
	m.t.Helper()
	p := m.path(path)
	if err := errors.Join(os.MkdirAll(filepath.Dir(p), 0o755), os.WriteFile(p, []byte(text), 0o755)); err != nil {
		m.t.Fatal(err)
	}
}

// The table as ctr of containerd 2 prints it.
const goodPlugins = `TYPE                                   ID                       PLATFORMS         STATUS
io.containerd.cri.v1                   images                   -                 ok
io.containerd.cri.v1                   runtime                  linux/amd64       ok
io.containerd.grpc.v1                  cri                      -                 ok
`

func setUp(t *testing.T) (*Host, *machine) {
	t.Helper()
	// A path of a socket has at most 107 characters, and t.TempDir is long.
	root, err := os.MkdirTemp("", "host") //nolint:usetesting // see above
	if err != nil {
		t.Fatal(err)
	}
	m := &machine{t: t, root: root, installed: map[string][]byte{}, kubeadm: "v1.36.3", plugins: goodPlugins, free: 100 << 30}
	t.Cleanup(func() {
		if m.socket != nil {
			_ = m.socket.Close()
		}
		_ = os.RemoveAll(root)
	})
	for _, p := range artefacts(layout.Local) {
		m.lay(p, "#!/bin/sh\n")
	}
	for _, p := range []string{"/usr/bin/cp", "/usr/sbin/losetup", "/bin/mount"} {
		m.lay(p, "")
	}
	m.lay("/sys/fs/cgroup/cgroup.controllers", "cpuset cpu io memory hugetlb pids rdma misc\n")
	m.lay("/proc/sys/kernel/osrelease", "6.12.0-amd64\n")
	m.lay("/proc/meminfo", "MemTotal:        8008544 kB\nMemFree:         1008544 kB\n")
	m.lay("/proc/swaps", "Filename\tType\tSize\tUsed\tPriority\n")
	m.lay("/proc/filesystems", "nodev\tproc\n\text4\n")
	m.lay("/proc/sys/net/ipv4/ip_forward", "0\n")
	h := &Host{
		Cluster: cluster.Cluster{Spec: cluster.Spec{Kubernetes: cluster.Kubernetes{Version: "v1.36.3"}}},
		Prefix:  layout.Local, Units: m, Root: root, Run: m.run, Free: func(string) (uint64, error) { return m.free, nil },
		Write: func(path string, data []byte, perm fs.FileMode) error {
			m.writes++
			return os.WriteFile(path, data, perm)
		},
		Log: slog.New(slog.NewTextHandler(&m.log, nil)),
	}
	return h, m
}

func TestPrepare(t *testing.T) {
	h, m := setUp(t)
	var steps []string
	if err := h.Prepare(t.Context(), func(p member.Preparation) { steps = append(steps, p.Step) }); err != nil {
		t.Fatal(err)
	}
	want := []string{"runtime", "space", "programs", "kernel and hardware", "swap", "kernel modules", "artefacts", "versions", "kernel settings", "names", "units", "containerd", "images", ""}
	if diff := cmp.Diff(want, steps); diff != "" {
		t.Error(diff)
	}
	if diff := cmp.Diff([]string{"restart " + unitModules, "restart " + unitSysctl, "start " + layout.UnitPods, "restart containerd.service"}, m.calls); diff != "" {
		t.Error(diff)
	}
	if diff := cmp.Diff([]string{"containerd.service", "kubelet.service", "muster-routes.service", "muster-upgrade.service"}, m.enabled); diff != "" {
		t.Error(diff)
	}
	for _, unit := range []string{layout.UnitAgent, layout.UnitFetch} {
		if m.installed[unit] != nil {
			t.Errorf("%s was installed: it runs already, from the user-data or the image", unit)
		}
	}
	if all := units.For(h.Prefix.Move); len(m.installed) != len(all)-2 {
		t.Errorf("%d of %d units installed, expected all but those two", len(m.installed), len(all))
	}
	for path, want := range map[string]string{
		"/etc/iproute2/rt_protos.d/muster.conf": "201\tmuster\n",
		layout.PodScopes:                        string(units.Pods),
		agentLimits:                             "# Written by muster.\n[Service]\nTimerSlackNSec=3ms\nMemoryHigh=768M\nMemoryMax=1G\n",
		modulesFile:                             "# Written by muster.\noverlay\nbr_netfilter\n",
	} {
		if got, err := os.ReadFile(m.path(path)); err != nil || string(got) != want {
			t.Errorf("%s is %q, %v", path, got, err)
		}
	}
	if !strings.Contains(m.log.String(), "kube-apiserver:v1.36.3") {
		t.Errorf("the missing images are not named:\n%s", m.log.String())
	}

	t.Run("a second run changes nothing", func(t *testing.T) {
		m.writes, m.calls = 0, nil
		m.lay("/sys/module/br_netfilter/x", "")
		if err := h.Prepare(t.Context(), func(member.Preparation) {}); err != nil {
			t.Fatal(err)
		}
		if m.writes != 0 {
			t.Errorf("%d files were written again", m.writes)
		}
		if diff := cmp.Diff([]string{"start " + layout.UnitPods, "start containerd.service"}, m.calls); diff != "" {
			t.Error(diff)
		}
	})
	t.Run("a changed configuration restarts containerd", func(t *testing.T) {
		m.calls = nil
		h.Cluster.Spec.Containerd.Extra = map[string]map[string]any{"io.containerd.cri.v1.runtime": {"restrict_oom_score_adj": true}}
		if err := h.Prepare(t.Context(), func(member.Preparation) {}); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff([]string{"start " + layout.UnitPods, "restart containerd.service"}, m.calls); diff != "" {
			t.Error(diff)
		}
	})
}

// Every sentence tells what is wrong where, and what to do.
func TestPrepareSaysWhy(t *testing.T) {
	for name, row := range map[string]struct {
		spoil func(h *Host, m *machine)
		want  []string
	}{
		"artefacts are missing": {
			func(h *Host, m *machine) {
				_ = os.Remove(m.path("/usr/local/bin/kubelet"))
				_ = os.Remove(m.path("/opt/cni/bin/loopback"))
			},
			[]string{"the image does not contain /usr/local/bin/kubelet, /opt/cni/bin/loopback", "userdata lock", "bootstrap bake"},
		},
		"flannel's plugins are missing": {
			func(h *Host, m *machine) {
				h.Cluster.Spec.Network.PodNetwork = cluster.PodNetworkFlannel
				m.lay("/opt/cni/bin/bridge", "")
			},
			[]string{"the image does not contain /opt/cni/bin/host-local, /opt/cni/bin/portmap; pin the missing files"},
		},
		"not executable":  {func(h *Host, m *machine) { _ = os.Chmod(m.path(layout.Local.Runc()), 0o644) }, []string{"/usr/local/sbin/runc is not an executable file"}},
		"another version": {func(h *Host, m *machine) { m.kubeadm = "v1.35.8" }, []string{"kubeadm is v1.35.8, but spec.kubernetes.version is v1.36.3"}},
		"no space":        {func(h *Host, m *machine) { m.free = 100 << 20 }, []string{"/var/lib/etcd has 100 MiB free, expected at least 512"}},
		"swap":            {func(h *Host, m *machine) { m.lay("/proc/swaps", "Filename Type\n/dev/sda2 partition\n") }, []string{"swap is enabled (/dev/sda2)", "swapoff -a", "failSwapOn: false"}},
		"an old kernel":   {func(h *Host, m *machine) { m.lay("/proc/sys/kernel/osrelease", "5.10.0-28-amd64\n") }, []string{"the kernel is 5.10.0-28-amd64, but kube-proxy requires 5.13", "kubeProxy.mode: iptables"}},
		"cgroup v1": {
			func(h *Host, m *machine) {
				_ = os.Remove(m.path("/sys/fs/cgroup/cgroup.controllers"))
				m.lay("/sys/fs/cgroup/memory/cgroup.procs", "")
			},
			[]string{"cgroup v1", "systemd.unified_cgroup_hierarchy=1"},
		},
		"no losetup": {func(h *Host, m *machine) { _ = os.Remove(m.path("/usr/sbin/losetup")) }, []string{"losetup not found, but kubeadm requires it"}},
		"a small control plane": {
			func(h *Host, m *machine) {
				h.MayLead = func() bool { return true }
				m.lay("/proc/meminfo", "MemTotal:        1008544 kB\n")
			},
			[]string{"984 MiB of memory, but a control plane requires 1700", "spec.servers.eligible"},
		},
		"no overlay": {func(h *Host, m *machine) { m.deaf = true }, []string{"overlay (needed by containerd to store images)", "CONFIG_OVERLAY_FS"}},
		"no forwarding": {
			func(h *Host, m *machine) {
				m.deaf = true
				m.lay("/proc/filesystems", "overlay\n")
				// A directory cannot be written, not even by root.
				_ = os.Remove(m.path("/proc/sys/net/ipv4/ip_forward"))
				_ = os.Mkdir(m.path("/proc/sys/net/ipv4/ip_forward"), 0o755)
			},
			[]string{`net.ipv4.ip_forward is "", expected "1"`, "sysctl -w net.ipv4.ip_forward=1"},
		},
		"no CRI": {func(h *Host, m *machine) { m.plugins = "TYPE ID PLATFORMS STATUS\n" }, []string{"CRI plugin not found", "journalctl -u containerd"}},
		"CRI in error": {func(h *Host, m *machine) {
			m.plugins = strings.Replace(goodPlugins, "cri                      -                 ok", "cri - error", 1)
		}, []string{`status is "error"`}},
		"bad extra": {
			func(h *Host, m *machine) {
				h.Cluster.Spec.Containerd.Extra = map[string]map[string]any{"x": {"y": nil}}
			},
			[]string{"spec.containerd.extra: plugins.x.y: a value of type <nil>"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			h, m := setUp(t)
			row.spoil(h, m)
			err := h.Prepare(t.Context(), func(member.Preparation) {})
			if err == nil {
				t.Fatal("no error")
			}
			for _, w := range row.want {
				if !strings.Contains(err.Error(), w) {
					t.Errorf("%v\nlacks %q", err, w)
				}
			}
		})
	}
}

func configs(t *testing.T) map[string][]byte {
	t.Helper()
	plain, err := ContainerdConfig("/usr/local/sbin/runc", "registry.k8s.io/pause:3.10.2", nil)
	if err != nil {
		t.Fatal(err)
	}
	extra, err := ContainerdConfig("/usr/local/sbin/runc", "registry.k8s.io/pause:3.10.2", map[string]map[string]any{
		"io.containerd.cri.v1.runtime":  {"restrict_oom_score_adj": true, "cni": map[string]any{"bin_dirs": []any{"/usr/lib/cni"}}},
		"io.containerd.gc.v1.scheduler": {"pause_threshold": 0.05, "startup_delay": "100ms"},
	})
	if err != nil {
		t.Fatal(err)
	}
	return map[string][]byte{"config.toml": plain, "config-extra.toml": extra}
}

func TestRunQuotesWhatWasSaid(t *testing.T) {
	if _, err := Run(t.Context(), "/bin/sh", "-c", "echo it is broken >&2; exit 3"); err == nil || !strings.Contains(err.Error(), "exit status 3: it is broken") {
		t.Errorf("got %v", err)
	}
	t.Setenv("SECRET", "x")
	if out, err := Run(t.Context(), "/bin/sh", "-c", "echo $SECRET$HOME"); err != nil || string(out) != "/root\n" {
		t.Errorf("got %q, %v", out, err)
	}
}

func TestOnlyANewServerNeedsDiskSpace(t *testing.T) {
	h, m := setUp(t)
	m.free = 900 << 20
	for _, formed := range []bool{false, true} {
		h.Formed = func() bool { return formed }
		if err := h.Prepare(t.Context(), func(member.Preparation) {}); (err == nil) != formed {
			t.Errorf("formed=%t: %v", formed, err)
		}
	}
}
