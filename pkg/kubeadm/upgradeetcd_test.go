package kubeadm

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/units"
)

// sparse leaves a file of a size that takes no space.
func (s *upgraded) sparse(path string, size int64) {
	s.t.Helper()
	s.leave(path, "")
	if err := os.Truncate(filepath.Join(s.root, path), size); err != nil {
		s.t.Fatal(err)
	}
}

func (s *upgraded) runsEtcd(tag, dataDir string) {
	s.leave(etcdManifest, "spec: {containers: [{image: 'registry.k8s.io/etcd:"+tag+"', command: [etcd, --name=cp1, --data-dir="+dataDir+"]}]}\n")
}

func TestFailedEtcdUpgradeIsNotRepeated(t *testing.T) {
	for _, c := range []struct {
		said             string
		copies, upgrades bool // what kubeadm does to etcd first
		runs             int
	}{
		{"failed to back up etcd data, output: cp: No space left on device", false, false, 1},
		{"fatal error upgrading local etcd cluster, rolled the state back to pre-upgrade state: context deadline exceeded", true, false, 1},
		{"fatal error rolling back local etcd cluster datadir", true, true, 1},
		{"a later kubeadm has other words", true, false, 1},
		{"etcd cluster is not healthy", false, false, upgradeTries},
		{"unable to create CoreDNS", true, true, upgradeTries},
	} {
		t.Run(c.said, func(t *testing.T) {
			s := toUpgrade(t)
			noCopies := func(when string) {
				if left, _ := filepath.Glob(filepath.Join(s.root, etcdCopies)); len(left) > 0 {
					t.Errorf("%s there is %q", when, left)
				}
			}
			s.kubeadm = func() error {
				noCopies("before kubeadm runs")
				if c.copies {
					s.leave(fmt.Sprintf("%s/kubeadm-backup-etcd-%d/etcd/member/snap/db", kubeadmTemp, len(s.started)), "all Secrets")
				}
				if c.upgrades {
					s.runsEtcd("3.7.0-0", layout.EtcdData)
				}
				return errors.New(c.said)
			}
			s.begin("v1.37.1")
			s.expectEnd(c.said)
			if noCopies("after the rollback"); len(s.started) != c.runs {
				t.Errorf("kubeadm ran %d times, want %d", len(s.started), c.runs)
			}
		})
	}
}

func TestEtcdIsOnlyUpgraded(t *testing.T) {
	s := toUpgrade(t)
	for running, want := range map[string]bool{"3.6.8-0": false, "3.6.10-0": false, "v3.7.0": false, "3.6.7-0": true, "3.5.24-0": true, "custom": true} {
		s.runsEtcd(running, layout.EtcdData)
		if got, err := s.u.etcdChanges(t.Context(), next); got != want || err != nil {
			t.Errorf("from %s to 3.6.8-0: %t, %v; want %t", running, got, err, want)
		}
	}
}

func TestSpaceNeeded(t *testing.T) {
	s := toUpgrade(t)
	for dir, copied := range map[string]int64{layout.EtcdData: 0, layout.EtcdData + "-nvme": 3 << 30} {
		s.runsEtcd("3.6.8-0", dir)
		s.sparse(dir+"/member/snap/db", 2<<30)
		s.sparse(dir+"/before-restore-1/snap/db", 1<<30)
		if path, bytes := s.u.SpaceNeeded(); path != filepath.Join(s.root, layout.Kubernetes) || bytes != copied+1<<20 {
			t.Errorf("with etcd's data in %s, kubeadm needs %d bytes in %s", dir, bytes, path)
		}
	}
}

func TestKubeadmWaitsLongerForLargeEtcd(t *testing.T) {
	for size, want := range map[int64]string{20 << 20: "5m0s", 2 << 30: "7m0s", 100 << 30: "15m0s"} {
		s := toUpgrade(t)
		s.sparse(etcdDatabase, size)
		s.begin(next)
		s.expectEnd("")
		if config := s.read(layout.UpgradeConfig); !strings.Contains(config, "upgradeManifests: "+want) {
			t.Errorf("with %d bytes in etcd, kubeadm does not wait for %s:\n%s", size, want, config)
		}
	}
}

