package kubeadm

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/test/apiserver"
)

// configuredServer is a control plane with a real kubeadm and API server. Its components do not run.
type configuredServer struct {
	*Reconfigurer
	t      *testing.T
	formed documents
}

func (s *configuredServer) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (*configuredServer) Began(context.Context, string) (time.Time, error) { return time.Now(), nil }
func (*configuredServer) End(context.Context, string) error                { return nil }

// kubeletUnit installs the staged configuration, as kubelet.service does.
type kubeletUnit struct {
	Units
	root string
}

func (kubeletUnit) Start(context.Context, string) error { return nil }
func (kubeletUnit) Stop(context.Context, string) error  { return nil }
func (u kubeletUnit) Restart(context.Context, string) error {
	return os.Rename(u.root+layout.KubeletStaged+"/config.yaml", u.root+kubeletConfig)
}

func writeWithParents(path string, data []byte, perm fs.FileMode) error {
	return errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, data, perm))
}

func newConfiguredServer(t *testing.T) *configuredServer {
	kubeadm, root, s := real(t), t.TempDir(), &configuredServer{t: t}
	api, err := apiserver.Launch(t.Context(), filepath.Dir(kubeadm), t.TempDir())
	s.must(err)
	t.Cleanup(func() { api.Stop() })
	conf, err := api.Kubeconfig()
	s.must(err)
	s.Reconfigurer = &Reconfigurer{Halt: func(context.Context, string, time.Duration) error { return nil }, Upgrades: &Upgrades{
		Kubeadm:    &Kubeadm{Cluster: seeds(), Own: seeds(), Root: root, Write: writeWithParents, Units: kubeletUnit{root: root}},
		Containers: s, Now: time.Now,
		healthy: func(context.Context) error { return nil },
		members: func(context.Context) ([]plan.EtcdMember, error) {
			return []plan.EtcdMember{{Name: "cp1", Healthy: true}}, nil
		},
		Run: func(ctx context.Context, name string, args ...string) ([]byte, error) {
			if filepath.Base(name) == "kubelet" {
				return []byte("Kubernetes v1.36.3\n"), nil
			}
			args[1] = kubeadm
			out, err := exec.CommandContext(ctx, name, args...).Output()
			if exit, ok := errors.AsType[*exec.ExitError](err); ok {
				err = fmt.Errorf("%w: %s", err, exit.Stderr)
			}
			return out, err
		},
	}}
	for _, path := range []string{layout.AdminConf, controllerManagerConf, s.Prefix.Bin() + "/kubelet"} {
		s.must(s.put(path, conf, 0o600))
	}
	seed := documents{kubeProxy: {}, configurationMap: []byte("apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\ncertificateValidityPeriod: 100h\n")}
	for _, path := range manifests() {
		seed[path] = []byte("spec: {containers: [{image: 'a:v1.36.3', command: []}]}")
	}
	seed[etcdManifest] = []byte("spec: {containers: [{image: 'etcd:3.9.9', command: [--initial-cluster-state=existing]}]}")
	s.formed, err = s.render(t.Context(), self, s.Cluster.Spec.Kubernetes, seed, "")
	s.must(err)
	for name, key := range configMapKeys {
		_, err := s.WriteConfigMap(t.Context(), name, map[string]string{key: string(s.formed[name])}, "")
		s.must(err)
	}
	return s
}

// reset returns the server to the configuration that it was formed with, and returns the spec's settings.
func (s *configuredServer) reset(t *testing.T) *cluster.Kubernetes {
	s.t, s.Cluster, s.Write, s.verdict = t, seeds(), writeWithParents, func(string) error { return nil }
	s.Cluster.ConfigurationRevision = 1
	s.must(errors.Join(os.RemoveAll(s.path(layout.Configuration)), os.RemoveAll(s.path(layout.KubernetesPKI)), s.writeAll(t.Context(), s.formed, time.Time{})))
	for _, path := range append(manifests(), kubeletConfig) {
		s.must(s.put(path, s.formed[path], 0o600))
	}
	return &s.Cluster.Spec.Kubernetes
}

// expectChanged checks which documents differ from those at formation.
func (s *configuredServer) expectChanged(want string) documents {
	s.t.Helper()
	now, err := s.current(s.t.Context())
	s.must(err)
	var got []string
	for name := range now {
		if len(now.changed(s.formed, name)) > 0 {
			got = append(got, filepath.Base(name))
		}
	}
	if slices.Sort(got); strings.Join(got, " ") != want {
		s.t.Errorf("changed %q, expected %q", got, want)
	}
	return now
}

