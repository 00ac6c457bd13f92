package kubeadm

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
	standin "github.com/mustermetal/muster/test/kubeapi"
)

func (h *host) read(path string) string {
	data, _ := os.ReadFile(filepath.Join(h.root, path))
	return string(data)
}

// The first control plane makes a key once, for its eyes only; kubeadm hears where it is.
func TestInitMakesTheKeyOfSecrets(t *testing.T) {
	k, h := setUp(t)
	k.Cluster.Spec.Kubernetes.EncryptSecrets = true
	h.fail[layout.UnitKubeadmInit] = errors.New("no network")
	if err := k.Init(t.Context(), self); err == nil {
		t.Fatal("it did not fail")
	}
	keys, err := encryption.Parse([]byte(h.read(layout.Encryption)))
	if err != nil || keys.None() {
		t.Fatalf("%v, %v", keys, err)
	}
	info, err := os.Stat(filepath.Join(h.root, layout.Encryption))
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
	config := h.read(layout.InitConfig)
	for _, want := range []string{"- name: encryption-provider-config\n      value: /etc/kubernetes/pki/encryption.yaml\n", "- name: encryption-provider-config-automatic-reload\n      value: \"true\"\n"} {
		if !strings.Contains(config, want) {
			t.Errorf("kubeadm's configuration lacks %q:\n%s", want, config)
		}
	}
	secret := strings.Fields(h.read(layout.Encryption)[strings.Index(h.read(layout.Encryption), "secret:"):])[1]
	if len(secret) != 44 || strings.Contains(config, secret) || strings.Contains(fmt.Sprintf("%v %+v %#v", keys, keys, keys), secret) {
		t.Error("the key is where it should not be")
	}

	// What the run left has Secrets of that key, if the API server came up.
	h.leave(layout.Manifests+"/kube-apiserver.yaml", "x")
	if err := k.makeEncryption(Finish); err != nil {
		t.Error(err)
	}
	if now, err := encryption.Parse([]byte(h.read(layout.Encryption))); err != nil || !now.Equal(keys) {
		t.Errorf("the key was made again: %v, %v", now, err)
	}
	if err := os.Remove(filepath.Join(h.root, layout.Encryption)); err != nil {
		t.Fatal(err)
	}
	if err := k.makeEncryption(Finish); !errors.Is(err, errNoKeys) {
		t.Errorf("without its key: %v", err)
	}
}

// A control plane has the keys that it was given when kubeadm runs, also after a reset.
func TestJoinLaysTheKeysOfSecrets(t *testing.T) {
	for _, torn := range []bool{false, true} {
		k, h := setUp(t)
		if torn {
			h.begun(StepJoin)
			h.leave(layout.Manifests+"/kube-apiserver.yaml", "x")
		}
		given := encryption.New().Add()
		j := plan.Join{ControlPlane: true, Server: "https://10.99.14.11:6443", Token: "9a08jv.c0izixklcxtmnze7", CA: h.a.CA(), Encryption: given}
		if err := k.Join(t.Context(), self, j); err != nil {
			t.Fatal(err)
		}
		if got, err := encryption.Parse([]byte(h.read(layout.Encryption))); err != nil || !got.Equal(given) || torn != slices.Contains(h.started, layout.UnitKubeadmReset) {
			t.Errorf("after a torn join: %t: %v, %v; started %v", torn, got, err, h.started)
		}
	}
}

const (
	oldManifest = `apiVersion: v1
kind: Pod
metadata:
  name: kube-apiserver
spec:
  containers:
    - command:
        - kube-apiserver
        - --etcd-servers=https://127.0.0.1:2379
      image: registry.k8s.io/kube-apiserver:v1.36.3
`
	newManifest = `        - --etcd-servers=https://127.0.0.1:2379
        - --encryption-provider-config=/etc/kubernetes/pki/encryption.yaml
        - --encryption-provider-config-automatic-reload=true
      image: registry.k8s.io/kube-apiserver:v1.36.3
`
	oldConfiguration = "apiServer:\n  extraArgs:\n    - name: shutdown-delay-duration\n      value: 3s\nkind: ClusterConfiguration\n"
	newConfiguration = `apiServer:
  extraArgs:
    - name: shutdown-delay-duration
      value: 3s
    - name: encryption-provider-config
      value: /etc/kubernetes/pki/encryption.yaml
    - name: encryption-provider-config-automatic-reload
      value: "true"
kind: ClusterConfiguration
`
)

