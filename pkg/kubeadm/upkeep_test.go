package kubeadm

import (
	"encoding/base64"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/layout"
)

func TestCARenewal(t *testing.T) {
	renewal := func() (CARenewal, *host) {
		k, h := setUp(t)
		h.node()
		if _, err := Lay(h.a, k.path(layout.KubernetesPKI), write); err != nil {
			t.Fatal(err)
		}
		return CARenewal{Kubeadm: k}, h
	}
	r, h := renewal()
	stranger, _ := renewal()
	in8Years := time.Now().AddDate(8, 0, 0).Truncate(time.Second)
	renewed, until, err := r.Issue(in8Years)
	foreign, _, other := stranger.Issue(in8Years)
	if err := errors.Join(err, other); err != nil || !r.Newer(renewed) || r.Newer(foreign) || r.Newer(nil) {
		t.Fatalf("only the cluster's own may be newer (%v)", err)
	}
	if err := errors.Join(r.write(renewed, true), r.write(h.a.CA(), true)); err != nil || !r.End().Equal(until) || r.Newer(renewed) {
		t.Fatalf("the CAs end at %s, expected %s (%v)", r.End(), until, err)
	}
	a, err := ReadAuthorities(r.Kubeadm.authorityDir())
	changed, other := Lay(a, r.Kubeadm.path(layout.KubernetesPKI), write)
	if err := errors.Join(err, other); err != nil || changed || a.hash != h.a.hash {
		t.Errorf("what later control planes get differs, or has another pin (%v)", err)
	}
	if conf, _ := os.ReadFile(r.Kubeadm.path(layout.AdminConf)); !strings.Contains(string(conf), base64.StdEncoding.EncodeToString(a.CA())) {
		t.Errorf("admin.conf has the former one:\n%s", conf)
	}
	if node, err := r.Kubeadm.NodeState(t.Context(), "cp1"); err != nil || !node.Ready {
		t.Errorf("an API server with a certificate from before: %v", err)
	}
}

func TestEditsIn(t *testing.T) {
	const diff = `--- /etc/kubernetes/manifests/kube-apiserver.yaml
+++ new manifest
@@ -9,5 +9,2 @@
-        - --moved=1
-    - --password=sesame
-    - sesame
-      memory: 4Gi
-      failureThreshold: 60
+      failureThreshold: 24
+    - --moved=1
`
	if got := strings.Join(editsIn(diff), ", "); got != "kube-apiserver.yaml --password, kube-apiserver.yaml memory" || editsIn("") != nil {
		t.Error(got)
	}
	const etcd = "  - --peer-key-file=k\n  - --quota-backend-bytes=8\n  - --log-level=warn\n  path: /fast\n"
	if got := strings.Join(etcdEdits(etcd, "- name: log-level\n"), ", "); got != "etcd.yaml --quota-backend-bytes, etcd.yaml hostPath" {
		t.Error(got)
	}
}

func TestEtcdEmpty(t *testing.T) {
	const manifest = "spec:\n  containers: [{command: [etcd, --data-dir=/var/lib/etcd]}]\n  volumes:\n  - hostPath:\n      path: /var/lib/etcd\n"
	for name, row := range map[string]struct {
		manifest, data string
		want           bool
	}{
		"it has its log":           {manifest, "wal/0.wal", false},
		"what a failed start left": {manifest, "snap/db", true},
		"a worker":                 {"", "x", false},
		"the log is elsewhere":     {strings.Replace(manifest, "etcd, ", "etcd, --wal-dir=/fast, ", 1), "snap/db", false},
		"another disk is mounted":  {strings.Replace(manifest, "path: /var/lib/etcd", "path: /var/lib/etcd-restored", 1), "x", false},
	} {
		h := &host{t: t, root: t.TempDir()}
		h.leave(etcdManifest, row.manifest)
		if h.leave(layout.EtcdData+"/member/"+row.data, ""); EtcdEmpty(h.root) != row.want {
			t.Errorf("%s: expected %t", name, row.want)
		}
	}
}
