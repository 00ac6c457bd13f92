package kubeconfig

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"
)

var lab = Context{Name: "lab", Server: "https://192.0.2.1:6443", CA: "ca", Exec: []string{"userdata", "on", "a b"}, Credential: Credential{Certificate: "crt", Key: "key"}}

func check(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func write(path, content string) error { return os.WriteFile(path, []byte(content), 0o600) }

func read(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	check(t, err)
	return string(data)
}

func merge(t *testing.T, c Context, paths ...string) []string {
	t.Helper()
	written, err := c.Merge(t.Context(), paths, false)
	check(t, err)
	return written
}

func wantMode(t *testing.T, path string, want fs.FileMode) {
	t.Helper()
	info, err := os.Stat(path)
	if check(t, err); info.Mode() != want {
		t.Errorf("%s has mode %s, want %s", path, info.Mode(), want)
	}
}

func TestMergeKeepsEverythingElse(t *testing.T) {
	t.Chdir(t.TempDir())
	// Lines that start with - are removed, and lines that start with + are added.
	const diff = ` # my clusters
 kind: Config
 unknown: {count: 010, flag: yes}
-current-context: work # today
+current-context: lab # today
 clusters:
   - name: work
     cluster: &work
       certificate-authority: ../ca.crt # relative
   - name: copy
     cluster: *work
   - name: muster-lab
     cluster:
       certificate-authority-data: Y2E=
       proxy-url: socks5://localhost:1080
-      tls-server-name: old
+      server: https://192.0.2.1:6443
 contexts:
   - name: lab
     context: {cluster: muster-lab, user: muster-lab, namespace: shop}
-users: null
+users:
+  - name: muster-lab
+    user:
+      exec:
+        apiVersion: client.authentication.k8s.io/v1
+        args:
+          - "on"
+          - a b
+        command: userdata
+        installHint: Install muster's userdata, then run userdata kubeconfig again.
+        interactiveMode: IfAvailable
`
	without := func(mark byte) string {
		var b strings.Builder
		for line := range strings.Lines(diff) {
			if line[0] != mark {
				b.WriteString(line[1:])
			}
		}
		return b.String()
	}
	check(t, write("config", without('+')), os.Chmod("config", 0o640))
	for range 2 {
		merge(t, lab, "config")
		if diff := cmp.Diff(without('-'), read(t, "config")); diff != "" {
			t.Fatalf("kubeconfig (-want +got):\n%s", diff)
		}
	}
	wantMode(t, "config", 0o640)

	static := lab
	static.Exec = nil
	merge(t, static, "config")
	if got := read(t, "config"); strings.Contains(got, "exec") || !strings.Contains(got, "client-key-data: a2V5") {
		t.Errorf("the static credential did not replace the command:\n%s", got)
	}
	wantMode(t, "config", 0o600)
}

func TestMergeFormats(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, before := range []string{"# kept", "kept: 1\r\nclusters: []\r\nusers:\r\n", "{\n\t\"kept\": 1\n}"} {
		check(t, write("config", before))
		merge(t, lab, "config")
		if got := read(t, "config"); !strings.Contains(got, "kept") || !strings.Contains(got, lab.Server) || json.Valid([]byte(got)) != json.Valid([]byte(before)) {
			t.Errorf("%q became:\n%s", before, got)
		}
	}
}

func TestMergeFollowsKubectlPrecedence(t *testing.T) {
	t.Chdir(t.TempDir())
	check(t, write("empty", ""), write("current", "current-context: work"))
	for _, c := range []struct{ list, want string }{
		{"missing::new/config", "new/config"},
		{"empty:new/config:new/config", "new/config"},
		{"current:new/config", "current:new/config"},
		{"missing:empty:absent", "empty"},
	} {
		t.Setenv("KUBECONFIG", c.list)
		paths, err := Paths()
		check(t, err)
		if got := merge(t, lab, paths...); !slices.Equal(got, strings.Split(c.want, ":")) {
			t.Errorf("KUBECONFIG=%s: wrote %v, want %s", c.list, got, c.want)
		}
	}
	wantMode(t, "new/config", 0o600)
}

func TestMergeKeepsSymlinks(t *testing.T) {
	t.Chdir(t.TempDir())
	check(t, os.MkdirAll("dotfiles/kube", 0o700), os.Symlink("dotfiles/kube", ".kube"), os.Symlink("../real", ".kube/config"))
	for _, name := range []string{"dangling", "existing"} {
		c := lab
		c.Name = name
		merge(t, c, ".kube/config")
		if _, err := os.Readlink(".kube/config"); err != nil || !strings.Contains(read(t, "dotfiles/real"), name) {
			t.Errorf("%s: the link was not followed (%v)", name, err)
		}
	}
}

func TestMergeRefuses(t *testing.T) {
	t.Chdir(t.TempDir())
	for before, want := range map[string]error{
		"contexts: [{name: lab, context: {cluster: eks}}]":                            ErrConflict,
		"clusters: [{name: muster-lab, cluster: {certificate-authority-data: eA==}}]": ErrConflict,
		"users: [{name: muster-lab, user: &u {token: a}}, {name: b, user: *u}]":       ErrInvalid,
		"current-context: &c work\ncontexts: [{name: *c}]":                            ErrInvalid,

		"kind: Cluster": ErrInvalid, "users: hunter2": ErrInvalid, "a: [": ErrInvalid, "a: 1\n---\nb: 2": ErrInvalid, "- a": ErrInvalid,
	} {
		check(t, write("config", before))
		if _, err := lab.Merge(t.Context(), []string{"config"}, false); !errors.Is(err, want) || strings.Contains(err.Error(), "hunter2") || read(t, "config") != before {
			t.Errorf("%q: got %v, want %v and an unchanged file", before, err, want)
		}
		if _, err := lab.Merge(t.Context(), []string{"config"}, true); (err == nil) != errors.Is(want, ErrConflict) {
			t.Errorf("%q with force: %v", before, err)
		}
	}
}

func TestMergeLocks(t *testing.T) {
	t.Chdir(t.TempDir())
	var all sync.WaitGroup
	for i := range 8 {
		all.Go(func() {
			c := lab
			c.Name = fmt.Sprint("lab", i)
			if _, err := c.Merge(t.Context(), []string{"config"}, false); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	if got := strings.Count(read(t, "config"), lab.Server); got != 8 {
		t.Errorf("%d of 8 clusters were kept", got)
	}
	check(t, write("config.lock", "kubectl"))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := lab.Merge(ctx, []string{"config"}, false); !strings.Contains(fmt.Sprint(err), "remove config.lock") || read(t, "config.lock") != "kubectl" {
		t.Errorf("with kubectl's lock: %v", err)
	}
}
