package bootstrap

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/etcdrestore"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/door"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/kubeadm"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/pkg/snapshot"
)

// The fakes in this file run the real snapshot.Saver and kubeadm.Restorer on real files. Only
// etcd's content, the API servers and kubeadm are modelled.

// archive is a snapshot: its file, and the model of the database in it.
type archive struct {
	file, sha256 string
	saved        Saved
	ca           []byte
	secrets      map[string]string
	configMaps   map[string]versioned
	lease        plan.Lease
	mirror       map[string]member.Record
}

// idleUnits is systemd and the journal of a kubeadm.Restorer whose units have nothing to do.
type idleUnits struct{ kubeadm.Units }

func (idleUnits) Start(context.Context, string) error   { return nil }
func (idleUnits) Stop(context.Context, string) error    { return nil }
func (idleUnits) Restart(context.Context, string) error { return nil }

type idleJournal struct{ kubeadm.Journal }

func (idleJournal) Finish(string) error { return nil }

func writeWithParents(path string, data []byte, perm os.FileMode) error {
	return errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, data, perm))
}

// disk writes this server's manifests and keys as the model has them. The world is locked.
func (s *testServer) disk() (kubeadm.Restorer, error) {
	b := &s.world.book
	if b.disks == "" {
		b.disks = s.world.t.TempDir()
	}
	k := &kubeadm.Kubeadm{Root: filepath.Join(b.disks, s.inst), Units: idleUnits{}, Journal: idleJournal{}, Write: writeWithParents}
	r := kubeadm.Restorer{Kubeadm: k, Halt: func(context.Context, string, time.Duration) error { return nil }}
	own := b.vault.on[s.name]
	if own == nil {
		return r, nil
	}
	const pod = "spec:\n  containers:\n  - image: registry.k8s.io/%s:%s\n    command: [%[1]s%[3]s]\n  volumes:\n  - hostPath:\n      path: /var/lib/etcd\n"
	flags, err := "", os.RemoveAll(k.Root+layout.Encryption)
	if !own.file.None() {
		flags = ", --" + encryption.ConfigFlag + "=" + layout.Encryption
		data, invalid := own.file.Configuration()
		err = errors.Join(invalid, k.Write(k.Root+layout.Encryption, data, 0o600))
	}
	return r, errors.Join(err,
		k.Write(k.Root+layout.APIServer, fmt.Appendf(nil, pod, "kube-apiserver", cmp.Or(s.upkept.version, "v1.37.0"), flags), 0o600),
		k.Write(k.Root+layout.Manifests+"/etcd.yaml", fmt.Appendf(nil, pod, "etcd", "3.7.0-0", ", --data-dir="+layout.EtcdData), 0o600))
}

// onDisk runs the real restorer, and gives the modelled API server the keys that it leaves.
func (f fakeRestore) onDisk(do func(kubeadm.Restorer) error) error {
	w := f.s.world
	w.mu.Lock()
	defer w.mu.Unlock()
	r, err := f.s.disk()
	if err = cmp.Or(err, do(r)); err != nil {
		return err
	}
	if own := w.book.vault.on[f.s.name]; own != nil {
		own.file, _, err = r.Kubeadm.EncryptionKeys()
	}
	return err
}

func (f fakeRestore) Reopen(context.Context, election.Life) (renewedCAs []byte, err error) {
	if ca := f.get().ca; ca != "" {
		renewedCAs = []byte(ca)
	}
	return renewedCAs, nil
}

func (f fakeRestore) Reconcile(configuration, version string, life election.Life) (next string, err error) {
	err = f.onDisk(func(r kubeadm.Restorer) error {
		next, err = r.Reconcile(configuration, version, life)
		return err
	})
	return next, err
}

func (f fakeRestore) AdoptKeys(keys encryption.Keys) error {
	return f.onDisk(func(r kubeadm.Restorer) error { return r.AdoptKeys(keys) })
}

func (w *world) archiveOf(life election.Life) *archive {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.book.archives[life.Snapshot]
}

