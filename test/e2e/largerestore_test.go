package e2e

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/rig"
	"github.com/mustermetal/muster/test/rig/machine"
)

// backup is a snapshot that outlives all servers, as one in S3 does.
type backup struct {
	file    string // on this machine
	saved   bool
	written []string // the ConfigMaps that it must contain
}

// snapshot saves etcd on cp1. keep copies the file to this machine: that load is the test's, and
// is not to be measured.
func (l *largeCluster) snapshot() (keep func()) {
	l.t.Helper()
	s, written := l.servers[0], slices.Clone(l.written)
	var saved struct {
		File, Warning string
		Size          int64
	}
	l.execJSON(l.t, s, &saved, "bootstrap", "snapshot", "-o", "json")
	if saved.Warning != "" || saved.Size < l.size {
		l.t.Errorf("the snapshot has %d bytes and the warning %q, expected at least %d and none", saved.Size, saved.Warning, l.size)
	}
	return func() {
		_, err := machine.Output(l.ctx, "cp", s.HostPath(layout.Snapshots+"/"+saved.File), l.backup.file)
		l.must(err)
		l.backup.saved, l.backup.written = true, written
	}
}

// testRestore restores from the survivor's data. cp3 is gone and cp2 has lost its data, so etcd
// has no majority while the founding servers do.
func (l *largeCluster) testRestore() {
	cp1, cp2, cp3 := l.servers[0], l.servers[1], l.servers[2]
	l.unpin()
	l.must(cp3.Wipe(l.ctx))
	l.sh(cp2, "pkill -STOP -x etcd; rm -r /var/lib/etcd/member; pkill -KILL -x etcd")
	l.servers = []*rig.Server{cp2, cp1}
	l.trim()
	l.restoreAcrossPowerLoss("restore", cp1, "bootstrap restore --from survivor --confirm-dead cp3")
	began := time.Now()
	l.eventually(10*time.Minute, "cp2 to rejoin", func() error {
		l.pause(2 * time.Second)
		if s := l.status(cp2); s.Phase != member.Ready || s.Restore+s.Etcd != "" || s.Health == nil || s.Health.Etcd == nil || len(s.Health.Etcd.Voters) != 2 {
			return errors.New(l.sh(cp2, "bootstrap status"))
		}
		return nil
	})
	l.record("rejoin", "%s until a second member votes", since(began))
	l.verifyContent(cp2, l.written) // cp2 has only what cp1 restored
}

// testRecover restores a snapshot on a new server after all servers are lost.
func (l *largeCluster) testRecover() {
	if !l.backup.saved {
		l.servers = []*rig.Server{l.named("cp1")}
		l.snapshot()()
	}
	l.unpin()
	for _, s := range l.rig.Servers() {
		l.must(s.Wipe(l.ctx))
	}
	s := l.named("cp1")
	l.servers = []*rig.Server{s}
	l.bootWithKey(s, l.identity)
	_, err := machine.Output(l.ctx, "cp", l.backup.file, s.HostPath("/root/snapshot"))
	l.must(errors.Join(err, os.Remove(l.backup.file)))
	l.restoreAcrossPowerLoss("recover", s, "bootstrap recover --key /root/key.txt --from /root/snapshot --confirm-dead cp1,cp2,cp3")
	l.verifyContent(s, l.backup.written)
}

// restoreAcrossPowerLoss runs a command and cuts the power while etcdutl writes the new database.
// After the boot the agent must finish without an operator.
func (l *largeCluster) restoreAcrossPowerLoss(phase string, s *rig.Server, command string) {
	l.t.Helper()
	var began time.Time
	var said string
	var failed error
	ctx, cancel := context.WithTimeout(l.ctx, 15*time.Minute)
	defer cancel()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		defer cancel()
		// It is refused until gossip has given up the dead servers, and etcd its leader.
		_ = l.within(2*time.Minute, func() error {
			began = time.Now()
			said, failed = s.Exec(ctx, "sh", "-c", command+" --yes 2>&1")
			if failed != nil && strings.Contains(failed.Error(), "exit status 77") {
				return failed
			}
			return nil
		})
	}()
	err := machine.Poll(ctx, "half of the database is restored", func() bool {
		info, err := os.Stat(s.HostPath(layout.EtcdData + "/restored/member/snap/db"))
		return err == nil && info.Size() >= l.size/2
	})
	cut := time.Now()
	if err == nil {
		err = s.PowerLoss(l.ctx)
	}
	cancel()
	<-ended
	if l.t.Logf("%s --yes:\n%s", command, said); err != nil {
		l.t.Fatal(errors.Join(err, failed))
	}
	l.must(s.Disk(l.ctx))
	if _, err := os.Stat(s.HostPath(layout.EtcdData + "/before-restore-1")); err == nil {
		l.t.Error("the power loss came too late: the restored data was already in place")
	}

	booted := time.Now()
	l.must(s.Boot(l.ctx))
	l.rig.AdminOf(s)
	l.eventually(15*time.Minute, "the endpoint to answer", func() error {
		l.pause(time.Second)
		_, err := l.rig.Kubectl(l.ctx, "get", "--raw", "/readyz")
		return err
	})
	l.record(phase, "%s until the power loss, %s from power-on until the endpoint answers", cut.Sub(began).Round(time.Second), since(booted))
	l.eventually(3*time.Minute, "the restore to finish", func() error {
		if st := l.status(s); st.Phase != member.Ready || st.Restore != "" {
			return errors.New(l.sh(s, "bootstrap status"))
		}
		return nil
	})
}

// verifyContent checks the ballast on a member, an encrypted Secret, the acknowledged writes, and
// that the cluster accepts a new one.
func (l *largeCluster) verifyContent(s *rig.Server, written []string) {
	l.t.Helper()
	l.verify(s, ballastPrefix, l.size)
	l.contains(l.kubectl("get", "secret", "marker", "-o", "go-template={{.data.key | base64decode}}"), "value")
	found := map[string]bool{}
	for name := range strings.FieldsSeq(l.kubectl("get", "configmaps", "-o", "jsonpath={.items[*].metadata.name}")) {
		found[name] = true
	}
	if lost := slices.DeleteFunc(slices.Clone(written), func(name string) bool { return found[name] }); len(lost) > 0 {
		l.t.Errorf("%d of %d acknowledged writes are lost: %s", len(lost), len(written), sample(lost))
	}
	l.kubectl("annotate", "--overwrite", "secret", "marker", "verified="+s.Name)
	l.t.Logf("verified %d MiB and %d acknowledged writes", l.size>>20, len(written))
}
