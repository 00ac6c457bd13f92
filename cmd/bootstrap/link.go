package main

import (
	"context"
	"flag"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine"
)

const linkHelp = `bootstrap link holds the Elastic IPs and Service addresses that have "via: link". One healthy
server at a time holds each address and answers ARP or neighbour solicitations for it.
It runs in muster-link.service and reads its settings from a plan file written by the agent.

Usage: bootstrap link [flags]

Examples:
  systemctl status muster-link  # show the addresses that this server holds
  journalctl -u muster-link     # show when addresses moved, and why

Exit codes: 0 stopped, 1 failed (restart it), 69 the agent has not written a plan yet,
78 invalid plan.
`

var linkCommand = cli.Command{
	Name: "link", Help: linkHelp,
	Summary: "hold Elastic IPs and Service addresses on the link (muster-link.service)",
	Flags: func(set *flag.FlagSet) cli.Run {
		config := set.String("config", layout.LinkPlan, "the plan `file` written by the agent, with the addresses and health checks")
		socket := set.String("socket", layout.LinkSock, "the `path` of the socket that the agent connects to")
		return func(ctx context.Context, s cli.Streams, _ []string) error {
			frugal()
			return machine.RunLink(ctx, *config, *socket, newLog(s.Err, false))
		}
	},
}
