package kubeadm

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// upgraded is a control plane whose units write what kubeadm upgrade writes. Its programs
// are files that hold their version.
type upgraded struct {
	*host
	u        *Upgrades
	kubeadm  func() error // what its run comes to; nil: it upgrades
	standing error        // why the control plane does not stand
	kubelet  string       // the version that runs, as Kubernetes knows it
	bad      string       // a version of the kubelet that does not start
	other    bool         // another member of etcd is away
}

const was, next = "v1.36.3", "v1.36.4"

func (s *upgraded) Start(_ context.Context, unit string) error {
	s.started = append(s.started, unit)
	if s.kubeadm != nil {
		return s.kubeadm()
	}
	s.upgrade()
	return nil
}

func (s *upgraded) upgrade() {
	for _, path := range append(manifests()[1:], kubeletFiles...) {
		s.leave(path, "version: "+next+"\n")
	}
}

func (s *upgraded) Restart(context.Context, string) error {
	for _, path := range kubeletFiles { // as kubelet.service does
		_ = os.Rename(filepath.Join(s.root, layout.KubeletStaged, filepath.Base(path)), filepath.Join(s.root, path))
	}
	if strings.Contains(s.read(etcdManifest), "existing") {
		s.t.Error("the kubelet restarts while it replaces etcd")
	}
	if is := s.read(layout.Local.Bin() + "/kubelet"); is != s.bad {
		s.kubelet = is
	}
	return nil
}

// Began: etcd runs since its manifest has all its arguments.
func (s *upgraded) Began(context.Context, string) (time.Time, error) {
	return time.Unix(int64(len(s.read(etcdManifest))), 0), nil
}

func (s *upgraded) End(context.Context, string) error { return errors.New("the kubelet ends them") }

func (s *upgraded) read(path string) string {
	s.t.Helper()
	data, err := os.ReadFile(filepath.Join(s.root, path))
	if err != nil {
		s.t.Error(err)
	}
	return string(data)
}

func (s *upgraded) run(_ context.Context, name string, args ...string) ([]byte, error) {
	version := s.read(name)
	if args[0] == "config" {
		etcd := map[string]string{was: "3.6.8-0", next: "3.6.8-0", "v1.37.1": "3.7.0-0"}[version]
		return fmt.Appendf(nil, "registry.k8s.io/kube-apiserver:%s\nregistry.k8s.io/etcd:%s\n", version, etcd), nil
	}
	return []byte("Kubernetes " + version + "\n"), nil
}

func toUpgrade(t *testing.T) *upgraded {
	t.Helper()
	k, h := setUp(t)
	s := &upgraded{host: h, kubelet: was}
	h.node()
	h.leave(etcdManifest, "spec: {containers: [{image: 'registry.k8s.io/etcd:3.6.8-0', command: [etcd, --name=cp1]}]}\n")
	for _, path := range append(manifests()[1:], kubeletFiles...) {
		h.leave(path, "version: "+was+"\n")
	}
	for _, version := range []string{next, "v1.37.1"} {
		for _, name := range []string{"kubeadm", "kubelet", "kubectl"} {
			h.leave(layout.Versions+"/"+version+"/"+name, version)
			h.leave(layout.Local.Bin()+"/"+name, was)
		}
	}
	h.api.objects.Set(mirrorPath.Object(configurationMap).String(), `{"metadata":{"name":"kubeadm-config"},"data":{"ClusterConfiguration":"kubernetesVersion: `+was+`\n"}}`)
	k.Units = s
	s.u = &Upgrades{
		Kubeadm: k, Prefix: layout.Local, Run: s.run, Containers: s, Now: time.Now,
		healthy: func(context.Context) error { return s.standing },
		members: func(context.Context) ([]plan.EtcdMember, error) {
			return []plan.EtcdMember{{Name: "cp1", Healthy: true}, {Name: "cp2", Healthy: !s.other}}, nil
		},
		node: func(context.Context, string) (Node, bool, error) {
			return Node{Name: "cp1", Ready: true, Version: s.kubelet}, true, nil
		},
		share: func(_ context.Context, change config.Edit) error { // the API server's certificate is not valid in virtual time
			_, err := config.Apply([]byte("kubernetesVersion: "+was), change)
			return err
		},
	}
	return s
}

