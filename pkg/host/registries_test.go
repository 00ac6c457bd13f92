package host

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
)

const sandboxImage = "registry.k8s.io/pause:3.10.2"

// readTree returns the content of each file below dir, and "" for each directory.
func readTree(t *testing.T, dir string) map[string]string {
	t.Helper()
	tree := map[string]string{}
	if err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		data, _ := os.ReadFile(path)
		tree[strings.TrimPrefix(path, dir)] = string(data)
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return tree
}

func TestRegistriesKeepUsersFiles(t *testing.T) {
	h, m := setUp(t)
	m.lay(registries+"/quay.io/hosts.toml", "# not in the spec\n")
	m.lay(registries+"/docker.io/hosts.toml", "# replaced\n")
	m.lay(registries+"/ghcr.io/ca.crt", "a certificate\n")
	before := readTree(t, m.path(registries))
	h.Cluster.Spec.Registries = []cluster.Registry{
		{Name: "docker.io", Mirrors: []string{"https://z.example.net:5000/v2/hub", "http://a.example.net/nexus"}},
		{Name: "z.example.net:5000", CA: "a CA\n", Username: "robot", Password: "secret"},
		{Name: "ghcr.io", CA: "a CA\n"},
	}
	for range 2 {
		if err := h.writeRegistries(); err != nil {
			t.Fatal(err)
		}
	}
	if diff := cmp.Diff(hostsHeader+`
[host."https://z.example.net:5000/v2/hub"]
capabilities = ["pull", "resolve"]
override_path = true
ca = "/etc/containerd/certs.d/z.example.net_5000_/muster-ca.pem"
header = {Authorization = "Basic cm9ib3Q6c2VjcmV0"}

[host."http://a.example.net/nexus"]
capabilities = ["pull", "resolve"]
`, readTree(t, m.path(registries))["/docker.io/hosts.toml"]); diff != "" {
		t.Error(diff)
	}
	h.Cluster.Spec.Registries = nil
	if err := h.writeRegistries(); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(before, readTree(t, m.path(registries))); diff != "" {
		t.Errorf("after the entries were removed (-want +got):\n%s", diff)
	}
}

func TestFilesWithPasswordsArePrivate(t *testing.T) {
	h, m := setUp(t)
	h.Cluster.Spec.Containerd.Extra = map[string]map[string]any{"io.containerd.cri.v1.images": {"password": "secret"}}
	h.Cluster.Spec.Proxy.HTTPS = "http://me:secret@proxy.example.net:3128"
	h.Cluster.Spec.Registries = []cluster.Registry{{Name: "r.example.net", Username: "robot", Password: "secret"}}
	for _, when := range []string{"new", "existing with 0644"} {
		if err := h.startContainerd(t.Context(), sandboxImage); err != nil {
			t.Fatal(err)
		}
		for _, file := range []string{containerdConfig, layout.ProxyEnv, registries + "/r.example.net/hosts.toml"} {
			if info, err := os.Stat(m.path(file)); err != nil || info.Mode().Perm() != 0o600 {
				t.Errorf("%s, %s: %v, %v", file, when, info, err)
			}
			os.Chmod(m.path(file), 0o644)
		}
	}
	if want := []string{"restart containerd.service", "start containerd.service"}; !slices.Equal(m.calls, want) {
		t.Errorf("got %q, expected %q", m.calls, want)
	}
}

type failingRestart struct{ Units }

func (failingRestart) Restart(context.Context, string) error { return errors.New("interrupted") }

func TestContainerdRestartsOnlyWhenNeeded(t *testing.T) {
	h, m := setUp(t)
	spec := &h.Cluster.Spec
	for _, step := range []struct {
		name, want string
		change     func()
	}{
		{"first start", "restart", func() {}},
		{"registry added", "start", func() { spec.Registries = []cluster.Registry{{Name: "r.example.net"}} }},
		{"proxy added", "restart", func() { spec.Proxy.HTTPS = "http://proxy.example.net:3128" }},
		{"CA added", "restart", func() { spec.Trust.CAs = []string{"a CA\n"} }},
		{"both removed by an interrupted run", "restart", func() {
			spec.Proxy, spec.Trust = cluster.Proxy{}, cluster.Trust{}
			interrupted := *h
			interrupted.Units = failingRestart{m}
			_ = interrupted.startContainerd(t.Context(), sandboxImage)
		}},
		{"no change", "start", func() {}},
	} {
		step.change()
		m.calls = nil
		if err := h.startContainerd(t.Context(), sandboxImage); err != nil || !slices.Equal(m.calls, []string{step.want + " containerd.service"}) {
			t.Errorf("%s: %q, %v; expected a %s", step.name, m.calls, err, step.want)
		}
	}
	if h.exists(layout.ProxyEnv) || h.exists(layout.TrustedCAs) {
		t.Error("the files of removed settings still exist")
	}
}
