package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine"
)

const hostHelp = `bootstrap host carries out one request from the agent: it opens ports in ufw or firewalld,
configures NetworkManager, disables swap or installs packages. The agent runs it in
muster-host.service and muster-packages.service. You do not need to run it manually.

Usage: bootstrap host [--for-agent DIRECTORY]

Examples:
  journalctl -u muster-host -u muster-packages    # show what the agent has changed

Exit codes: 0 success, 1 failed, 64 usage error, 77 not root.
`

var hostCommand = cli.Command{
	Name: "host", Help: hostHelp, Hidden: true, Root: "it changes the operating system's configuration",
	Summary: "apply host changes that the agent requests (muster-host.service)",
	Flags: func(set *flag.FlagSet) cli.Run {
		dir := set.String("for-agent", layout.HostRequests, "the `directory` with the agent's request")
		return func(ctx context.Context, s cli.Streams, _ []string) error {
			return machine.ServeHostRequest(ctx, *dir, s.Err)
		}
	},
}

const openPortsHelp = `bootstrap open-ports permanently opens the cluster's ports in an active ufw or firewalld, and
allows pod traffic. The agent does the same at startup if spec.host.openPorts is true.

Without --yes, this is a dry run that prints the ufw or firewall-cmd commands.

Usage: bootstrap open-ports [--yes] [-o text|json]

Examples:
  bootstrap open-ports                   # print the commands
  bootstrap open-ports --yes             # run them

Exit codes: 0 success, 1 failed, 64 usage error, 77 not root, 78 invalid cluster file.
`

var openPortsCommand = cli.Command{
	Name: "open-ports", Help: openPortsHelp, Root: "it reads and changes the firewall's configuration",
	Summary: "open the cluster's ports in ufw or firewalld",
	Flags: func(set *flag.FlagSet) cli.Run {
		yes := set.Bool("yes", false, yesUsage)
		config := set.String("config", layout.ClusterFile, "this server's cluster `file`")
		set.String("o", "text", "the output `format`: text or json")
		return func(ctx context.Context, s cli.Streams, _ []string) error {
			c, err := readEffective(*config)
			if err != nil {
				return err
			}
			commands, err := machine.OpenPorts(ctx, c, *yes, s.Err)
			switch {
			case err != nil:
				return err
			case s.JSON:
				return json.NewEncoder(s.Out).Encode(map[string]any{"commands": append([]string{}, commands...), "applied": *yes})
			case len(commands) == 0:
				fmt.Fprintln(s.Out, "Nothing to change: ufw and firewalld are inactive or already have muster's rules.")
			case *yes:
				fmt.Fprintln(s.Out, "Opened the cluster's ports.")
			default:
				for _, command := range commands {
					fmt.Fprintln(s.Out, command)
				}
				fmt.Fprintln(s.Err, dryRun)
			}
			return nil
		}
	},
}
