package support

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
)

// Every secret is where it belongs, and in every journal. Each has "planted" in it.
func TestNoSecrets(t *testing.T) {
	var c, own cluster.Cluster
	own.Secret, own.AcceptSecret, own.APIToken, own.Spec.Join.Invitation = "planted+secret/=", "planted-other", "planted-token", "planted-invitation"
	c.Spec.Report.Webhook = "https://hooks.example.net/planted-path"
	c.Spec.Containerd.Extra = map[string]map[string]any{"cri": {"configs": map[string]any{"header": []any{"planted-registry"}}}}
	c.Spec.Addons = []cluster.Addon{{Name: "a", Inline: "kind: Secret\ndata: planted"}}
	root := t.TempDir()
	for name, text := range map[string]string{
		layout.Device: `{"md5": "planted\"md5", "hostname": "cp1"}`, layout.AnnouncePlan: `{"password":"plntd"}`, layout.Encryption: "- name: key1\n  secret: plantedKEY0=\n",
		layout.Spec: "planted", layout.ClusterFile: "planted", layout.PKI + "/agent.key": "planted", layout.JoinConfig: "planted",
	} {
		if err := errors.Join(os.MkdirAll(filepath.Dir(root+name), 0o700), os.WriteFile(root+name, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	encoded := base64.StdEncoding.EncodeToString([]byte(own.APIToken))
	logged := `phase=ready "https://10.0.0.1:6443", planted+secret/= planted%2Bsecret%2F%3D planted-other planted-token planted-invitation POST /planted-path planted-registry planted"md5 "planted\"md5" plantedKEY0= ` + encoded + `
"kind: Secret\ndata: planted" abcdef.planted012345678 https://anna:planted@mirror.example.net/x Bearer planted.planted AGE-SECRET-KEY-planted eyJplanted.planted.planted
s=http://10.0.0.5:8080/seed/0123456789abcdef0123456789abcdef/cp1/
-----BEGIN EC PRIVATE KEY-----
planted
-----END EC PRIVATE KEY----- the end`
	s := Server{Root: root, Clusters: []cluster.Cluster{c, own}, Run: func(context.Context, string, ...string) ([]byte, error) { return []byte(logged), nil }}
	s.Firewall = func(context.Context) (string, error) { return "table inet muster {}", nil }
	packed, err := s.Collect(t.Context(), Files{"status.json": []byte(logged), "../../etc/x": nil}).Pack(time.Now())
	got := Files{}
	if err = errors.Join(err, got.Add("cp1", packed)); err != nil {
		t.Fatal(err)
	}
	for name, data := range got {
		if bytes.Contains(data, []byte("planted")) || bytes.Contains(data, []byte("plntd")) || bytes.Contains(data, []byte("0123456789abcdef")) || bytes.Contains(data, []byte(encoded)) || strings.Contains(name, "..") {
			t.Errorf("%s:\n%s", name, data)
		}
	}
	for name, want := range map[string]string{"journal/muster.log": `phase=ready "https://10.0.0.1:6443",`, "status.json": "@mirror.example.net/x", "routes.txt": "the end", "firewall.txt": "inet muster", "files" + layout.Device: `"cp1"`, "cluster.yaml": "hooks.example.net"} {
		if !strings.Contains(string(got["cp1/"+name]), want) {
			t.Errorf("%s lacks %q: %s", name, want, got["cp1/"+name])
		}
	}
}

func TestFirewallDefaultsToNft(t *testing.T) {
	s := Server{Root: t.TempDir(), Clusters: []cluster.Cluster{{}}, Run: func(_ context.Context, name string, args ...string) ([]byte, error) {
		return []byte(name + " " + strings.Join(args, " ")), nil
	}}
	if got := string(s.Collect(t.Context(), Files{})["firewall.txt"]); got != "nft list table inet muster" {
		t.Errorf("firewall.txt contains %q", got)
	}
}
