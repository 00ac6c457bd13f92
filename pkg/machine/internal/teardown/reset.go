package teardown

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/host"
	"github.com/mustermetal/muster/pkg/kubeadm"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine/internal/hostfirewall"
	"github.com/mustermetal/muster/pkg/machine/internal/hostsfile"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/revocation"
	"github.com/mustermetal/muster/pkg/systemd"
)

// ResetUnits is what a reset needs from systemd.
type ResetUnits interface {
	kubeadm.Units
	Active(ctx context.Context, unit string) (bool, error)
}

// Reset returns this server to its state before the first boot.
type Reset struct {
	Root    string // "/"; another directory in tests
	Units   ResetUnits
	Network NetworkReset
}

// OpenReset returns the Reset for this server. done closes the connection to systemd.
func OpenReset(ctx context.Context) (r Reset, done func(), err error) {
	units, err := systemd.Open(ctx, layout.UnitDir, durable.WriteFile)
	if err != nil {
		return r, nil, err
	}
	return Reset{Root: "/", Units: units, Network: NewNetworkReset()}, units.Close, nil
}

// Remains is what a previous installation has left on this server.
type Remains struct {
	Network NetworkRemains

	reset            Reset
	active           []string // units
	node             bool     // kubeadm has something to reset
	nonEmpty         []string // directories to empty: they may be mount points
	files            []string // files and directories to remove
	hasElectionState bool
	hasHostsEntries  bool
	hostRules        []hostfirewall.Command // remove muster's rules from ufw and firewalld
}

// The units in the order in which a reset stops them. The kubelet keeps running until kubeadm
// stops it, because kubeadm needs the local API server.
var (
	resetFirst = []string{layout.UnitUpgrade, layout.UnitAgent, layout.UnitHost, layout.UnitPackages, layout.UnitKubeadmInit, layout.UnitKubeadmJoin, layout.UnitKubeadmUpgrade, layout.UnitRestore, layout.UnitKubeadmRestore, layout.UnitHosts}
	resetLast  = []string{layout.UnitKubelet, layout.UnitAnnounce, layout.UnitLink, layout.UnitDirectory, layout.UnitRoutes, layout.UnitBalancer}
)

// The directories that a reset empties, and the paths that it removes. The election state is
// removed after these: while it exists, the fence does not treat this server as a new instance.
var (
	resetEmpties = []string{layout.Kubernetes, layout.KubeletData, layout.EtcdData}
	resetRemoves = []string{
		layout.Journal, layout.Buried, layout.PKI, layout.Directory, layout.Device, layout.Upgrade, layout.Spec, layout.Trial, layout.Versions, layout.KubernetesUpgrade, layout.Configuration,
		layout.Turn, layout.SnapshotWork, layout.Members, layout.Allowlist, layout.RestoreVote, layout.RestoreWork,
		layout.GoStands, layout.DirectoryPlan, layout.AnnouncePlan, layout.LinkPlan, layout.ServicesWork, layout.InitConfig, layout.JoinConfig, layout.DiscoveryFile,
		layout.HostRequests, layout.PackageRequests, layout.HostsPlan, layout.BalancerPlan,
	}
)

// Look finds what there is to remove, and changes nothing.
func (r Reset) Look(ctx context.Context, log *slog.Logger) (Remains, error) {
	network, err := r.Network.Look(ctx, log)
	if err != nil {
		return Remains{Network: network}, err
	}
	out, err := r.findNode(ctx)
	out.Network = network
	return out, err
}

// findNode finds everything except the network configuration.
func (r Reset) findNode(ctx context.Context) (Remains, error) {
	out := Remains{reset: r}
	for _, unit := range slices.Concat(resetFirst, resetLast) {
		active, err := r.Units.Active(ctx, unit)
		if err == nil && !active {
			active, err = r.Units.Activating(ctx, unit)
		}
		if err != nil {
			return out, err
		}
		if active {
			out.active = append(out.active, unit)
		}
	}
	out.node = kubeadm.FindEvidence(r.Root, time.Now()).Any()
	for _, dir := range resetEmpties {
		entries, err := os.ReadDir(r.path(dir))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return out, fmt.Errorf("checking for files from a previous installation: %w", err)
		}
		if len(entries) > 0 {
			out.nonEmpty = append(out.nonEmpty, dir)
		}
	}
	removes, err := r.pathsToRemove()
	if err != nil {
		return out, err
	}
	for _, path := range removes {
		if r.exists(path) {
			out.files = append(out.files, path)
		}
	}
	out.files = append(out.files, host.RegistryFiles(r.Root)...)
	out.hasElectionState = r.exists(layout.Elect)
	out.hasHostsEntries = hostsfile.HasEntries(r.Root)
	out.hostRules, err = hostfirewall.Removal(ctx, r.Root, r.Units)
	return out, err
}

// pathsToRemove returns the files and directories to remove. The markers that this server created
// a directory are stored outside it, so that only a reset removes them. They would stop a new
// instance from creating one.
func (r Reset) pathsToRemove() ([]string, error) {
	marks, err := filepath.Glob(r.path(layout.Directory + "-*.made"))
	if err != nil {
		return nil, fmt.Errorf("checking for files from a previous installation: %w", err)
	}
	out := slices.Concat(resetRemoves, podNetworkFiles)
	for _, mark := range marks {
		out = append(out, filepath.Join(layout.State, filepath.Base(mark)))
	}
	return out, nil
}

func (r Reset) exists(path string) bool {
	_, err := os.Lstat(r.path(path))
	return err == nil
}

// Lines describes what Remove would do, one action per line.
func (r Remains) Lines() []string {
	return slices.Concat(r.unitLines(), r.Network.withdrawLines(), r.nodeLines(), r.Network.clearLines(), r.hostFirewallLines(), r.diskLines())
}

