package kubeadm

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/layout"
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
