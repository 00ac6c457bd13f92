package kubeadm

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// fillState fills the state directory, and returns a function that frees it.
func (s *upgraded) fillState() (free func()) {
	write := s.u.Write
	s.u.Write = func(path string, data []byte, perm fs.FileMode) error {
		if strings.HasPrefix(path, s.root+layout.State) {
			return &fs.PathError{Op: "write", Path: path, Err: syscall.ENOSPC}
		}
		return write(path, data, perm)
	}
	return func() { s.u.Write = write }
}

func TestUpgradeRollsBackOnFullDisk(t *testing.T) {
	for why, runs := range map[string]int{componentFailed: 1, "no images": upgradeTries} {
		s := toUpgrade(t)
		s.begin(next)
		s.kubeadm = func() error { s.leave(manifests()[3], "version: "+next+"\n"); return errors.New(why) }
		free := s.fillState()
		s.expectEnd(why)
		if diff := cmp.Diff(all(was), s.state()); diff != "" || len(s.started) != runs {
			t.Errorf("%s: kubeadm ran %d times, want %d\n%s", why, len(s.started), runs, diff)
		}
		free()
		if _, err := s.u.Last(); err != nil || !strings.Contains(s.read(layout.KubernetesUpgrade), `"stage":"returned"`) {
			t.Errorf("%s: the rollback was not recorded when there was space again: %v", why, err)
		}
	}
}

func TestUpgradeDoesNotBeginOnFullDisk(t *testing.T) {
	s := toUpgrade(t)
	s.fillState()
	if err := s.u.Begin(t.Context(), next); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("got %v", err)
	}
}

// reconfiguring returns a server on which etcd has passed its trial and the scheduler's is running.
func reconfiguring(t *testing.T) (*upgraded, *Reconfigurer) {
	s, scheduler := toUpgrade(t), manifests()[3]
	s.u.Units = kubeletUnit{root: s.root}
	r := &Reconfigurer{Upgrades: s.u, Halt: func(context.Context, string, time.Duration) error { return nil }}
	f := &reconfigurationFile{Pending: []string{"kube-scheduler"}, Touched: []string{"kube-scheduler", componentEtcd}, Former: documents{}, Desired: documents{}}
	f.Stage, f.Component = plan.ReconfigureApplying, "kube-scheduler"
	for _, path := range []string{etcdManifest, scheduler} {
		f.Former[path] = []byte("spec: {containers: [{image: 'a:1', command: [a, --old=1]}]}")
		f.Desired[path] = []byte("spec: {containers: [{image: 'a:1', command: [a, --new=1]}]}")
		s.leave(path, string(f.Desired[path]))
	}
	if err := errors.Join(os.MkdirAll(s.root+layout.State, 0o700), r.save(f)); err != nil {
		t.Fatal(err)
	}
	return s, r
}

func (s *upgraded) expectRolledBack(r *Reconfigurer) {
	s.t.Helper()
	var err error
	for range 10 {
		err = r.Continue(s.t.Context(), self)
	}
	if state, _ := r.State(); state.Stage != plan.ReconfigureRolledBack || strings.Contains(s.read(etcdManifest)+s.read(manifests()[3]), "--new") {
		s.t.Errorf("%+v, %v, with etcd's manifest %s", state, err, s.read(etcdManifest))
	}
}

func TestReconfigurationRollsBackOnFullDisk(t *testing.T) {
	s, r := reconfiguring(t)
	r.verdict = func(string) error { return fatal{errors.New("it exits")} }
	free := s.fillState()
	s.expectRolledBack(r)

	// The agent restarts before there is space again, and the component would pass a second trial.
	free()
	r.Upgrades = &Upgrades{Kubeadm: s.u.Kubeadm, Containers: s, healthy: s.u.healthy, members: s.u.members}
	r.verdict = func(string) error { return nil }
	s.expectRolledBack(r)
}
