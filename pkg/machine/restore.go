package machine

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"filippo.io/age"
	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/host"
	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/ipc"
	"github.com/mustermetal/muster/pkg/kubeadm"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine/internal/keys"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/pkg/restore"
	"github.com/mustermetal/muster/pkg/snapshot"
)

// restoreFiles are those of this server.
var restoreFiles = restore.Files{Root: "/", Write: durable.WriteFile}

// restorer implements bootstrap.Restorer.
type restorer struct{ kubeadm.Restorer }

// Both are found by type assertion.
var (
	_ bootstrap.RestoreReconciler = restorer{}
	_ restore.Checker             = restoreServer{}
)

func newRestorer(k *kubeadm.Kubeadm) restorer {
	return restorer{kubeadm.Restorer{Kubeadm: k, Halt: containers().Halt}}
}

func containers() host.Containers {
	return host.Containers{Prefix: ownPrefix(), Run: host.Run, Root: "/"}
}

func (r restorer) Saved(life election.Life) (bootstrap.Saved, error) {
	dir := kubeadm.Unpacked(life.Snapshot)
	found, err := durable.Read(dir + layout.Elect)
	if err != nil || found.State == nil {
		return bootstrap.Saved{}, cmp.Or(err, errors.New("the snapshot is not unpacked on this server, or does not contain the cluster's election state; run bootstrap restore again"))
	}
	cert, noCert := os.ReadFile(filepath.Join(dir, layout.PKI, keys.AgentCAFile))
	key, noKey := os.ReadFile(filepath.Join(dir, layout.PKI, keys.AgentCAKeyFile))
	members, noKeys := os.ReadFile(filepath.Join(dir, layout.PKI, keys.MemberKeysFile))
	if noKeys == nil {
		noKey = nil // it may be among them
	}
	spec, err := readSpec(dir+layout.Spec, found.State.SpecID)
	return bootstrap.Saved{Fence: *found.State, AgentCA: slices.Concat(cert, key), Keys: members, Spec: spec, Members: restore.Files{Root: dir}.Members(), Kubernetes: r.Version(life)}, errors.Join(err, noCert, noKey)
}

func (r restorer) CheckRestore(life election.Life) error {
	var disk unix.Statfs_t
	err := unix.Statfs(layout.EtcdData, &disk)
	if errors.Is(err, os.ErrNotExist) { // on a new server
		err = unix.Statfs(filepath.Dir(layout.EtcdData), &disk)
	}
	if err != nil {
		return fmt.Errorf("checking free space on %s: %w", layout.EtcdData, err)
	}
	return r.Check(life, int64(disk.Bfree)*disk.Bsize) // etcd runs as root, which may use the reserve
}

func (r restorer) Discard() (err error) {
	vote, _ := restoreFiles.State()          // status tells of a damaged one
	all, _ := os.ReadDir(layout.RestoreWork) // mostly it does not exist
	for _, e := range all {
		if e.Name() != vote.Life.Snapshot || r.Kubeadm.Journal.Done(bootstrap.StepLifeDone(vote.Life)) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(layout.RestoreWork, e.Name())))
		}
	}
	return err
}

// restoreServer implements restore.Server.
type restoreServer struct {
	restorer
	kubeadm.EtcdData
	k         *kubeadm.Kubeadm
	self      bootstrap.Self
	gossip    bootstrap.Gossip
	calls     calls
	snapshots *snapshot.Store
	fence     func() election.State
}

// voter is the vote of that server.
func (s restoreServer) voter(spec cluster.Spec, log *slog.Logger) *restore.Voter {
	self := member.Record{Inst: s.self.Inst, HW: s.self.HW, Name: s.self.Node.Name, Address: s.self.Node.Private}
	return &restore.Voter{Files: restoreFiles, Server: s, Call: s.calls.Restore, Self: self, Spec: spec, Now: time.Now, Log: log}
}

func (restoreServer) Notary() restore.Notary { return keys.Notary(layout.PKI, true) }

func (s restoreServer) InSight() (all []agent.Peer) {
	for _, p := range s.gossip.Peers() {
		all = append(all, agent.Peer{Inst: p.Inst, Address: p.Address})
	}
	return all
}

func (s restoreServer) Look(ctx context.Context) restore.View {
	const timeout = 3 * time.Second
	journal := s.k.Journal
	state, _ := restoreFiles.State() // the voter has just read it
	v := restore.View{Node: s.k.Joined() || s.k.Initialised(), Snapshots: s.snapshots.List(), Restoring: state.Life.Inst == s.self.Inst && !journal.Done(bootstrap.StepLifeDone(state.Life))}
	v.Data = v.Node && s.HasData()
	v.Planes = slices.DeleteFunc(restoreFiles.Members(), func(m member.Record) bool { return m.Role != member.ControlPlane })
	at := []netip.Addr{s.self.Node.Private}
	for _, p := range v.Planes {
		at = append(at, p.Address)
	}
	etcd, inSight := s.AskWithin(ctx, timeout, at...), s.InSight()
	for i, p := range v.Planes {
		if etcd[i+1].Cluster != "" && p.Address != at[0] || slices.Contains(inSight, agent.Peer{Inst: p.Inst, Address: p.Address}) {
			v.Seen = append(v.Seen, p.Inst)
		}
	}
	if i := slices.IndexFunc(etcd, func(e member.EtcdStatus) bool { return e.Leader && !v.Restoring }); i >= 0 {
		v.Leader = at[i].String()
	}
	switch v.Etcd = etcd[0]; {
	case journal.Done(bootstrap.StepControlPlane):
		v.Role = member.ControlPlane
	case journal.Done(bootstrap.StepWorker): // it may not ask etcd, but a read of its node needs a leader
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		v.Role = member.Worker
		if _, err := s.k.NodeState(ctx, s.self.Node.Name); err == nil {
			v.Leader = "the cluster endpoint"
		}
	}
	return v
}

