package kubeadm

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/etcd"
	"github.com/mustermetal/muster/pkg/layout"
)

var (
	fromSnapshot = election.Life{Number: 1, Snapshot: "5f1c"}
	inSnapshot   = Unpacked(fromSnapshot.Snapshot)
)

const (
	encryptsByMuster = "--encryption-provider-config=" + layout.Encryption
	kmsVolume        = `    volumeMounts: [{name: kms, mountPath: /kms, readOnly: true}, {name: k8s-certs, mountPath: /etc/kubernetes/pki}]
  volumes:
  - {name: kms, hostPath: {path: /etc/kms, type: DirectoryOrCreate}}
  - {name: k8s-certs, hostPath: {path: /etc/kubernetes/pki}}
`
)

func podWith(image string, flags ...string) string {
	return fmt.Sprintf("spec:\n  containers:\n  - image: registry.k8s.io/%s\n    command: [program, %s]\n", image, strings.Join(flags, ", "))
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// leaveDatabase leaves a sparse file.
func (h *host) leaveDatabase(path string, size int64) {
	h.leave(path, "")
	noError(h.t, os.Truncate(filepath.Join(h.root, path), size))
}

func sameYAML(t *testing.T, want, got string) {
	t.Helper()
	var a, b any
	noError(t, yaml.Unmarshal([]byte(want), &a))
	noError(t, yaml.Unmarshal([]byte(got), &b))
	if diff := cmp.Diff(a, b); diff != "" {
		t.Error(diff)
	}
}

func TestReconcile(t *testing.T) {
	k, h := setUp(t)
	k.Cluster.Spec.Kubernetes.CertSANs, k.Cluster.Spec.Network.ElasticIPs = []string{"api.example.net"}, nil
	h.leave(inSnapshot+layout.APIServer, podWith("kube-apiserver:v1.35.8", "--advertise-address=10.0.0.1", "--bind-address=10.0.0.1", "--removed=1", "--changed=1", "--manifest-only=1"))
	h.leave(inSnapshot+etcdManifest, podWith("etcd:3.5.21-0", "--name=cp1", "--experimental-initial-corrupt-check=true"))
	h.leave(layout.APIServer, podWith("kube-apiserver:v1.36.3", "--advertise-address=10.0.0.1", "--bind-address=10.0.0.1", "--changed", "10.0.0.15", "--manifest-only=1", "--twice=a", "--twice=b", "--switch", encryptsByMuster)+kmsVolume)
	h.leave(etcdManifest, podWith("etcd:3.6.8-0", "--name=cp1", "--initial-cluster-state=existing", "--feature-gates=InitialCorruptCheck=true", "--quota-backend-bytes=8589934592"))
	const rewound = `kubernetesVersion: v1.35.8
clusterName: kept
apiServer: {extraArgs: [{name: removed, value: "1"}, {name: changed, value: "1"}, {name: untouched, value: "1"}]}
etcd: {local: {dataDir: /var/lib/etcd}}
`
	noError(t, k.putEncryption(encryption.New()))
	r := Restorer{Kubeadm: k}
	got, err := r.Reconcile(rewound, "v1.36.3", fromSnapshot)
	noError(t, err)
	sameYAML(t, `kubernetesVersion: v1.36.3
clusterName: kept
apiServer:
  certSANs: [127.0.0.1, api.example.net]
  extraArgs: [{name: untouched, value: "1"}, {name: encryption-provider-config, value: `+layout.Encryption+`}, {name: changed, value: 10.0.0.15},
    {name: switch, value: "true"}, {name: twice, value: a}, {name: twice, value: b}]
  extraVolumes: [{name: kms, hostPath: /etc/kms, mountPath: /kms, readOnly: true, pathType: DirectoryOrCreate}]
etcd: {local: {dataDir: /var/lib/etcd, extraArgs: [{name: quota-backend-bytes, value: "8589934592"}]}}
`, got)
	if again, err := r.Reconcile(got, "v1.36.3", fromSnapshot); err != nil || again != got {
		t.Errorf("the second run changed it: %v\n%s", err, again)
	}

	// An operator's change that has not reached the manifests yet stays.
	const edited = "apiServer: {extraArgs: [{name: encryption-provider-config, value: /kms/config}]}\netcd: {local: {extraArgs: [{name: quota-backend-bytes, value: '9000000000'}]}}\n"
	if got, err := r.Reconcile(edited, "", election.Life{}); err != nil || got != edited {
		t.Errorf("%v\n%s", err, got)
	}

	h.leave(layout.APIServer, h.read(inSnapshot+layout.APIServer))
	if got, err := r.Reconcile(got, "", fromSnapshot); err != nil || strings.Contains(got, encryption.ConfigFlag) {
		t.Errorf("joining control planes would wait for keys that nobody has: %v\n%s", err, got)
	}
}

// kubeadm must not write manifests from a kubeadm-config that a restore has rewound.
func TestUpgradeKeepsEncryptionAndQuota(t *testing.T) {
	s := toUpgrade(t)
	s.u.share = nil
	s.leave(layout.APIServer, podWith("kube-apiserver:"+was, encryptsByMuster))
	s.leave(etcdManifest, podWith("etcd:3.6.8-0", "--quota-backend-bytes=8589934592"))
	noError(t, s.u.putEncryption(encryption.New()))
	noError(t, s.u.layUpgrade(t.Context(), self, &upgradeFile{To: next}))
	data, _, err := s.u.ConfigMap(t.Context(), configurationMap)
	if text := data[config.ClusterKind]; err != nil || !strings.Contains(text, layout.Encryption) || !strings.Contains(text, "8589934592") {
		t.Errorf("%v\n%s", err, text)
	}
}

// After a restore of a snapshot from before encryption, only some control planes may have keys.
func TestUpgradeWithUnevenKeys(t *testing.T) {
	const plain = "kubernetesVersion: " + was
	const encrypted = plain + `\napiServer: {extraArgs: [{name: encryption-provider-config, value: ` + layout.Encryption + `}]}`
	for name, row := range map[string]struct {
		keys    encryption.Keys
		stored  string
		refused bool
	}{
		"keys that only decrypt":       {encryption.New().DecryptOnly(), plain, true},
		"no keys":                      {encryption.Keys{}, encrypted, true},
		"encryption is being enabled":  {encryption.New().DecryptOnly(), encrypted, false},
		"a cluster without encryption": {encryption.Keys{}, plain, false},
	} {
		s := toUpgrade(t)
		s.u.share = nil
		s.api.objects.Set(mirrorPath.Object(configurationMap).String(), `{"metadata":{"name":"kubeadm-config"},"data":{"ClusterConfiguration":"`+row.stored+`"}}`)
		s.leave(layout.APIServer, podWith("kube-apiserver:"+was))
		if !row.keys.None() {
			noError(t, Restorer{Kubeadm: s.u.Kubeadm}.AdoptKeys(row.keys))
		}
		err := s.u.layUpgrade(t.Context(), self, &upgradeFile{To: next})
		if (err != nil) != row.refused || err != nil && (!errors.As(err, new(hindered)) || !strings.Contains(err.Error(), "bootstrap rotate encryption --yes")) {
			t.Errorf("%s: %v", name, err)
		}
		data, _, err := s.u.ConfigMap(t.Context(), configurationMap)
		if err != nil || strings.Contains(data[config.ClusterKind], layout.Encryption) != (row.stored == encrypted) {
			t.Errorf("%s: %v, kubeadm-config has\n%s", name, err, data[config.ClusterKind])
		}
	}
}

// The manifests of two servers also differ in what is local to each.
func TestReconcileIgnoresAnotherServersManifests(t *testing.T) {
	k, h := setUp(t)
	h.leave(inSnapshot+layout.APIServer, podWith("kube-apiserver:v1.36.3", "--advertise-address=10.0.0.2", "--shared=1"))
	h.leave(layout.APIServer, podWith("kube-apiserver:v1.36.3", "--advertise-address=10.0.0.1", "--only-here=1")+kmsVolume)
	h.leave(etcdManifest, podWith("etcd:3.6.8-0"))
	got, err := Restorer{Kubeadm: k}.Reconcile("apiServer: {extraArgs: [{name: shared, value: '1'}]}\n", "", fromSnapshot)
	if err != nil || !strings.Contains(got, "shared") || strings.Contains(got, "only-here") || strings.Contains(got, "/kms") {
		t.Errorf("%v\n%s", err, got)
	}
}

// The keys arrive while an upgrade holds the former manifests in its memory.
func TestRollbackKeepsEncryption(t *testing.T) {
	for name, row := range map[string]struct{ current, want string }{
		"it has the flags":    {newManifest, newManifest},
		"kubeadm moved it":    {"", newManifest},
		"turned off, by hand": {oldManifest, oldManifest},
	} {
		k, h := setUp(t)
		f := &upgradeFile{Former: map[string][]byte{layout.APIServer: []byte(oldManifest)}}
		noError(t, Restorer{Kubeadm: k}.AdoptKeys(encryption.New()))
		if row.current != "" {
			h.leave(layout.APIServer, row.current)
		}
		noError(t, (&Upgrades{Kubeadm: k}).layFormer(f, manifests()))
		if got := h.read(layout.APIServer); !strings.HasSuffix(got, row.want) {
			t.Errorf("%s:\n%s", name, got)
		}
	}
}

func TestCheckRestore(t *testing.T) {
	const quota = "--quota-backend-bytes="
	for name, row := range map[string]struct {
		size, free      int64
		etcd, apiServer string // this server's manifest, and the snapshot's
		want            string
	}{
		"fits":              {1 << 30, 2 << 30, podWith("etcd:3.6.8-0"), "", ""},
		"no room":           {1 << 30, 1 << 30, podWith("etcd:3.6.8-0"), "", "needs 1152 MiB in /var/lib/etcd, but only 1024 MiB are free"},
		"over the default":  {3 << 30, 1 << 40, podWith("etcd:3.6.8-0"), "", "quota is 2048 MiB, so the restored etcd would reject writes; set " + quota + "4294967296"},
		"raised by hand":    {3 << 30, 1 << 40, podWith("etcd:3.6.8-0", quota+"4294967296"), "", ""},
		"no quota":          {3 << 30, 1 << 40, podWith("etcd:3.6.8-0", quota+"-1"), "", ""},
		"an earlier etcd":   {1 << 20, 1 << 40, podWith("etcd:3.5.21-0"), "", "from etcd 3.6, which this server's etcd 3.5 cannot open"},
		"an earlier patch":  {1 << 20, 1 << 40, podWith("etcd:3.6.4-0"), "", ""},
		"a new server":      {3 << 30, 1 << 40, "", podWith("kube-apiserver:v1.36.3", encryptsByMuster, "--audit-log-path=/kms/log") + kmsVolume, ""},
		"a file is missing": {1 << 20, 1 << 40, "", podWith("kube-apiserver:v1.36.3", "--encryption-provider-config=/kms/kms.yaml") + kmsVolume, "nor on this server: /etc/kms/kms.yaml;"},
		"kubeadm writes it": {1 << 20, 1 << 40, "", podWith("kube-apiserver:v1.36.3", "--kubeconfig=/kms/scheduler.conf", "--authentication-kubeconfig=/kms/controller-manager.conf") +
			strings.Replace(kmsVolume, "/etc/kms, type: DirectoryOrCreate", "/etc/kubernetes, type: Directory", 1), ""},
		"it was put there": {1 << 20, 1 << 40, "", podWith("kube-apiserver:v1.36.3", "--encryption-provider-config=/kms/there.yaml") + kmsVolume, ""},
	} {
		h := &host{t: t, root: t.TempDir()}
		h.leaveDatabase(databaseOf(fromSnapshot), row.size)
		h.leave(inSnapshot+etcdManifest, podWith("etcd:3.6.8-0"))
		h.leave("/etc/kms/there.yaml", "x")
		if row.etcd != "" {
			h.leave(etcdManifest, row.etcd)
		} else {
			h.leave(inSnapshot+layout.APIServer, row.apiServer)
		}
		err := Restorer{Kubeadm: &Kubeadm{Root: h.root}}.Check(fromSnapshot, row.free)
		if (err == nil) != (row.want == "") || err != nil && !strings.Contains(err.Error(), row.want) {
			t.Errorf("%s: %v, want %q", name, err, row.want)
		}
	}
}

// toRebuild is a new server with the unpacked snapshot of another one.
func toRebuild(t *testing.T, size int64) (Restorer, *host) {
	t.Helper()
	k, h := setUp(t)
	noError(t, os.CopyFS(filepath.Join(h.root, inSnapshot, layout.PKI), os.DirFS(filepath.Join(h.root, layout.PKI))))
	_, err := Lay(h.a, filepath.Join(h.root, inSnapshot, layout.KubernetesPKI), write)
	noError(t, err)
	h.leaveDatabase(databaseOf(fromSnapshot), size)
	h.node()
	noError(t, os.Remove(filepath.Join(h.root, etcdManifest)))
	return Restorer{Kubeadm: k}, h
}

// rebuildConfig is what Rebuild gives kubeadm.
func rebuildConfig(t *testing.T, r Restorer, h *host) string {
	t.Helper()
	h.fail[layout.UnitKubeadmRestore] = context.Canceled // which leaves the file
	if err := r.Rebuild(t.Context(), self, fromSnapshot); !slices.Contains(h.started, layout.UnitKubeadmRestore) {
		t.Fatal(err)
	}
	return h.read(layout.RestoreConfig)
}

func TestRebuildUsesTheSnapshotsManifests(t *testing.T) {
	for size, quota := range map[int64]string{3 << 30: "4294967296", 4 << 30: "6442450944"} {
		r, h := toRebuild(t, size)
		h.leave(inSnapshot+layout.APIServer, podWith("kube-apiserver:v1.36.3", "--encryption-provider-config=/kms/kms.yaml")+kmsVolume)
		h.leave(inSnapshot+etcdManifest, podWith("etcd:3.6.8-0", "--name=cp2", "--quota-backend-bytes=4294967296"))
		h.leave(inSnapshot+layout.KubernetesPKI+"/oidc/ca.pem", "by hand")
		h.leave(inSnapshot+layout.KubernetesPKI+"/apiserver.key", "of cp2")
		config := rebuildConfig(t, r, h)
		for _, want := range []string{`value: "` + quota + `"`, "value: /kms/kms.yaml", "hostPath: /etc/kms", "kind: KubeletConfiguration"} {
			if !strings.Contains(config, want) || strings.Contains(config, "cp2") {
				t.Errorf("%d bytes: want %q, and nothing of cp2:\n%s", size, want, config)
			}
		}
		if h.read(layout.KubernetesPKI+"/oidc/ca.pem") != "by hand" || h.read(layout.KubernetesPKI+"/apiserver.key") != "" {
			t.Error("only files that were added by hand are to be copied")
		}
	}
}

// What kubeadm writes on the new server has the flags of the saved one, with its own address.
func TestRebuildDryRun(t *testing.T) {
	kubeadm := real(t)
	manifestsOf := func(config string) string {
		dir := t.TempDir()
		noError(t, os.WriteFile(dir+"/config.yaml", []byte(strings.ReplaceAll(config, layout.KubeadmPatches, t.TempDir())), 0o600))
		for _, phase := range []string{"control-plane all", "etcd local"} {
			cmd := exec.CommandContext(t.Context(), kubeadm, strings.Fields("init phase "+phase+" --dry-run --config "+dir+"/config.yaml")...)
			cmd.Env = append(os.Environ(), "KUBEADM_INIT_DRYRUN_DIR="+dir)
			if said, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("%v\n%s", err, said)
			}
		}
		return dir
	}
	lines := func(manifest string) []string { return slices.Sorted(strings.Lines(manifest)) }
	r, h := toRebuild(t, 3<<30)
	token, err := NewToken(rand.Reader)
	noError(t, err)
	file, err := InitConfig(InitInput{Cluster: r.Kubeadm.Cluster, Node: self, Token: token})
	noError(t, err)
	byHand := config.Chain(config.MergeSettings(config.EtcdPod, config.Settings{}, config.Settings{Args: map[string][]string{config.BackendQuotaFlag: {"8589934592"}}}),
		config.MergeSettings(config.APIServerPod, config.Settings{}, config.Settings{
			Args:    map[string][]string{"enable-admission-plugins": {"NodeRestriction,AlwaysPullImages"}},
			Volumes: map[string]config.Volume{"kms": {Name: "kms", HostPath: "/etc/kms", MountPath: "/kms", ReadOnly: true, PathType: "DirectoryOrCreate"}},
		}))
	file, err = config.ApplyToInit(file, byHand)
	noError(t, err)
	before := manifestsOf(string(file))
	for _, p := range config.StaticPods {
		data, err := os.ReadFile(filepath.Join(before, filepath.Base(p.Manifest)))
		noError(t, err)
		h.leave(inSnapshot+p.Manifest, strings.NewReplacer(self.Private.String(), "10.99.14.77", self.Name, "cp9").Replace(string(data)))
	}
	after := manifestsOf(rebuildConfig(t, r, h))
	for _, p := range config.StaticPods {
		want, _ := os.ReadFile(filepath.Join(before, filepath.Base(p.Manifest)))
		got, _ := os.ReadFile(filepath.Join(after, filepath.Base(p.Manifest)))
		if diff := cmp.Diff(lines(string(want)), lines(string(got))); diff != "" {
			t.Errorf("%s: %s", p.Manifest, diff)
		}
	}
}

