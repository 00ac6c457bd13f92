package machine

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/internal/localendpoint"
	"github.com/mustermetal/muster/pkg/ipc"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine/internal/balancer"
	"github.com/mustermetal/muster/pkg/machine/internal/hostsfile"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/pkg/systemd"
	"github.com/mustermetal/muster/units"
)

// localEndpoint writes the plans of muster-hosts.service and muster-balancer.service, and runs the units.
type localEndpoint struct {
	root  string // "/"; another directory in tests
	units interface {
		InstallAndEnable(ctx context.Context, files map[string][]byte, units ...string) ([]string, error)
		Start(ctx context.Context, unit string) error
		Restart(ctx context.Context, unit string) error
		Stop(ctx context.Context, unit string) error
	}
}

func (e localEndpoint) path(p string) string { return filepath.Join(e.root, p) }

func (e localEndpoint) Stored() []netip.Addr {
	data, _ := input.ReadState(e.path(layout.HostsPlan))
	p, _ := localendpoint.ParsePlan(data) // the directory replaces a list that is missing or invalid
	return p.ControlPlanes
}

func (e localEndpoint) Resolves(p localendpoint.Plan) bool { return hostsfile.Matches(e.root, p) }

func (e localEndpoint) Apply(ctx context.Context, p localendpoint.Plan, balance bool) error {
	data, err := p.Marshal()
	if err != nil {
		return err
	}
	if err := e.install(ctx, layout.UnitHosts, layout.HostsPlan, data); err != nil {
		return err
	}
	// Neither part needs the other, so a failure of one must not leave the other out of date.
	if balance {
		err = e.startBalancer(ctx, data)
	} else {
		err = e.stopBalancer(ctx)
	}
	// Unlike Start, Restart does not join a run that has already read the previous plan.
	return errors.Join(err, e.units.Restart(ctx, layout.UnitHosts))
}

func (e localEndpoint) Remove(ctx context.Context) error {
	if err := errors.Join(e.stopBalancer(ctx), removeIfPresent(e.path(layout.HostsPlan))); err != nil {
		return err
	}
	if !hostsfile.HasEntries(e.root) {
		return nil
	}
	return e.units.Restart(ctx, layout.UnitHosts)
}

// install stores a unit's plan, and enables the unit so that it starts at boot without the agent.
func (e localEndpoint) install(ctx context.Context, unit, planFile string, data []byte) error {
	if old, _ := input.ReadState(e.path(planFile)); !bytes.Equal(old, data) {
		if err := durable.WriteFile(e.path(planFile), data, 0o600); err != nil {
			return err
		}
	}
	_, err := e.units.InstallAndEnable(ctx, map[string][]byte{unit: units.For(ownPrefix().Move)[unit]}, unit)
	return err
}

// startBalancer never restarts a running balancer, because that would close its connections.
func (e localEndpoint) startBalancer(ctx context.Context, data []byte) error {
	if err := e.install(ctx, layout.UnitBalancer, layout.BalancerPlan, data); err != nil {
		return err
	}
	if err := e.units.Start(ctx, layout.UnitBalancer); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	return balancer.Reload(ctx, e.path(layout.BalancerSock))
}

// stopBalancer frees the API server's port on a server that was a worker.
func (e localEndpoint) stopBalancer(ctx context.Context) error {
	return errors.Join(removeIfPresent(e.path(layout.BalancerPlan)), e.units.Stop(ctx, layout.UnitBalancer))
}

func removeIfPresent(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// SyncHosts updates the entries for the cluster-local endpoint in /etc/hosts. It runs in muster-hosts.service.
func SyncHosts() error { return hostsfile.Sync("/") }

// Balance runs a worker's balancer for the cluster-local endpoint until ctx is done.
func Balance(ctx context.Context, planFile, socket string, log *slog.Logger) error {
	work, ctx := errgroup.WithContext(ctx)
	// The kernel accepts connections for a frozen process, so clients would hang instead of falling through.
	work.Go(func() error { return systemd.Watchdog(ctx, func() error { return nil }, nil) })
	work.Go(func() error {
		return balancer.Run(ctx, balancer.Options{
			PlanFile: planFile, Socket: socket, CAFile: clusterCA, Port: plan.APIServerPort, Log: log,
			Ready: func() { notifyOnce(log, systemd.Ready()) },
		})
	})
	err := work.Wait()
	switch {
	case errors.Is(err, balancer.ErrPlan):
		return ipc.OfKind(err, ErrConfig)
	case errors.Is(err, balancer.ErrNoPlan):
		return ipc.OfKind(err, ErrNotYet)
	}
	return err
}

func balancerStatus(ctx context.Context) (localendpoint.Status, error) {
	return balancer.Status(ctx, layout.BalancerSock)
}