func (s restoreServer) Open(ctx context.Context, from restore.Source, keyFile []byte) (u restore.Unpacked, err error) {
	var identities []age.Identity
	if keyFile != nil {
		if identities, err = age.ParseIdentities(bytes.NewReader(keyFile)); err != nil { // which may show the key
			return u, errors.New("the --key file is not a valid age identity file (as written by age-keygen)")
		}
	}
	if key, err := snapshotKey(); err == nil {
		identities = append(identities, key)
	}
	if from.File == "" {
		if from.File, err = s.fetch(ctx, from); err != nil {
			return u, err
		}
	}
	if u.Snapshot, err = snapshot.UnpackTo(from.File, kubeadm.Unpacked, identities...); errors.Is(err, snapshot.ErrOtherCluster) {
		return u, errors.New("cannot decrypt the snapshot: it belongs to another cluster, or --key does not match any of its age recipients")
	} else if err != nil {
		return u, fmt.Errorf("cannot use the snapshot: %w; choose another with --from", err)
	}
	saved, err := s.Saved(election.Life{Snapshot: u.SHA256})
	u.Members, u.Notary = saved.Members, keys.Notary(kubeadm.Unpacked(u.SHA256)+layout.PKI, false)
	return u, cmp.Or(err, s.fits(saved, kubeadm.Unpacked(u.SHA256)), durable.Flush(layout.RestoreWork))
}

// fits refuses a snapshot that is not of this cluster. Anybody can encrypt to the operator, but
// only a control plane can put the key of the cluster CA in.
func (s restoreServer) fits(saved bootstrap.Saved, dir string) error {
	spec := s.k.Cluster.Spec
	own, _, _ := s.fence().Leader()
	first, _, _ := saved.Fence.Leader()
	a, err := kubeadm.ReadAuthorities(dir + layout.PKI + "/kubernetes")
	if err != nil {
		return err
	}
	has, err := plan.CAHash(a.CA())
	if want := cmp.Or(own.CAHash, spec.Join.CA, first.CAHash); err != nil || has != want || saved.Fence.SpecID != spec.ID {
		return fmt.Errorf("the snapshot has spec.id %s and CA %s, but this server has spec.id %s and CA %s; boot a new server with userdata render --join --ca %[2]s", saved.Fence.SpecID, has, spec.ID, want)
	}
	if spec.Kubernetes.Endpoint.Address == "" && first.Address != s.self.Node.Private {
		return fmt.Errorf("the cluster endpoint is the address of the first control plane (%s); restore on a server with that address", first.Address)
	}
	return nil
}

// fetch gets the first good copy.
func (s restoreServer) fetch(ctx context.Context, from restore.Source) (file string, err error) {
	// A cluster that stays down is worse than DiskPressure.
	store := &snapshot.Store{Dir: layout.RestoreWork, Cluster: func() string { return from.Cluster }, Keep: 1, Write: durable.WriteFile, NoReserve: true}
	for _, p := range from.On {
		content, failed := s.calls.enrolment.Artifact(ctx, p, from.SHA256, 0)
		if failed == nil {
			failed = errors.Join(store.Receive(from.Snapshot, content), content.Close())
		}
		if failed == nil {
			return filepath.Join(store.Dir, from.Name()), nil
		}
		err = errors.Join(err, fmt.Errorf("fetching the snapshot from %s: %w", p.Address, failed))
	}
	return "", err
}

// StageSnapshot copies a file to where the agent's sandbox can read it. remove takes it away.
func StageSnapshot(path string) (staged string, remove func() error, err error) {
	from, err := os.Open(path)
	if err != nil {
		return "", nil, err
	}
	defer from.Close()
	checked, err := snapshot.CheckHeader(from)
	if errors.Is(err, snapshot.ErrDamaged) {
		return "", nil, ipc.OfKind(fmt.Errorf("cannot use %s: %w; run bootstrap snapshot --list to find other copies", path, err), bootstrap.ErrInvalid)
	} else if err != nil {
		return "", nil, err
	}
	to, err := os.CreateTemp(layout.State, "snapshot-")
	if err != nil {
		return "", nil, err
	}
	remove = func() error { return os.Remove(to.Name()) }
	n, err := io.Copy(to, io.LimitReader(checked, input.MaxArchive+1))
	if n > input.MaxArchive {
		err = fmt.Errorf("%s %w of %s", path, input.ErrTooLarge, input.FormatSize(input.MaxArchive))
	}
	if err != nil {
		return "", nil, errors.Join(err, to.Close(), remove())
	}
	return to.Name(), remove, to.Close()
}
