package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine"
)

const resetHelp = `bootstrap reset reverts this server to its state before its first boot with muster. It stops the
pods and removes muster's addresses, routes and firewall. It also deletes all kubeadm, etcd and
muster state, including keys and the server's vote, and the CNI configuration of flannel and
Calico. It keeps the files from the user-data, binaries, downloaded artifacts and container
images. The next time muster.service starts, the server is a new instance, as if it had been
reinstalled.

The command is refused while a cluster depends on this server. If the reset is interrupted, run
the command again to resume. Reboot afterwards to clear the kernel state left by kube-proxy and
the network add-on.

Without --yes, this is a dry run that also lists the risks.

Usage: bootstrap reset [--yes] [--force]

Examples:
  bootstrap reset                        # show what would be removed
  bootstrap reset --yes && systemctl reboot
  bootstrap reset --force                # show the risks of forcing a refused reset

Exit codes: 0 success, 1 failed (retry), 64 usage error, 77 refused or not root.
`

// reset is one run of the command.
type reset struct {
	machine.Reset
	yes, force bool
}

var resetCommand = cli.Command{
	Name: "reset", Help: resetHelp, Root: changesNetwork,
	Summary: "remove Kubernetes and the cluster state from this server",
	Flags: func(set *flag.FlagSet) cli.Run {
		var r reset
		set.BoolVar(&r.yes, "yes", false, yesUsage)
		set.BoolVar(&r.force, "force", false, "reset even if a cluster depends on this server")
		config := set.String("config", layout.ClusterFile, "this server's cluster `file`")
		return func(ctx context.Context, s cli.Streams, _ []string) error {
			c, err := readCluster(*config)
			if err != nil { // a reset is the way out of a wrong file too
				fmt.Fprintf(s.Err, "bootstrap reset: %v\n", err)
			}
			opened, done, err := machine.OpenReset(ctx)
			if err != nil {
				return err
			}
			defer done()
			r.Reset = opened
			return r.run(ctx, c, s.Out, s.Err)
		}
	},
}

func (r reset) run(ctx context.Context, c cluster.Cluster, stdout, stderr io.Writer) error {
	life, err := r.Life(c)
	if err != nil {
		return err
	}
	danger, err := bootstrap.WeighReset(life, r.force)
	if errors.Is(err, agent.ErrRefused) {
		return cli.Exit(cli.Permission, err)
	}
	if err != nil {
		return err
	}
	found, err := r.Look(ctx, quietLog(stderr))
	warnForeign(stderr, found.Network)
	if err != nil {
		return err
	}
	lines := found.Lines()
	if len(lines) == 0 {
		fmt.Fprintln(stdout, "Nothing to reset.")
		return nil
	}
	for _, line := range slices.Concat(lines, danger) {
		fmt.Fprintln(stdout, line)
	}
	if !r.yes {
		fmt.Fprintln(stdout, dryRun)
		return nil
	}
	if err := found.Remove(ctx); err != nil {
		return err
	}
	fmt.Fprintln(stdout, "Reset complete. Reboot to join as a new instance. To keep this server out of the cluster, run systemctl disable muster first.")
	return nil
}
