package kubeapi

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"
)

func TestLoadSeesChangesInNamedFiles(t *testing.T) {
	_, ca := serve(t, http.NotFoundHandler())
	root := t.TempDir()
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(root, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("ca.crt", string(ca))
	write("x.conf", `{current-context: c, contexts: [{name: c, context: {cluster: k}}],
  clusters: [{name: k, cluster: {server: "https://a:6443", certificate-authority: /ca.crt}}]}`)
	for range 3 {
		a, err := Load(root, "/x.conf")
		if err != nil || a.Server.Host != "a:6443" {
			t.Fatalf("got %v, %v", a.Server, err)
		}
		a.Server.Host = "changed by the caller"
	}
	write("ca.crt", "torn")
	if _, err := Load(root, "/x.conf"); err == nil {
		t.Error("the previous CA is still in use")
	}
}
