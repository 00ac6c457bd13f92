package machine

import (
	"context"
	"fmt"
	"io"
	"path/filepath"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/doctor"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine/internal/hostfirewall"
	"github.com/mustermetal/muster/pkg/machine/internal/hostsetup"
	"github.com/mustermetal/muster/pkg/systemd"
)

// portsClosed is a host firewall that keeps the other servers out.
type portsClosed struct{ error }

// BlocksPeers adds the error to the waiting message of the roll call.
func (p portsClosed) BlocksPeers() string { return p.Error() }

func (p preparation) openPortsCommand() string { return p.Prefix.Agent() + " open-ports --yes" }

// firewallUpdate is an active host firewall and the commands that bring it up to date.
type firewallUpdate struct {
	hostsetup.Firewall
	commands []hostfirewall.Command
}

// firewallUpdates returns an entry for each active host firewall.
func firewallUpdates(ctx context.Context, root string, units hostfirewall.Units, spec cluster.Spec) ([]firewallUpdate, error) {
	names, err := hostfirewall.Active(ctx, root, units)
	if err != nil || len(names) == 0 {
		return nil, err
	}
	d, err := readDevice(filepath.Join(root, layout.Device))
	if err != nil {
		return nil, err
	}
	if d == nil { // before the first boot, only the cluster file's ranges are known
		d = &device.Device{}
	}
	var updates []firewallUpdate
	rules := hostfirewall.Rules(spec, *d)
	for _, name := range names {
		updates = append(updates, firewallUpdate{hostsetup.Firewall{Name: name, Rules: rules}, hostfirewall.Changes(root, name, rules)})
	}
	return updates, nil
}

// openPorts adds muster's rules to the host firewall if that is allowed. Otherwise it fails only
// if the firewall certainly blocks the cluster, because the operator may have written other rules.
func (p preparation) openPorts(ctx context.Context) error {
	spec := p.Cluster.Spec
	updates, err := firewallUpdates(ctx, p.root, p.units, spec)
	for _, u := range updates {
		switch {
		case len(u.commands) == 0:
		case spec.Host.OpenPorts:
			if err := p.setup(ctx, hostsetup.Request{Firewall: &u.Firewall}); err != nil {
				return portsClosed{fmt.Errorf("cannot open the cluster's ports in %s: %w (see journalctl -u muster-host)", u.Name, err)}
			}
			p.log.Info("opened the cluster's ports", "firewall", u.Name)
		case hostfirewall.Blocks(p.root, u.Name, spec.Ports.Enrolment):
			return portsClosed{fmt.Errorf("%s is active and blocks the cluster's ports: run %s on this server (the agent does this on servers whose user-data sets spec.host.openPorts: true)", u.Name, p.openPortsCommand())}
		}
	}
	return err
}

// examineFirewalls describes the first host firewall that lacks rules, or else any active one.
func (p preparation) examineFirewalls(ctx context.Context) (f doctor.HostFirewall, err error) {
	updates, err := firewallUpdates(ctx, p.root, p.units, p.Cluster.Spec)
	for _, u := range updates {
		if f.Name == "" || f.Complete {
			f = doctor.HostFirewall{
				Name: u.Name, Complete: len(u.commands) == 0, Command: p.openPortsCommand(),
				Blocks: hostfirewall.Blocks(p.root, u.Name, p.Cluster.Spec.Ports.Enrolment),
			}
		}
	}
	return f, err
}

// OpenPorts returns the shell commands that open the cluster's ports in this server's ufw or
// firewalld. If apply is set, it also runs them and writes their progress to log.
func OpenPorts(ctx context.Context, c cluster.Cluster, apply bool, log io.Writer) (commands []string, err error) {
	units, err := systemd.Open(ctx, layout.UnitDir, durable.WriteFile)
	if err != nil {
		return nil, err
	}
	defer units.Close()
	updates, err := firewallUpdates(ctx, "/", units, c.Spec)
	for _, u := range updates {
		for _, command := range u.commands {
			commands = append(commands, command.String())
		}
		if apply {
			if err := hostsetup.NewServer(log).Do(ctx, hostsetup.Request{Firewall: &u.Firewall}); err != nil {
				return nil, fmt.Errorf("opening the cluster's ports in %s: %w", u.Name, err)
			}
		}
	}
	return commands, err
}