// runInterrupted reconfigures the server, and stops once before and once after every distinct write.
func (s *configuredServer) runInterrupted() plan.Reconfiguration {
	s.must(s.Start(s.t.Context(), self))
	errPower, attempts := errors.New("power loss"), map[string]int{}
	s.Write = func(path string, data []byte, perm fs.FileMode) error {
		key := fmt.Sprint(path, len(data))
		switch attempts[key]++; attempts[key] {
		case 1:
			return errPower
		case 2:
			return errors.Join(errPower, writeWithParents(path, data, perm))
		}
		return writeWithParents(path, data, perm)
	}
	for {
		state, err := s.State()
		if s.must(err); !state.Active() {
			return state
		}
		if err := s.Continue(s.t.Context(), self); !errors.Is(err, errPower) {
			s.must(err)
		}
		s.must(os.RemoveAll(s.path(layout.Run)))
		if manifest, _ := os.ReadFile(s.path(layout.APIServer)); strings.Contains(string(manifest), "audit-policy") && !exists(s.path(apiServerFiles()[0])) {
			s.t.Fatal("the manifest refers to a missing audit policy")
		}
	}
}

func (s *configuredServer) editFlag(manifest, name, value string) {
	data, err := config.SetFlags(s.formed[manifest], []config.Arg{{Name: name, Value: value}})
	s.must(errors.Join(err, s.put(manifest, data, 0o600)))
}

func changeEverything(k *cluster.Kubernetes) {
	k.Etcd.ExtraArgs = []cluster.ExtraArg{{Name: "quota-backend-bytes", Value: "4294967296"}}
	k.Audit.Policy.Rules = []cluster.AuditRule{{Level: "Metadata"}}
	k.Kubelet, k.KubeProxy = map[string]any{"maxPods": 50}, map[string]any{"configSyncPeriod": "17m"}
}

func TestReconfigurer(t *testing.T) {
	t.Parallel()
	s := newConfiguredServer(t)
	t.Run("an interrupted rollout completes", func(t *testing.T) {
		changeEverything(s.reset(t))
		if got, err := s.Plan(t.Context(), self); got != (plan.Disruption{Changes: true, Etcd: true, APIServer: true, Drain: true}) {
			t.Errorf("plan: %+v, %v", got, err)
		}
		if state := s.runInterrupted(); state.Stage != plan.ReconfigureDone {
			t.Fatalf("%+v", state)
		}
		const files = "audit-policy.yaml config.yaml etcd.yaml kube-apiserver.yaml"
		now := s.expectChanged(files + " kube-proxy kubeadm-config kubelet-config")
		for _, kept := range []string{"etcd:3.9.9", "--initial-cluster-state=existing", "certificateValidityPeriod: 100h"} {
			if !strings.Contains(string(now[etcdManifest])+string(now[configurationMap]), kept) {
				t.Errorf("lost %s", kept)
			}
		}
		s.Write = writeWithParents
		// A restore rewinds the ConfigMaps. Publishing them again keeps a manual change to a manifest.
		s.editFlag(manifests()[3], "v", "4")
		s.must(errors.Join(os.Remove(s.path(layout.Configuration)), s.inheritConfiguration(t.Context()))) // as after a join
		s.must(errors.Join(s.writeAll(t.Context(), s.formed, time.Time{}), s.markPublished(t.Context(), 0)))
		s.must(s.Republish(t.Context(), self))
		s.expectChanged(files + " kube-proxy kube-scheduler.yaml kubeadm-config kubelet-config")
		if revision, err := s.Published(t.Context()); revision != 1 {
			t.Errorf("revision %d is published, %v", revision, err)
		}
	})
	t.Run("an interrupted rollback restores every component", func(t *testing.T) {
		changeEverything(s.reset(t))
		s.verdict = func(component string) error {
			return map[string]error{kubeProxy: fatal{errors.New("it exits")}}[component]
		}
		if state := s.runInterrupted(); state.Stage != plan.ReconfigureRolledBack || state.Why != "it exits" {
			t.Errorf("%+v", state)
		}
		s.expectChanged("")
	})
	t.Run("an upgrade takes the configuration, and returns it", func(t *testing.T) {
		changeEverything(s.reset(t))
		s.Cluster.Spec.Kubernetes.FeatureGates = map[string]bool{"ContainerCheckpoint": false}
		s.must(errors.Join(s.JoinUpgrade(t.Context(), self, "v1.36.4"), s.JoinUpgrade(t.Context(), self, "v1.36.4")))
		now := s.expectChanged("audit-policy.yaml kubeadm-config kubelet-config")
		if text := string(now[configurationMap]) + string(now[kubeletMap]); strings.Contains(text, "quota") || strings.Contains(text, "maxPods") {
			t.Errorf("the upgrade took settings that need their own trial:\n%s", text)
		}
		s.must(s.LeaveUpgrade(t.Context()))
		s.expectChanged("")
	})
	t.Run("drift omits the proposed changes", func(t *testing.T) {
		proposed := s.reset(t)
		changeEverything(proposed)
		s.editFlag(layout.APIServer, "profiling", "false")
		s.editFlag(etcdManifest, "quota-backend-bytes", "4294967296")
		reply, err := s.Preview(t.Context(), self, seeds().Spec.Kubernetes, *proposed)
		if got, want := fmt.Sprint(reply, err), "{[{"+layout.APIServer+" [] [- --profiling=false]}] } <nil>"; got != want {
			t.Errorf("got %s, expected %s", got, want)
		}
	})
	t.Run("a new encryption provider must not encrypt yet", func(t *testing.T) {
		k := s.reset(t)
		k.APIServer.ExtraVolumes = []cluster.ExtraVolume{{HostPath: "/srv/kms", MountPath: "/kms"}}
		s.editFlag(layout.APIServer, "encryption-provider-config", "/kms/config.yaml")
		desired := s.expectChanged("kube-apiserver.yaml")
		for providers, safe := range map[string]bool{"{identity: {}}, {kms: {}}": true, "{kms: {}}, {identity: {}}": false} {
			s.must(s.put("/srv/kms/config.yaml", []byte("resources: [{providers: ["+providers+"]}]"), 0o600))
			if err := s.checkSafe(*k, s.formed, desired); (err == nil) != safe {
				t.Errorf("%s: %v", providers, err)
			}
		}
	})
	db := s.path(etcdDatabase)
	if err := errors.Join(writeWithParents(db, nil, 0o600), os.Truncate(db, 3<<30)); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ manifest, flag, value, want string }{
		{etcdManifest, "data-dir", "/mnt/etcd", "would lose access to its data"},
		{etcdManifest, "quota-backend-bytes", "8589934592", "would stop all writes"},
		{layout.APIServer, "encryption-provider-config", "/etc/kms.yaml", "could not read encrypted Secrets"},
	} {
		t.Run("a manual "+c.flag+" is not overwritten", func(t *testing.T) {
			s.reset(t)
			s.editFlag(c.manifest, c.flag, c.value)
			if state := s.runInterrupted(); !strings.Contains(state.Why, c.want) {
				t.Errorf("%+v", state)
			}
			s.expectChanged(filepath.Base(c.manifest))
		})
	}
}

