package machine

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"

	"github.com/mustermetal/muster/pkg/artifact"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/host"
	"github.com/mustermetal/muster/pkg/kubeadm"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/network"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/pkg/systemd"
)

// preparation is the host's preparation and what networkd needs beside it.
type preparation struct {
	*host.Host
	units interface {
		Active(ctx context.Context, unit string) (bool, error)
	}
	log  *slog.Logger
	root string // "/"; another directory in tests
}

func newHost(c cluster.Cluster, units *systemd.Manager, store *artifact.Store, log *slog.Logger) preparation {
	return preparation{Host: &host.Host{
		Cluster: c, Arch: runtime.GOARCH, Prefix: ownPrefix(), Units: units, Artifacts: store, Write: durable.WriteFile, Run: host.Run, Free: host.Free, Log: log, Root: "/",
		Formed:  func() bool { return isNode(layout.Journal) },
		MayLead: func() bool { return isEligible(c.Spec.Servers.Eligible, layout.Device) },
	}, units: units, log: log, root: "/"}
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

// Prepare keeps networkd from deleting our routes, where it runs, then prepares
// the rest.
func (p preparation) Prepare(ctx context.Context, report func(member.Preparation)) error {
	report(member.Preparation{Step: "networkd"})
	if err := p.keepRoutes(ctx); err != nil {
		return err
	}
	return p.Host.Prepare(ctx, report)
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
	p.log.Info("configured systemd-networkd to keep foreign routes; this takes effect at its next start, and muster does not restart it", "unit", unit, "file", path)
	return nil
}