// An API server without keys gets them once, with those of later control planes.
func TestSetEncryptionKeys(t *testing.T) {
	k, h := setUp(t)
	if keys, serves, err := k.EncryptionKeys(); serves || err != nil || !keys.None() {
		t.Errorf("before there is an API server: %v, %t, %v", keys, serves, err)
	}
	h.node()
	h.leave(layout.KubernetesPKI+"/ca.crt", "x")
	h.leave(layout.APIServer, oldManifest)
	if _, err := k.WriteConfigMap(t.Context(), configurationMap, map[string]string{config.ClusterKind: oldConfiguration}, ""); err != nil {
		t.Fatal(err)
	}
	if keys, serves, err := k.EncryptionKeys(); !serves || err != nil || !keys.None() {
		t.Errorf("without keys: %v, %t, %v", keys, serves, err)
	}
	given := encryption.Keys{}.Add()
	for range 2 {
		if err := k.SetEncryptionKeys(t.Context(), given); err != nil {
			t.Fatal(err)
		}
		if manifest := h.read(layout.APIServer); !strings.HasSuffix(manifest, newManifest) {
			t.Errorf("the API server runs by\n%s", manifest)
		}
		if data, _, err := k.ConfigMap(t.Context(), configurationMap); err != nil || data[config.ClusterKind] != newConfiguration {
			t.Errorf("later ones run by %v\n%s", err, data[config.ClusterKind])
		}
		if keys, serves, err := k.EncryptionKeys(); !serves || err != nil || !keys.Equal(given) {
			t.Errorf("%v, %t, %v, want %v", keys, serves, err, given)
		}
		given = given.Add()
	}
	if err := os.Remove(filepath.Join(h.root, layout.Encryption)); err != nil {
		t.Fatal(err)
	}
	if _, _, err := k.EncryptionKeys(); !errors.Is(err, errNoKeys) {
		t.Errorf("the file is gone: %v", err)
	}
	h.leave(layout.APIServer, strings.Replace(oldManifest, "--etcd-servers=", "--encryption-provider-config=/etc/kms.yaml --", 1))
	if _, _, err := k.EncryptionKeys(); err == nil || !strings.Contains(err.Error(), "which muster does not manage") {
		t.Errorf("with a file of its operator: %v", err)
	}
}

func TestWithExtraArgs(t *testing.T) {
	for name, row := range map[string]struct{ configuration, want string }{
		"none":         {"kind: ClusterConfiguration\n", "kind: ClusterConfiguration\napiServer:\n  extraArgs:\n    - name: a\n      value: b\n"},
		"empty":        {"apiServer: {}\n", "apiServer: {extraArgs: [{name: a, value: b}]}\n"},
		"null":         {"apiServer:\n  extraArgs:\n", "apiServer:\n  extraArgs:\n    - name: a\n      value: b\n"},
		"there":        {"apiServer:\n  extraArgs: [{name: a, value: c}]\n", ""},
		"a former one": {"apiServer:\n  extraArgs: {a: b}\n", "apiServer.extraArgs must be a list"},
		"nothing":      {"", "kubeadm ClusterConfiguration not found"},
	} {
		got, err := config.Apply([]byte(row.configuration), func(c *yaml.Node) (bool, error) {
			return config.AddAPIServerFlags(c, []config.Arg{{Name: "a", Value: "b"}})
		})
		if string(got) != row.want && (err == nil || !strings.Contains(err.Error(), row.want)) {
			t.Errorf("%s: %v\n%s\nwant\n%s", name, err, got, row.want)
		}
	}
}

