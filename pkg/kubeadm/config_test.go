package kubeadm

import (
	"bytes"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/plan"
)

func seeds() cluster.Cluster {
	return cluster.Cluster{
		Metadata: cluster.Metadata{Name: "k8s-bgp"},
		Spec: cluster.Spec{
			Kubernetes: cluster.Kubernetes{
				Version:        "v1.36.3",
				Endpoint:       cluster.Endpoint{Address: "147.75.194.92:6443"},
				PodSubnets:     []netip.Prefix{netip.MustParsePrefix("172.16.0.0/12")},
				ServiceSubnets: []netip.Prefix{netip.MustParsePrefix("192.168.0.0/16")},
				DNSDomain:      "cluster.local",
			},
			Network: cluster.Network{ElasticIPs: []cluster.ElasticIP{{Address: netip.MustParsePrefix("147.75.194.92/32"), On: "control-planes"}}},
		},
	}
}

func node(name, private string) plan.Node {
	return plan.Node{Name: name, Private: netip.MustParseAddr(private), Endpoint: "147.75.194.92:6443"}
}

// goldens returns kubeadm's configuration files by name. The tests of internal/config check that
// muster generates exactly these.
func goldens(t *testing.T) map[string][]byte {
	t.Helper()
	paths, err := filepath.Glob("internal/config/testdata/*.yaml")
	if err != nil || len(paths) == 0 {
		t.Fatalf("no golden files: %v", err)
	}
	files := map[string][]byte{}
	for _, path := range paths {
		if files[filepath.Base(path)], err = os.ReadFile(path); err != nil {
			t.Fatal(err)
		}
	}
	return files
}

// real finds kubeadm itself: MUSTER_KUBEADM, or what the image recipe built.
func real(t *testing.T) string {
	t.Helper()
	if p := os.Getenv("MUSTER_KUBEADM"); p != "" {
		return p
	}
	cache := os.Getenv("MUSTER_CACHE")
	if dir, err := os.UserCacheDir(); cache == "" && err == nil {
		cache = filepath.Join(dir, "muster")
	}
	found, err := filepath.Glob(filepath.Join(cache, "components-*/bin/kubeadm"))
	if err != nil || len(found) == 0 {
		t.Skip("no kubeadm (MUSTER_KUBEADM, or make e2e builds one): the files were not shown to it")
	}
	slices.Sort(found)
	return found[len(found)-1]
}

func TestRealKubeadmValidates(t *testing.T) {
	kubeadm := real(t)
	dir := t.TempDir()
	discovery := filepath.Join(dir, "discovery.conf")
	ca, err := EnsureAuthorities(filepath.Join(dir, "pki"), write, testNow)
	if err != nil {
		t.Fatal(err)
	}
	conf, err := Discovery("https://10.99.14.9:6443", ca.CA())
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(discovery, conf, 0o600); err != nil {
		t.Fatal(err)
	}
	for name, data := range goldens(t) {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(dir, name)
			// The file must be there when kubeadm validates.
			data := bytes.ReplaceAll(data, []byte("/run/muster/discovery.conf"), []byte(discovery))
			if err := os.WriteFile(path, data, 0o600); err != nil {
				t.Fatal(err)
			}
			out, err := exec.CommandContext(t.Context(), kubeadm, "config", "validate", "--config", path).CombinedOutput()
			if err != nil || !strings.Contains(string(out), "ok") {
				t.Errorf("%v: %s", err, out)
			}
			if strings.Contains(string(out), "Warning") || strings.Contains(string(out), "W1") {
				t.Errorf("kubeadm warns: %s", out)
			}
		})
	}
}
