package machine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/mustermetal/muster/pkg/artifact"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/host"
	"github.com/mustermetal/muster/pkg/internal/hostos"
	"github.com/mustermetal/muster/pkg/kubeadm"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine/internal/hostsetup"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/network"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/pkg/systemd"
)

// preparation prepares the host, including its firewall and its network manager.
type preparation struct {
	*host.Host
	units interface {
		Active(ctx context.Context, unit string) (bool, error)
	}
	setup func(context.Context, hostsetup.Request) error // runs muster-host.service
	log   *slog.Logger
	root  string // "/"; another directory in tests
}

func newHost(c cluster.Cluster, units *systemd.Manager, store *artifact.Store, log *slog.Logger) preparation {
	setup := unitClient(units, layout.UnitHost, layout.HostRequests, 10*time.Second)
	packages := unitClient(units, layout.UnitPackages, layout.PackageRequests, time.Minute)
	return preparation{Host: &host.Host{
		Cluster: c, Arch: runtime.GOARCH, Prefix: ownPrefix(), Units: units, Artifacts: store, Write: durable.WriteFile, Run: host.Run, Free: host.Free, Log: log, Root: "/",
		Formed:      func() bool { return isNode(layout.Journal) },
		MayLead:     func() bool { return isEligible(c.Spec.Servers.Eligible, layout.Device) },
		DisableSwap: func(ctx context.Context) error { return setup.Do(ctx, hostsetup.Request{DisableSwap: true}) },
		InstallPackages: func(ctx context.Context, names []string) error {
			return packages.Do(ctx, hostsetup.Request{Packages: names, ProxyEnv: c.Spec.ProxyEnv()})
		},
	}, units: units, setup: setup.Do, log: log, root: "/"}
}

func unitClient(units *systemd.Manager, unit, dir string, pause time.Duration) *hostsetup.Client {
	return &hostsetup.Client{Dir: dir, Pause: pause, Start: func(ctx context.Context) error { return runUnit(ctx, units, unit) }}
}

// ServeHostRequest carries out the agent's request in dir. It runs in muster-host.service and
// muster-packages.service.
func ServeHostRequest(ctx context.Context, dir string, log io.Writer) error {
	return hostsetup.NewServer(log).Serve(ctx, dir)
}

// isNode says whether kubeadm made a node here, by the journal of this server.
func isNode(journal string) bool {
	entries, err := durable.ReadJournal(journal)
	return err == nil && (durable.Last(entries, kubeadm.StepInit) == durable.Done || durable.Last(entries, kubeadm.StepJoin) == durable.Done)
}

// isEligible says whether this server may be a control plane, by its stored metadata.
func isEligible(e cluster.Eligible, stored string) bool {
	d, err := readDevice(stored)
	if err != nil || d == nil {
		return false
	}
	eligible, err := plan.Eligible(e, *d)
	return err == nil && eligible
}

// Prepare starts with the host firewall, because the roll call cannot finish while that blocks it.
func (p preparation) Prepare(ctx context.Context, report func(member.Preparation)) error {
	report(member.Preparation{Step: "host firewall"})
	if err := p.openPorts(ctx); err != nil {
		if !p.Formed() {
			return fmt.Errorf("preparing this server (host firewall): %w", err)
		}
		p.log.Warn("the host firewall may block cluster traffic", "error", err)
	}
	report(member.Preparation{Step: "networkd"})
	networkd := p.keepRoutes(ctx)
	if networkd != nil && !p.Formed() {
		return networkd
	}
	if err := p.configureNetworkManager(ctx); err != nil { // most pod networks work regardless
		p.log.Warn("cannot configure NetworkManager to ignore pod interfaces (see journalctl -u muster-host)", "error", err)
	}
	return errors.Join(networkd, p.Host.Prepare(ctx, report))
}

func (p preparation) configureNetworkManager(ctx context.Context) error {
	if !hostos.HasProgram(p.root, "NetworkManager") || hostsetup.NetworkManagerConfigured(p.root) {
		return nil
	}
	if active, err := p.units.Active(ctx, "NetworkManager.service"); err != nil || !active {
		return err
	}
	return p.setup(ctx, hostsetup.Request{NetworkManager: true})
}

// keepRoutes writes networkd's drop-in. It counts from networkd's next start, and
// restarting networkd for it would do the harm that it prevents.
func (p preparation) keepRoutes(ctx context.Context) error {
	const unit = "systemd-networkd.service"
	active, err := p.units.Active(ctx, unit)
	if err != nil || !active {
		return err
	}
	path, content := network.NetworkdDropIn()
	at := filepath.Join(p.root, path)
	if old, err := os.ReadFile(at); err == nil && bytes.Equal(old, content) {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(at), 0o755); err != nil {
		return fmt.Errorf("creating the systemd-networkd drop-in directory: %w", err)
	}
	if err := durable.WriteFile(at, content, 0o644); err != nil {
		return err
	}
	p.log.Info("configured systemd-networkd to keep muster's routes; the setting takes effect when systemd-networkd is next restarted", "unit", unit, "file", path)
	return nil
}