// timedContainer reports a container's start time as a function of the time since the trial began.
type timedContainer struct {
	Containers
	began func() time.Time
}

func (c timedContainer) Began(context.Context, string) (time.Time, error) { return c.began(), nil }

func TestContainerTrial(t *testing.T) {
	const replaced, none = 1, 0
	for _, c := range []struct {
		name    string
		running func(second int) int // identifies the container
		starts  []int
		want    string
		within  time.Duration
	}{
		{"a slow start", func(s int) int { return replaced + s/200 }, []int{200}, "<nil>", 220 * time.Second},
		{"the old container stays", func(int) int { return replaced }, nil, "has not started", planeDeadline},
		{"it crashes after becoming ready", func(s int) int { return 2 + s/10 }, nil, "keeps restarting", planeDeadline},
		{"it rejects a flag", func(int) int { return none }, []int{1, 2, 12, 32}, `last logged "Error: unknown flag: --x"`, 35 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				root, began := t.TempDir(), time.Now()
				at := func(id int) time.Time { return time.Time{}.Add(time.Duration(id)) }
				r := Reconfigurer{Upgrades: &Upgrades{Kubeadm: &Kubeadm{Root: root}, Containers: timedContainer{began: func() time.Time {
					second := int(time.Since(began) / time.Second)
					if slices.Contains(c.starts, second) {
						log := fmt.Sprintf("%s/var/log/pods/kube-system_etcd-cp1_uid/etcd/%d.log", root, second)
						if err := writeWithParents(log, []byte("t stderr F Error: unknown flag: --x\nt stderr F Usage:\n"), 0o600); err != nil {
							t.Error(err)
						}
					}
					return at(c.running(second))
				}}}}
				err := r.containerTrial(t.Context(), componentEtcd, at(replaced), func(context.Context, time.Time) error { return nil })
				if !strings.Contains(fmt.Sprint(err), c.want) || time.Since(began) > c.within || (err != nil) != errors.As(err, new(fatal)) {
					t.Errorf("after %s: %v; expected %s", time.Since(began), err, c.want)
				}
			})
		})
	}
}

func TestLastError(t *testing.T) {
	for log, want := range map[string]string{
		`E1228 05:06:01.1 7 run.go:72] "command failed" err="unknown tls version \"x\""`: "unknown tls version 'x'",
		"flag provided but not defined: -x\nUsage:\n  etcd [flags]\n":                    "flag provided but not defined: -x",
		"starting\ncannot reach https://me:hunter2@host\n":                               "cannot reach https://REDACTED@host",
	} {
		if got := lastError(log); got != want {
			t.Errorf("got %q, expected %q", got, want)
		}
	}
}
