package machine

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/directory"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/identity"
	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/ipc"
	"github.com/mustermetal/muster/pkg/kubeadm"
	"github.com/mustermetal/muster/pkg/machine/internal/keys"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/pkg/systemd"
)

// Kinds of errors of what a unit runs: they tell it what a restart is good for.
var (
	ErrConfig = errors.New("restarting will not fix this error")
	ErrNotYet = errors.New("not yet created by muster.service")
)

// DirectoryFiles are the paths that the directory's process reads, and where its
// databases lie. Root is where /etc/kubernetes lies: "/" on a server.
type DirectoryFiles struct {
	Plan, Keys, Elect, Data, Root string
	Cluster                       func() (cluster.Cluster, error) // reads the cluster file
}

// RunDirectory runs the directory until it is told to stop.
func RunDirectory(ctx context.Context, files DirectoryFiles, socket string, log *slog.Logger) error {
	config, err := files.Config(ctx)
	if err != nil {
		return err
	}
	config.Log, config.Socket = log, socket
	config.Status = func(text string) { notifyOnce(log, systemd.Status(text)) }
	config.Ready = func() { notifyOnce(log, systemd.Ready()) }
	if err := os.MkdirAll(files.Data, 0o700); err != nil {
		return fmt.Errorf("creating the directory's data folder: %w", err)
	}
	err = directory.Run(ctx, config)
	switch {
	case err != nil && ctx.Err() != nil && errors.Is(err, context.Canceled):
		return nil // told to stop while it waited
	case errors.Is(err, directory.ErrRefused), errors.Is(err, directory.ErrFalse):
		return ipc.OfKind(err, ErrConfig)
	}
	return err
}

// Config reads the plan, the keys and, where the plan says so, the right.
func (f DirectoryFiles) Config(ctx context.Context) (directory.Config, error) {
	data, err := input.ReadState(f.Plan)
	if errors.Is(err, input.ErrTooLarge) {
		return directory.Config{}, ipc.OfKind(err, ErrConfig)
	} else if err != nil {
		return directory.Config{}, unavailable(fmt.Errorf("reading the directory configuration: %w (muster.service writes it after every boot)", err))
	}
	p, err := directory.ParsePlan(data)
	if err != nil {
		return directory.Config{}, ipc.OfKind(fmt.Errorf("%s: %w", f.Plan, err), ErrConfig)
	}
	ring, err := readKeyring(f.Keys)
	if err != nil {
		return directory.Config{}, err
	}
	c := directory.Config{
		Dir:     directory.DataDir(f.Data, p.Epoch, p.Generation),
		Address: p.Address, Peers: p.Peers, Epoch: p.Epoch, Generation: p.Generation, CAHash: p.CAHash,
	}
	c.Listen, c.Dial = ring.DirectoryConfigs()
	go followKeys(ctx, f.Keys, ring)
	c.Inst = ring.Inst()
	c.PeerInst = keys.InstanceOf
	if !p.Bootstrap {
		return c, nil
	}
	if p.Generation == 0 {
		c.Right, err = f.readRight(ring.Inst())
		return c, err
	}
	// A database that is there needs neither right nor Kubernetes.
	if there, err := c.Complete(); err != nil || there {
		return c, err
	}
	c.Right, c.Rows, err = f.readLeaseRight(ctx, ring.Inst(), p.Generation)
	return c, err
}

// readRight reads the election state for itself. A cluster that was sealed since
// the plan was written gives no right, and needs none: its directory exists.
func (f DirectoryFiles) readRight(inst string) (*directory.Right, error) {
	state, specID, err := f.readElection()
	if err != nil || state.IsSealed() {
		return nil, err
	}
	if state.Inst != inst {
		return nil, ipc.OfKind(fmt.Errorf("%w: the election state belongs to instance %s, but the agent certificate belongs to %s",
			directory.ErrRefused, state.Inst, inst), ErrConfig)
	}
	right, err := directory.RightOfGo(state, specID)
	if err != nil {
		return nil, ipc.OfKind(err, ErrConfig)
	}
	return &right, nil
}