func (r Remains) hostFirewallLines() []string {
	var out []string
	for _, c := range r.hostRules {
		out = append(out, "run "+c.String())
	}
	return out
}

func (r Remains) unitLines() []string {
	var out []string
	for _, unit := range r.active {
		if unit != layout.UnitAnnounce && unit != layout.UnitLink { // listed with the network changes
			out = append(out, "stop "+unit)
		}
	}
	return out
}

func (r Remains) nodeLines() []string {
	if !r.node {
		return nil
	}
	return []string{"run kubeadm reset, which stops the pods and, if the API server is reachable, removes this server's etcd member"}
}

func (r Remains) diskLines() []string {
	var out []string
	for _, dir := range r.nonEmpty {
		out = append(out, "empty "+dir)
	}
	for _, path := range r.files {
		out = append(out, "remove "+path)
	}
	if r.hasHostsEntries {
		out = append(out, "remove the local endpoint from "+layout.Hosts)
	}
	if r.hasElectionState {
		out = append(out, "remove "+layout.Elect+" (this server's election state and instance ID)")
	}
	return out
}

// Remove removes what Look found. It is safe to interrupt and run again.
func (r Remains) Remove(ctx context.Context) error {
	// Stop the agent first, or it would recreate everything.
	if err := r.reset.stop(ctx, resetFirst); err != nil {
		return err
	}
	if err := r.Network.withdraw(ctx); err != nil {
		return err
	}
	// Reset the node while the Elastic IP is still on lo: kubeadm asks the API server at that
	// address which etcd member to remove, and otherwise leaves a dead member behind.
	if err := r.resetNode(ctx); err != nil {
		return err
	}
	if err := r.Network.clear(ctx); err != nil {
		return err
	}
	return r.clearHost(ctx, host.Run)
}

// clearHost clears the disk even if ufw or firewalld fails, so that no keys are left behind.
func (r Remains) clearHost(ctx context.Context, run hostfirewall.Run) error {
	err := hostfirewall.Apply(ctx, r.reset.Root, r.hostRules, run)
	if err != nil {
		err = fmt.Errorf("removing muster's rules from the host firewall: %w (repair the firewall, then run the command again)", err)
	}
	return errors.Join(err, ClearDisk(ctx, r.reset))
}

func (r Reset) stop(ctx context.Context, units []string) error {
	for _, unit := range units {
		if err := r.Units.Stop(ctx, unit); err != nil {
			return err
		}
	}
	return nil
}

// resetNode runs kubeadm reset.
func (r Remains) resetNode(ctx context.Context) error {
	if !r.node {
		return nil
	}
	return (&kubeadm.Kubeadm{Units: r.reset.Units, Write: durable.WriteFile, Root: r.reset.Root}).Reset(ctx)
}

// ClearDisk is the last step of a reset: it stops the remaining units and removes the files.
func ClearDisk(ctx context.Context, r Reset) error {
	if err := r.stop(ctx, resetLast); err != nil {
		return err
	}
	for _, dir := range resetEmpties {
		if err := r.empty(dir); err != nil {
			return err
		}
	}
	removes, err := r.pathsToRemove()
	if err != nil {
		return err
	}
	for _, path := range removes {
		if err := os.RemoveAll(r.path(path)); err != nil {
			return fmt.Errorf("removing files from a previous installation: %w", err)
		}
	}
	if err := errors.Join(host.RemoveRegistryFiles(r.Root), hostsfile.Sync(r.Root)); err != nil {
		return err
	}
	if err := durable.Flush(r.path(layout.State)); err != nil {
		return err
	}
	if err := os.RemoveAll(r.path(layout.Elect)); err != nil {
		return fmt.Errorf("removing this server's election state: %w", err)
	}
	return durable.Flush(r.path(layout.State))
}

func (r Reset) empty(dir string) error {
	entries, err := os.ReadDir(r.path(dir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("emptying %s: %w", dir, err)
	}
	for _, e := range entries {
		if err := os.RemoveAll(filepath.Join(r.path(dir), e.Name())); err != nil {
			return fmt.Errorf("emptying %s: %w (check for mounts with findmnt -R %s)", dir, err, dir)
		}
	}
	return nil
}

func (r Reset) path(name string) string { return filepath.Join(r.Root, name) }

// Life reads this server's role and history in the cluster from its disk.
func (r Reset) Life(c cluster.Cluster) (bootstrap.Life, error) {
	traces := kubeadm.FindEvidence(r.Root, time.Now())
	l := bootstrap.Life{Config: election.FromSpec(c.Spec), CAHash: traces.CAHash, Etcd: traces.EtcdData}
	found, err := durable.Read(r.path(layout.Elect))
	if err != nil {
		return l, err
	}
	l.State = found.State
	entries, err := durable.ReadJournal(r.path(layout.Journal))
	if err != nil {
		return l, err
	}
	done := func(step string) bool { return durable.Last(entries, step) == durable.Done }
	l.Made = done(kubeadm.StepInit) || done(kubeadm.StepJoin)
	l.Left = done(bootstrap.StepLeft)
	switch {
	case done(bootstrap.StepControlPlane):
		l.Role = member.ControlPlane
	case done(bootstrap.StepWorker):
		l.Role = member.Worker
	}
	data, err := os.ReadFile(r.path(layout.Revoked))
	if err == nil && l.State != nil {
		removed, err := revocation.Parse(data)
		if err != nil {
			return l, fmt.Errorf("%s: %w", layout.Revoked, err)
		}
		l.Removed = slices.Contains(revocation.Insts(removed), l.State.Inst)
	}
	return l, nil
}