func TestRenewedCAs(t *testing.T) {
	r, h := toRebuild(t, 0)
	_, err := Lay(h.a, filepath.Join(h.root, layout.KubernetesPKI), write)
	noError(t, err)
	if got, err := r.renewedCAs(fromSnapshot); err != nil || got != nil {
		t.Errorf("without a renewal: %s, %v", got, err)
	}
	renewal := CARenewal{Kubeadm: r.Kubeadm}
	certificates, _, err := renewal.Issue(time.Now().AddDate(1, 0, 0))
	noError(t, err)
	noError(t, renewal.write(certificates, true))
	if got, err := r.renewedCAs(fromSnapshot); err != nil || string(got) != string(certificates) {
		t.Errorf("after a renewal: %s, %v", got, err)
	}
}

// A real etcd restored from a full one refuses writes, whatever its quota, until the alarm is cleared.
func TestRestoredAlarmIsCleared(t *testing.T) {
	if testing.Short() {
		t.Skip("it starts etcd twice")
	}
	bin, dir := filepath.Dir(real(t)), t.TempDir()
	g := etcd.New(etcd.Deps{URL: "http://etcd", HTTP: &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", dir+"/client:1")
	}}}})
	put := func() error {
		return g.Call(t.Context(), "/v3/kv/put", map[string][]byte{"key": {1}, "value": {1}}, nil)
	}
	start := func(data string) (stop func()) {
		cmd := exec.CommandContext(t.Context(), bin+"/etcd", "--data-dir="+data, "--listen-client-urls=unix://client:1", "--advertise-client-urls=unix://client:1", "--listen-peer-urls=unix://peer:1")
		cmd.Dir = dir
		noError(t, cmd.Start())
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		noError(t, awaitSteady(ctx, 0, func(ctx context.Context) error {
			return g.Call(ctx, "/v3/kv/range", map[string][]byte{"key": {1}}, nil)
		}))
		return func() { cmd.Process.Signal(os.Interrupt); cmd.Wait() }
	}
	stop := start("full")
	noError(t, g.Call(t.Context(), "/v3/maintenance/alarm", map[string]string{"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": "18446744073709551000"}, nil))
	stop()
	noError(t, exec.Command(bin+"/etcdutl", "snapshot", "restore", dir+"/full/member/snap/db", "--skip-hash-check", "--data-dir", dir+"/restored").Run())
	defer start("restored")()
	if err := put(); err == nil || !strings.Contains(err.Error(), "space exceeded") {
		t.Fatalf("before the alarm is cleared: %v", err)
	}
	noError(t, g.ClearNoSpaceAlarms(t.Context()))
	noError(t, put())
}