// end goes on in virtual time until the upgrade is over, and returns how it ended and what
// hindered it.
func (s *upgraded) end() (last plan.UpgradeState, hindered []string) {
	s.t.Helper()
	synctest.Test(s.t, func(t *testing.T) {
		for range 20 {
			if err := s.u.GoOn(t.Context(), self); err != nil {
				hindered = append(hindered, err.Error())
			}
			var err error
			if last, err = s.u.Last(); err != nil {
				t.Fatal(err)
			}
			if !last.UnderWay() {
				return
			}
		}
		t.Fatalf("it does not end: %+v, %q", last, hindered)
	})
	return last, hindered
}

func (s *upgraded) begin(to string) {
	s.t.Helper()
	if err := s.u.Begin(s.t.Context(), to); err != nil {
		s.t.Fatal(err)
	}
}

// state is what is on the disk of it.
func (s *upgraded) state() map[string]string {
	out := map[string]string{}
	for _, path := range slices.Concat(manifests()[1:], kubeletFiles, []string{layout.Local.Bin() + "/kubelet", layout.Local.Bin() + "/kubeadm", layout.Local.Bin() + "/kubectl"}) {
		out[filepath.Base(path)] = strings.TrimPrefix(strings.TrimSpace(s.read(path)), "version: ")
	}
	return out
}

func all(version string) map[string]string {
	out := map[string]string{}
	for _, name := range []string{"kube-apiserver.yaml", "kube-controller-manager.yaml", "kube-scheduler.yaml", "config.yaml", "kubeadm-flags.env", "kubelet", "kubeadm", "kubectl"} {
		out[name] = version
	}
	return out
}

func TestUpgrade(t *testing.T) {
	s := toUpgrade(t)
	s.leave(layout.Kubernetes+"/tmp/kubeadm-backup-etcd-1/member/snap/db", "all Secrets")
	etcd := s.read(etcdManifest)
	s.begin(next)
	last, hindered := s.end()
	if last.Stage != plan.UpgradeDone || last.From != was || last.To != next || hindered != nil {
		t.Errorf("%+v, %q", last, hindered)
	}
	if diff := cmp.Diff(all(next), s.state()); diff != "" {
		t.Error(diff)
	}
	if got, want := s.read(layout.UpgradeEnv), "KUBEADM=/var/lib/muster/kubernetes/v1.36.4/kubeadm\nWORK=apply --yes\n"; got != want {
		t.Errorf("the unit runs %q, expected %q", got, want)
	}
	if config := s.read(layout.UpgradeConfig); strings.Contains(config, "etcdUpgrade: true") || !strings.Contains(config, "directory: "+layout.KubeadmPatches) {
		t.Errorf("kubeadm is told:\n%s", config)
	}
	if manifest := s.read(etcdManifest); manifest != etcd {
		t.Errorf("etcd was restarted, although its version stays:\n%s", manifest)
	}
	for _, path := range []string{layout.Local.Bin() + "/kubelet.former", layout.Kubernetes + "/tmp/kubeadm-backup-etcd-1"} {
		if _, err := os.Stat(filepath.Join(s.root, path)); err == nil {
			t.Errorf("%s is still there", path)
		}
	}
}

// The first control plane has applied the version: others follow it. Where etcd's version
// changes, it is upgraded too.
func TestUpgradeFollows(t *testing.T) {
	s := toUpgrade(t)
	s.api.objects.Set(mirrorPath.Object(configurationMap).String(), `{"metadata":{"name":"kubeadm-config"},"data":{"ClusterConfiguration":"kubernetesVersion: v1.37.1\n"}}`)
	s.kubeadm = func() error {
		s.upgrade()
		s.leave(etcdManifest, strings.Replace(s.read(etcdManifest), "3.6.8", "3.7.0", 1))
		return nil
	}
	s.begin("v1.37.1")
	s.kubelet = "v1.37.1"
	if last, _ := s.end(); last.Stage != plan.UpgradeDone {
		t.Errorf("%+v", last)
	}
	if env, config := s.read(layout.UpgradeEnv), s.read(layout.UpgradeConfig); !strings.HasSuffix(env, "WORK=node\n") || !strings.Contains(config, "etcdUpgrade: true") {
		t.Errorf("the unit gets %q and\n%s", env, config)
	}
	if manifest := s.read(etcdManifest); !strings.Contains(manifest, "--initial-cluster-state=existing") {
		t.Errorf("without its data etcd would found a cluster:\n%s", manifest)
	}
}

