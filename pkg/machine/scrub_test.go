package machine

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
)

// TestScrubBothSecrets: while the secret changes, user-data in cloud-init's copies may
// hold the one or the other, and neither stays.
func TestScrubBothSecrets(t *testing.T) {
	used, accepted := strings.Repeat("dXNlZA", 7), strings.Repeat("YWNjZXB0ZWQ", 4)
	s := scrubber(cluster.Cluster{Secret: cluster.Secret(used), AcceptSecret: cluster.Secret(accepted)})
	s.Root = t.TempDir()
	file := filepath.Join(s.Root, "var/lib/cloud/instance/user-data.txt")
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte("secret: "+used+"\nsecret: "+accepted+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Scrub(); err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if want := "secret: " + strings.Repeat("x", len(used)) + "\nsecret: " + strings.Repeat("x", len(accepted)) + "\n"; string(got) != want {
		t.Errorf("left\n%s", got)
	}
}

func TestScrubProxyAndRegistryPasswords(t *testing.T) {
	var c cluster.Cluster
	c.Spec.Proxy.HTTP, c.Spec.Proxy.HTTPS = "http://anna:planted!%2f@proxy.example.net", "http://planted-token@proxy.example.net"
	for _, password := range []cluster.Secret{"planted-plain", `'planted': "quoted"`, "planted\t\"escaped\\"} {
		c.Spec.Registries = append(c.Spec.Registries, cluster.Registry{Name: "registry.example.net", Username: "robot", Password: password})
	}
	data, err := cluster.MarshalServer(c)
	if err != nil {
		t.Fatal(err)
	}
	s := scrubber(c)
	s.Root = t.TempDir()
	file := filepath.Join(s.Root, "var/lib/cloud/user-data.txt")
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, append(data, c.Spec.ProxyEnvFile()...), 0o600)); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Scrub(); err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(file)
	if err != nil || strings.Contains(string(got), "planted") || !strings.Contains(string(got), "proxy.example.net") {
		t.Errorf("error %v, and the file contains\n%s", err, got)
	}
}