// readLeaseRight asks Kubernetes whether this instance may make a generation, and
// if so with which rows. No right is no error: the directory is then joined.
func (f DirectoryFiles) readLeaseRight(ctx context.Context, inst string, generation uint64) (*directory.Right, []member.Record, error) {
	state, specID, err := f.readElection()
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute) // three calls of 10 s each, at most
	defer cancel()
	api, err := kubeadm.OpenAdmin(f.Root)
	if err != nil {
		return nil, nil, err
	}
	lease, found, err := api.Lease(ctx)
	if err != nil {
		return nil, nil, err
	}
	if !found || lease.Generation != generation || !lease.Mine(inst) {
		return nil, nil, nil
	}
	right, err := directory.RightOfLease(state, specID, lease)
	if err != nil {
		return nil, nil, ipc.OfKind(err, ErrConfig)
	}
	records, err := api.Mirrored(ctx)
	if err != nil {
		return nil, nil, err
	}
	nodes, err := api.ClusterNodes(ctx)
	if err != nil {
		return nil, nil, err
	}
	return &right, plan.RestoreRecords(records, nodes), nil
}

// readElection reads the state of the election and the cluster that this server
// is for.
func (f DirectoryFiles) readElection() (election.State, string, error) {
	c, err := f.Cluster()
	if err != nil {
		return election.State{}, "", err
	}
	found, err := durable.Read(f.Elect)
	if err != nil {
		return election.State{}, "", err
	}
	if found.Origin != durable.Loaded {
		what := string(found.Origin)
		if found.Text != "" {
			what += ": " + found.Text
		}
		return election.State{}, "", ipc.OfKind(fmt.Errorf("%w: this server is configured to create the directory, but the election state in %s is %s",
			directory.ErrRefused, f.Elect, what), ErrConfig)
	}
	return *found.State, c.Spec.ID, nil
}

// readKeyring reads the agent CA and this server's leaf of it.
func readKeyring(dir string) (*identity.Keyring, error) {
	var pem [3][]byte
	for i, name := range []string{keys.AgentCAFile, keys.LeafFile, keys.LeafKeyFile} {
		data, err := input.ReadFile(filepath.Join(dir, name), input.MaxDocument)
		if err != nil {
			return nil, unavailable(fmt.Errorf("reading the agent's keys: %w (muster.service obtains them during enrolment)", err))
		}
		pem[i] = data
	}
	members, err := keys.ReadMemberKeys(dir)
	if err != nil {
		return nil, ipc.OfKind(err, ErrConfig)
	}
	roots, _ := members.Over(pem[0], nil)
	ring, err := identity.ParseKeyring(roots, pem[1], pem[2])
	if err != nil {
		return nil, ipc.OfKind(fmt.Errorf("invalid agent keys in %s: %w", dir, err), ErrConfig)
	}
	return ring, nil
}

// unavailable gives an error of a file that is not there yet its exit code.
func unavailable(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return ipc.OfKind(err, ErrNotYet)
	}
	return err
}

// followKeys has the directory's process use what the agent stores, until ctx ends.
func followKeys(ctx context.Context, dir string, ring *identity.Keyring) {
	tick := time.NewTicker(2 * time.Second)
	defer tick.Stop()
	for seen := [2]time.Time{}; ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		var now [2]time.Time
		for i, name := range []string{keys.MemberKeysFile, keys.LeafFile} {
			if info, err := os.Stat(filepath.Join(dir, name)); err == nil {
				now[i] = info.ModTime()
			}
		}
		if now == seen {
			continue
		}
		if next, err := readKeyring(dir); err == nil { // else the agent is between two files
			ring.Take(next)
			seen = now
		}
	}
}