// Whatever was interrupted, the upgrade goes on: kubeadm moves a manifest away before it lays
// the next, and a power loss leaves files without their content.
func TestUpgradeGoesOn(t *testing.T) {
	for name, cut := range map[string]func(s *upgraded){
		"before kubeadm":                func(*upgraded) {},
		"between two manifests":         func(s *upgraded) { _ = os.Remove(filepath.Join(s.root, layout.APIServer)) },
		"a manifest is empty":           func(s *upgraded) { s.leave(layout.APIServer, "") },
		"etcd's manifest is away":       func(s *upgraded) { _ = os.Remove(filepath.Join(s.root, etcdManifest)) },
		"the kubelet's flags are empty": func(s *upgraded) { s.leave(kubeletFiles[1], "") },
		"after kubeadm":                 func(s *upgraded) { s.upgrade() },
		"a kubelet half copied":         func(s *upgraded) { s.leave(layout.Local.Bin()+"/.kubelet.part", "v1.3") },
		"the new kubelet is there":      func(s *upgraded) { s.exchanged() },
		"the former one is kept":        func(s *upgraded) { s.leave(layout.Local.Bin()+"/kubelet.former", was) },
		"kubeadm fails, then works": func(s *upgraded) {
			s.kubeadm = func() error { s.kubeadm = nil; return errors.New("the test Job did not complete") }
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := toUpgrade(t)
			s.begin(next)
			cut(s)
			started := s.kubeadm
			s.u.Units = s
			if started == nil {
				s.kubeadm = func() error { // it needs all pods
					for _, path := range append(manifests(), kubeletFiles...) {
						if s.read(path) == "" {
							return errors.New(path + " is not there")
						}
					}
					s.upgrade()
					return nil
				}
			}
			if last, hindered := s.end(); last.Stage != plan.UpgradeDone {
				t.Errorf("%+v, %q", last, hindered)
			}
			if diff := cmp.Diff(all(next), s.state()); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func (s *upgraded) exchanged() {
	s.leave(layout.Local.Bin()+"/kubelet.former", was)
	s.leave(layout.Local.Bin()+"/kubelet", next)
}

// What does not do leaves the former version, and says why.
func TestUpgradeGoesBack(t *testing.T) {
	newPlane := all(was)
	for _, name := range []string{"kube-apiserver.yaml", "kube-controller-manager.yaml", "kube-scheduler.yaml"} {
		newPlane[name] = next
	}
	const log = "starting kubeadm-upgrade.service: the main process exited with 1 (result exit-code); its last log lines:\n  [upgrade/staticpods] Preparing\n  error: couldn't upgrade control plane: static Pod hash for component kube-apiserver did not change"
	for name, c := range map[string]struct {
		fail func(s *upgraded)
		why  string
		want map[string]string
		runs int // of kubeadm
	}{
		"a component does not come up": {func(s *upgraded) {
			s.kubeadm = func() error { return errors.New(log) }
		}, "kubeadm upgrade: couldn't upgrade control plane: static Pod hash for component kube-apiserver did not change", all(was), 1},
		"kubeadm never gets that far": {func(s *upgraded) {
			s.kubeadm = func() error { return errors.New("no images") }
		}, "no images", all(was), upgradeTries},
		"kubeadm was killed, and the control plane is down": {func(s *upgraded) {
			s.kubeadm = func() error { s.upgrade(); s.standing = errors.New("connection refused"); return errors.New("killed") }
		}, "the local API server is not healthy: connection refused: timed out after 5m0s", all(was), 1},
		"the kubelet does not start": {func(s *upgraded) { s.bad = next },
			"kubelet v1.36.4 has not reported node status; see journalctl -u kubelet: timed out after 3m0s", newPlane, 1},
	} {
		t.Run(name, func(t *testing.T) {
			s := toUpgrade(t)
			s.begin(next)
			c.fail(s)
			last, _ := s.end()
			if last.Stage != plan.UpgradeReturned || last.Why != c.why {
				t.Errorf("%+v, expected that it went back because of %q", last, c.why)
			}
			if diff := cmp.Diff(c.want, s.state()); diff != "" {
				t.Error(diff)
			}
			if len(s.started) != c.runs || s.kubelet != was {
				t.Errorf("units %q were started, kubelet %s runs", s.started, s.kubelet)
			}
		})
	}
}

// A control plane that is off keeps the others from going on, and speaks against no version.
func TestUpgradeWaitsForEtcd(t *testing.T) {
	s := toUpgrade(t)
	s.begin(next)
	s.other = true
	for range 2 * upgradeTries {
		if err := s.u.GoOn(t.Context(), self); err == nil || !strings.Contains(err.Error(), "the etcd member on cp2") {
			t.Fatalf("it goes on with %v", err)
		}
	}
	s.other = false
	if last, hindered := s.end(); last.Stage != plan.UpgradeDone || hindered != nil {
		t.Errorf("%+v, %q", last, hindered)
	}
}
