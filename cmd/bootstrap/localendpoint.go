package main

import (
	"context"
	"flag"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine"
)

const balanceHelp = `bootstrap balance forwards connections from port 6443 of the loopback address to a healthy
control plane. It runs in muster-balancer.service on the workers of a cluster with a local
endpoint, and reads the control planes from a plan file written by the agent.

Usage: bootstrap balance [flags]

Examples:
  journalctl -u muster-balancer    # show when control planes failed, and why

Exit codes: 0 stopped, 1 failed (restart it), 69 the agent has not written a plan yet,
78 invalid plan.
`

var balanceCommand = cli.Command{
	Name: "balance", Help: balanceHelp,
	Summary: "forward the local endpoint to the control planes (muster-balancer.service)",
	Flags: func(set *flag.FlagSet) cli.Run {
		config := set.String("config", layout.BalancerPlan, "the plan `file` written by the agent, with the control planes")
		socket := set.String("socket", layout.BalancerSock, "the `path` of the socket that the agent connects to")
		return func(ctx context.Context, s cli.Streams, _ []string) error {
			frugal()
			return machine.Balance(ctx, *config, *socket, newLog(s.Err, false))
		}
	},
}

const etcHostsHelp = `bootstrap etc-hosts writes the entries for the cluster's local endpoint to /etc/hosts, or removes
them if the agent has stored none. It runs in muster-hosts.service at each boot, and when the
control planes change. You do not need to run it manually.

Usage: bootstrap etc-hosts

Examples:
  systemctl restart muster-hosts    # restore the entries

Exit codes: 0 success, 1 failed, 64 usage error, 77 not root.
`

var etcHostsCommand = cli.Command{
	Name: "etc-hosts", Help: etcHostsHelp, Hidden: true, Root: "it changes /etc/hosts",
	Summary: "add the local endpoint to /etc/hosts (muster-hosts.service)",
	Flags: func(*flag.FlagSet) cli.Run {
		return func(context.Context, cli.Streams, []string) error { return machine.SyncHosts() }
	},
}
