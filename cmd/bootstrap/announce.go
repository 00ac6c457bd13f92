package main

import (
	"context"
	"flag"
	"os"
	"os/signal"
	"syscall"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine"
)

const announceHelp = `bootstrap announce runs the BGP speaker. It announces Elastic IPs to the top-of-rack routers
while they are assigned to lo and the local API server is healthy. It also announces the
addresses of the Services for which this server can accept traffic.
It runs in muster-announce.service and reads its settings from a plan file written by the agent.

Usage: bootstrap announce [flags]

Examples:
  systemctl status muster-announce       # show announced addresses and BGP sessions
  systemctl kill -s HUP muster-announce  # reload the plan
  journalctl -u muster-announce          # show when sessions went up or down, and why

Exit codes: 0 stopped, 1 failed (restart it), 69 the agent has not written a plan yet,
78 invalid plan.
`

// announceCommand runs the BGP speaker until it is told to stop. SIGHUP makes it
// read its plan again.
var announceCommand = cli.Command{
	Name: "announce", Help: announceHelp,
	Summary: "announce Elastic IPs and Services over BGP (muster-announce.service)",
	Flags: func(set *flag.FlagSet) cli.Run {
		config := set.String("config", layout.AnnouncePlan, "the plan `file` written by the agent, with the addresses and BGP peers")
		socket := set.String("socket", layout.AnnounceSock, "the `path` of the socket that the agent connects to")
		debug := set.Bool("debug", false, "log every BGP session state change")
		return func(ctx context.Context, s cli.Streams, _ []string) error {
			hangup, reload := make(chan os.Signal, 1), make(chan struct{}, 1)
			signal.Notify(hangup, syscall.SIGHUP)
			defer signal.Stop(hangup)
			go forward(ctx, hangup, reload)
			frugal()
			return machine.Announce(ctx, *config, *socket, reload, newLog(s.Err, *debug))
		}
	},
}

// forward asks for a reload at each signal.
func forward(ctx context.Context, hangup <-chan os.Signal, reload chan<- struct{}) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-hangup:
			select {
			case reload <- struct{}{}:
			case <-ctx.Done():
			}
		}
	}
}