// rewind replaces etcd's content with that of the life's snapshot, which takes a while.
func (f fakeRestore) rewind(ctx context.Context, life election.Life, aside string) error {
	a := f.s.world.archiveOf(life)
	if a == nil {
		return nil
	}
	if err := f.onDisk(func(r kubeadm.Restorer) error { return r.Restore(ctx, life, aside) }); err != nil {
		return err
	}
	if err := session.Sleep(ctx, 5*time.Second); err != nil {
		return err
	}
	return f.do("", func(*upkept) {
		b := &f.s.world.book
		b.vault.secrets, b.configMaps, b.lease, b.mirror = maps.Clone(a.secrets), maps.Clone(a.configMaps), a.lease, maps.Clone(a.mirror)
	})
}

// startAPIServer has it load its keys and serve. The world is locked.
func (s *testServer) startAPIServer() {
	if own := s.world.book.vault.on[s.name]; own != nil {
		own.runs, own.stopped = own.file, false
	}
}

func (f fakeRestore) Saved(life election.Life) (Saved, error) {
	a := f.s.world.archiveOf(life)
	if a == nil {
		return Saved{}, errors.New("the snapshot is not unpacked here")
	}
	return a.saved, nil
}

func (f fakeRestore) Rebuild(ctx context.Context, _ plan.Node, life election.Life) error {
	s, a := f.s, f.s.world.archiveOf(life)
	if err := session.Sleep(ctx, 10*time.Second); err != nil {
		return err
	}
	var keys encryption.Keys
	data, err := os.ReadFile(filepath.Join(s.world.book.disks, s.inst, layout.Encryption))
	if err == nil {
		keys, err = encryption.Parse(data)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return f.do("rebuild", func(u *upkept) {
		s.ca, s.journal["join"], s.promoted, u.version = a.ca, "done", true, a.saved.Kubernetes
		s.nodeCA, s.world.book.vault.on[s.name] = s.caHash(), &keeper{file: keys, runs: keys}
		s.setHealthy(true)
	})
}

// streamedEtcd is a database that takes until meanwhile has returned to be sent.
type streamedEtcd struct {
	snapshot.Etcd
	meanwhile func() error
}

func (streamedEtcd) Describe(context.Context) (member.Snapshot, error) { return member.Snapshot{}, nil }
func (e streamedEtcd) Stream(_ context.Context, to io.Writer) error {
	database := make([]byte, 512)
	sum := sha256.Sum256(database)
	_, err := to.Write(append(database, sum[:]...))
	return errors.Join(err, e.meanwhile())
}

func archiveKey() (snapshot.Key, error) { return snapshot.DeriveKey([]byte("the cluster's CA key")) }

// saveArchive saves a snapshot on a control plane. meanwhile runs while the database is streamed.
func (w *world) saveArchive(name string, meanwhile func()) *archive {
	w.t.Helper()
	s, a := w.named(name), &archive{}
	var root string
	refresh := func() error {
		return fakeRestore{fakeUpkeep{s}}.onDisk(func(r kubeadm.Restorer) error { root = r.Kubeadm.Root; return nil })
	}
	_ = fakeUpkeep{s}.do("", func(u *upkept) {
		b := w.book
		a.ca, a.secrets, a.configMaps, a.lease, a.mirror = s.ca, maps.Clone(b.vault.secrets), maps.Clone(b.configMaps), b.lease, maps.Clone(b.mirror)
		a.saved = Saved{Fence: s.state, AgentCA: []byte("agent-ca"), Members: slices.Clone(u.members), Kubernetes: cmp.Or(u.version, "v1.37.0")}
	})
	err := refresh()
	store := &snapshot.Store{Dir: root + layout.Snapshots, Cluster: func() string { return "ours" }, Keep: 100, Write: writeWithParents, Space: func() (int64, int64, error) { return 1 << 40, 1 << 40, nil }}
	etcd := streamedEtcd{meanwhile: func() error { meanwhile(); return refresh() }}
	one, failed := snapshot.Saver{Store: store, Etcd: etcd, Key: archiveKey, Now: time.Now, Root: root}.Save(w.t.Context(), name, time.Time{})
	if err = errors.Join(err, failed); err != nil {
		w.t.Fatal(err)
	}
	a.file, a.sha256 = filepath.Join(store.Dir, one.Name()), one.SHA256
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.book.archives == nil {
		w.book.archives = map[string]*archive{}
	}
	w.book.archives[a.sha256] = a
	return a
}

func (w *world) unpack(a *archive, on *testServer) {
	w.t.Helper()
	key, err := archiveKey()
	_, failed := snapshot.UnpackTo(a.file, func(sum string) string { return filepath.Join(w.book.disks, on.inst, kubeadm.Unpacked(sum)) }, key)
	if err = errors.Join(err, failed); err != nil {
		w.t.Fatal(err)
	}
}

// wipe replaces a server that is off with a new instance on an empty disk.
func (w *world) wipe(name string) {
	w.reborn(name)
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.named(name)
	delete(w.servers, s.inst)
	s.inst = fmt.Sprintf("%032x", 2000+len(w.graves.buried)) // also the second time
	s.state, _, _ = election.Settle(nil, election.FromSpec(w.cluster.Spec), s.state.Hardware, s.inst)
	w.servers[s.inst] = s
	delete(w.book.vault.on, name)
}

// disaster is the loss of all control planes, and the restore that follows.
type disaster struct {
	on        string
	from      *archive          // nil for the server's own data
	newServer bool              // on was reinstalled
	cutAfter  time.Duration     // it loses power once more, so long after the order
	installed func(*testServer) // if set, is called before the new server boots
}

// survive returns when the restore is done and the other control planes are back with their disks.
func (w *world) survive(d disaster, planes []string) {
	w.t.Helper()
	life := election.Life{Number: fakeUpkeep{w.named(d.on)}.get().vote.Life.Number + 1, Name: d.on}
	for _, name := range planes {
		w.powerOff(name)
		_ = fakeUpkeep{w.named(name)}.do("", func(*upkept) { w.book.vault.on[name].stopped = true })
	}
	if d.newServer {
		life.Replaces = w.named(d.on).inst
		if w.wipe(d.on); d.installed != nil {
			d.installed(w.named(d.on))
		}
	}
	s := w.named(d.on)
	life.Inst, life.Address = s.inst, s.address
	if d.from != nil {
		life.Snapshot = d.from.sha256
		w.unpack(d.from, s)
	}
	for _, name := range planes {
		_ = fakeUpkeep{w.named(name)}.do("", func(u *upkept) { u.vote.Life = life })
	}
	w.boot(d.on)
	if d.newServer {
		select {
		case err := <-s.done:
			if !errors.Is(err, etcdrestore.ErrAdopted) {
				s.stop = nil
				w.t.Fatalf("the agent of the new server ended with %v", err)
			}
		case <-time.After(time.Minute):
			w.t.Fatalf("the new server does not adopt the snapshot: %q", s.agent().session.Board.Read().Restore)
		}
		w.boot(d.on) // as systemd does
	}
	if d.cutAfter > 0 {
		w.pass(d.cutAfter)
		w.powerOff(d.on)
		w.boot(d.on)
	}
	w.awaitRestored(d.on)
	rows, err := s.server().Members(w.t.Context())
	if err != nil {
		w.t.Fatal(err)
	}
	for _, name := range planes {
		// A new server does not know a control plane that joined after the snapshot.
		if inst := w.named(name).inst; !slices.ContainsFunc(rows, func(m member.Member) bool { return m.Inst == inst }) {
			w.wipe(name)
			w.named(name).joinCA = s.caHash()
			_ = fakeUpkeep{w.named(name)}.do("", func(u *upkept) { u.vote.Life = life })
		}
		if name != d.on {
			w.boot(name)
		}
	}
	_ = fakeUpkeep{s}.do("", func(*upkept) {
		for _, former := range w.graves.buried {
			former.promoted = false // the restored etcd never had them as members
		}
	})
	w.awaitRestored(planes...)
}

func (w *world) awaitRestored(names ...string) {
	w.t.Helper()
	for _, name := range names {
		s := w.named(name)
		w.eventually(10*time.Minute, "the restore on "+name, func() error {
			if done, doing := s.agent().server.Restoring(); !done || doing != "" || (fakeUpkeep{s}).Lost() {
				now := s.agent().session.Board.Read()
				return fmt.Errorf("%q; phase %s, waiting for %q, problem %q, etcd %q", doing, now.Phase, now.Waiting, now.Problem, now.Etcd)
			}
			return nil
		})
	}
	w.formed(3*door.ReplaceAfter, names...)
}
