package host

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/test/golden"
)

func TestNoSocketWithinTheDeadline(t *testing.T) {
	h, _ := setUp(t)
	synctest.Test(t, func(t *testing.T) {
		err := h.waitSocket(t.Context())
		if err == nil || !strings.Contains(err.Error(), "is not responding at /run/containerd/containerd.sock: timed out after 30s") {
			t.Errorf("got %v", err)
		}
	})
}

func TestContainerdConfig(t *testing.T) {
	for name, data := range configs(t) {
		golden.Compare(t, "testdata/"+name, string(data))
	}
	golden.Compare(t, "testdata/sysctl.conf", string(sysctlConf(sysctls(true, "eth0.100", "uplink"))))
}

func realContainerd(t *testing.T) string {
	t.Helper()
	containerd := os.Getenv("MUSTER_CONTAINERD")
	if containerd == "" {
		cache, err := os.UserCacheDir()
		if err != nil {
			t.Skip("no cache directory: the file was not shown to containerd")
		}
		found, _ := filepath.Glob(filepath.Join(cache, "muster/components-*/bin/containerd"))
		if len(found) == 0 {
			t.Skip("no containerd (MUSTER_CONTAINERD, or make e2e builds one): the file was not shown to it")
		}
		slices.Sort(found)
		containerd = found[len(found)-1]
	}
	return containerd
}

func TestCheckContainerd(t *testing.T) {
	containerd := realContainerd(t)
	h := &Host{Prefix: layout.Local, Run: func(ctx context.Context, _ string, args ...string) ([]byte, error) {
		return Run(ctx, containerd, args...)
	}}
	for want, settings := range map[string]map[string]any{
		"<nil>":                   {"containerd": map[string]any{"default_runtime_name": "crun", "runtimes": map[string]any{"crun": map[string]any{"runtime_type": "io.containerd.runc.v2"}}}},
		"use one of: crun, runc":  {"containerd": map[string]any{"default_runtime_name": "crum", "runtimes": map[string]any{"crun": map[string]any{}}}},
		"containerd rejects spec": {"max_container_log_line_size": "large"},
	} {
		if err := h.CheckContainerd(t.Context(), map[string]map[string]any{criRuntimePlugin: settings}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// containerd itself must read the file and keep what it says.
func TestRealContainerdReadsTheConfig(t *testing.T) {
	containerd := realContainerd(t)
	for name, data := range configs(t) {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, data, 0o644); err != nil {
			t.Fatal(err)
		}
		out, err := exec.CommandContext(t.Context(), containerd, "--config", path, "config", "dump").CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", name, err, out)
		}
		want := []string{"sandbox = 'registry.k8s.io/pause:3.10.2'", "SystemdCgroup = true", "config_path = '/etc/containerd/certs.d'"}
		if name == "config-extra.toml" {
			want = append(want, "restrict_oom_score_adj = true", "bin_dirs = ['/usr/lib/cni']", "pause_threshold = 0.05")
		}
		for _, w := range want {
			if !strings.Contains(string(out), w) {
				t.Errorf("%s: containerd does not keep %q:\n%s", name, w, out)
			}
		}
	}
}

func TestPauseImage(t *testing.T) {
	for _, row := range []struct {
		images []string
		want   string
	}{
		{[]string{"registry.k8s.io/etcd:3.6.8-0", "registry.k8s.io/pause:3.10.2"}, "registry.k8s.io/pause:3.10.2"},
		{[]string{"mirror.example:5000/k8s/pause:3.10"}, "mirror.example:5000/k8s/pause:3.10"},
		{[]string{"registry.k8s.io/pauser:1"}, ""},
	} {
		if got, err := pauseImage(row.images); got != row.want || (err == nil) != (row.want != "") {
			t.Errorf("%v: %q, %v", row.images, got, err)
		}
	}
}