// etcdSecrets is an API server with 3 Secrets on pages of 2. The second page has to be
// asked for again, one Secret is busy, and one is gone.
type etcdSecrets struct {
	standin.Server
	config  string // sha256 of what it runs with
	busy    int
	touched []string
}

func (s *etcdSecrets) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.URL.Path == "/metrics":
		fmt.Fprintf(w, "# TYPE x gauge\nx 1\napiserver_encryption_config_controller_last_config_info{apiserver_id_hash=\"sha256:1\",hash=\"sha256:%s\"} 1\n", s.config)
	case r.Method == http.MethodPatch:
		if s.busy--; s.busy == 0 {
			w.WriteHeader(http.StatusConflict)
			return
		}
		if strings.HasSuffix(r.URL.Path, "/gone") {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		s.touched = append(s.touched, r.URL.Path)
		fmt.Fprint(w, "{}")
	case r.URL.Path != "/api/v1/secrets" || !strings.Contains(r.Header.Get("Accept"), "as=PartialObjectMetadataList"):
		w.WriteHeader(http.StatusNotAcceptable)
	case r.URL.Query().Get("continue") == "":
		fmt.Fprint(w, `{"metadata":{"continue":"old","remainingItemCount":1},"items":[{"metadata":{"namespace":"default","name":"a"}},{"metadata":{"namespace":"default","name":"gone"}}]}`)
	case r.URL.Query().Get("continue") == "old":
		w.WriteHeader(http.StatusGone)
		fmt.Fprint(w, `{"kind":"Status","message":"The provided continue parameter is too old","metadata":{"continue":"new"}}`)
	default:
		fmt.Fprint(w, `{"metadata":{},"items":[{"metadata":{"namespace":"kube-system","name":"bootstrap-token-abcdef"}}]}`)
	}
}

func TestRewriteSecrets(t *testing.T) {
	k, h := setUp(t)
	h.node()
	s := &etcdSecrets{busy: 1}
	h.api.Config.Handler = s
	next, written, left, err := k.RewriteSecrets(t.Context(), "")
	if err != nil || next != "old" || written != 2 || left != 1 {
		t.Errorf("%q, %d, %d, %v", next, written, left, err)
	}
	if next, written, left, err = k.RewriteSecrets(t.Context(), next); err != nil || next != "" || written != 1 || left != 0 {
		t.Errorf("%q, %d, %d, %v", next, written, left, err)
	}
	if want := []string{"/api/v1/namespaces/default/secrets/a", "/api/v1/namespaces/kube-system/secrets/bootstrap-token-abcdef"}; !slices.Equal(s.touched, want) {
		t.Errorf("written: %v, want %v", s.touched, want)
	}
}

func TestEncryptionLoaded(t *testing.T) {
	k, h := setUp(t)
	h.node()
	s := &etcdSecrets{}
	h.leave(layout.APIServer, oldManifest)
	h.api.Config.Handler = http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}) // ready
	if loaded, err := k.EncryptionLoaded(t.Context()); !loaded || err != nil {
		t.Errorf("one without keys: %t, %v", loaded, err)
	}
	h.api.Config.Handler = s
	data, err := encryption.New().Configuration()
	if err != nil {
		t.Fatal(err)
	}
	h.leave(layout.Encryption, string(data))
	h.leave(layout.APIServer, strings.Replace(oldManifest, "--etcd", "--encryption-provider-config=/etc/kubernetes/pki/encryption.yaml\n        - --etcd", 1))
	for config, want := range map[string]bool{"": false, "another": false, fmt.Sprintf("%x", sha256.Sum256(data)): true} {
		s.config = config
		if loaded, err := k.EncryptionLoaded(t.Context()); loaded != want || err != nil {
			t.Errorf("%q: %t, %v", config, loaded, err)
		}
	}
	h.api.Close()
	if loaded, err := k.EncryptionLoaded(t.Context()); loaded || err == nil {
		t.Errorf("one that does not answer: %t, %v", loaded, err)
	}
}
