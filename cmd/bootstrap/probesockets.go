package main

import (
	"context"
	"flag"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/machine"
)

const probeSocketsHelp = `bootstrap probe-sockets opens sockets inside this server's probe pod, and passes them to the agent.
The agent runs it in muster-probe.service after the agent or the pod has started. You do not need
to run it manually.

Usage: bootstrap probe-sockets

Examples:
  journalctl -u muster-probe    # show why the sockets could not be opened

Exit codes: 0 success, 1 failed, 64 usage error, 77 not root.
`

var probeSocketsCommand = cli.Command{
	Name: "probe-sockets", Help: probeSocketsHelp, Hidden: true, Root: "it opens raw sockets",
	Summary: "open sockets in the probe pod for the agent (muster-probe.service)",
	Flags: func(*flag.FlagSet) cli.Run {
		return func(context.Context, cli.Streams, []string) error { return machine.PassProbeSockets() }
	},
}