// SpaceNeeded and maxPlaneTimeout depend on these settings.
func TestUpgradeUnit(t *testing.T) {
	unit := string(units.For(func(text string) string { return text })[layout.UnitKubeadmUpgrade])
	if !strings.Contains(unit, "\nTemporaryFileSystem="+layout.EtcdData+":") {
		t.Errorf("kubeadm can copy %s", layout.EtcdData)
	}
	found := regexp.MustCompile(`(?m)^TimeoutStartSec=(\w+)$`).FindStringSubmatch(unit)
	if found == nil {
		t.Fatalf("no TimeoutStartSec:\n%s", unit)
	}
	const waits = 2 + 4*2 // for the pods' hashes; then for each component's new hash and its pod
	if limit, err := time.ParseDuration(found[1]); err != nil || limit <= waits*maxPlaneTimeout {
		t.Errorf("the unit gives up after %s (%v), kubeadm after %s", limit, err, waits*maxPlaneTimeout)
	}
}

// etcdPod is the etcd container of a kubelet that has no API server: it follows the manifest only while
// no container is running.
type etcdPod struct {
	*upgraded
	running string // the image's tag
	exits   string // a tag that rejects the data
	stopped bool   // the kubelet
}

func (p *etcdPod) Stop(context.Context, string) error { p.stopped = true; return nil }

func (p *etcdPod) Start(ctx context.Context, unit string) error {
	if unit != layout.UnitKubelet {
		return p.upgraded.Start(ctx, unit)
	}
	p.stopped = false
	return nil
}

func (p *etcdPod) Halt(context.Context, string, time.Duration) error { p.running = ""; return nil }

func (p *etcdPod) Began(context.Context, string) (time.Time, error) {
	image, err := p.u.imageIn(etcdManifest)
	if tag, _ := tagOf(image, "etcd"); p.running == "" && !p.stopped && tag != p.exits {
		p.running = tag
	}
	if p.running == "" {
		return time.Time{}, err
	}
	return time.Unix(1, 0), err
}

func TestFailedEtcdIsRolledBack(t *testing.T) {
	const (
		former   = "3.6.8-0"
		noBackup = "fatal error rolling back local etcd cluster datadir: will not roll back the etcd data dir, no member dir in the etcd backup"
		restored = "fatal error upgrading local etcd cluster, rolled the state back to pre-upgrade state"
	)
	for name, c := range map[string]struct {
		said, left, works, exits string // kubeadm's error, and tags: in the manifest after it, healthy, and exiting
		want, why                string
	}{
		"kubeadm 1.36.3 restores it":       {said: restored, left: former, works: former, want: former},
		"kubeadm 1.37.3 does not":          {said: noBackup, left: "3.7.0-0", works: former, want: former},
		"kubeadm is killed":                {said: "killed", left: "3.7.0-0", works: former, want: former},
		"etcd has no quorum with either":   {said: noBackup, left: "3.7.0-0", want: former},
		"a patch release always goes back": {said: noBackup, left: "3.6.9-0", exits: former, want: former},
		"the new etcd works":               {said: componentFailed, left: "3.7.0-0", works: "3.7.0-0", want: "3.7.0-0"},
		"the data has been migrated":       {said: noBackup, left: "3.7.0-0", exits: former, want: "3.7.0-0", why: "etcd keeps the new version"},
	} {
		t.Run(name, func(t *testing.T) {
			s := toUpgrade(t)
			pod := &etcdPod{upgraded: s, running: former, exits: c.exits}
			s.u.Units, s.u.Containers = pod, pod
			s.kubeadm = func() error {
				s.runsEtcd(c.left, layout.EtcdData)
				pod.running = c.left
				s.u.healthy = func(context.Context) error {
					if pod.running != c.works {
						return errors.New("etcd failed")
					}
					return nil
				}
				s.u.members = func(ctx context.Context) ([]plan.EtcdMember, error) {
					return []plan.EtcdMember{{Name: "cp1", Healthy: true}}, s.u.healthy(ctx)
				}
				return errors.New(c.said)
			}
			s.begin("v1.37.1")
			last, _ := s.end()
			pod.Began(t.Context(), componentEtcd)
			if manifest := s.read(etcdManifest); last.Stage != plan.UpgradeReturned || !strings.Contains(last.Why, c.why) || !strings.Contains(manifest, c.want) {
				t.Errorf("%+v, with the manifest %s", last, manifest)
			}
			if pod.stopped || pod.running != c.want && c.want != c.exits {
				t.Errorf("etcd %q is running, want %s; kubelet stopped: %t", pod.running, c.want, pod.stopped)
			}
		})
	}
}
