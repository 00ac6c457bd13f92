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

const announceHelp = `bootstrap announce is the BGP speaker: it announces to the top-of-rack routers
the Elastic IPs, while they are on lo and this server's API server is healthy, and the
addresses of Services that this server can serve.
muster-announce.service starts it; the agent writes its plan.

Usage: bootstrap announce [flags]

Examples:
  systemctl status muster-announce       # what it announces, and its sessions
  systemctl kill -s HUP muster-announce  # read the plan again
  journalctl -u muster-announce          # when a session came or went, and why

Exit codes: 0 stopped, 1 failed (start it again), 69 the agent has not written a plan yet,
78 the plan is wrong.
`

// announceCommand runs the BGP speaker until it is told to stop. SIGHUP makes it
// read its plan again.
var announceCommand = cli.Command{
	Name: "announce", Help: announceHelp,
	Summary: "announce Elastic IPs and Services to the top-of-rack routers (muster-announce.service)",
	Flags: func(set *flag.FlagSet) cli.Run {
		config := set.String("config", layout.AnnouncePlan, "the `file` with the plan, written by the agent: what to announce to whom")
		socket := set.String("socket", layout.AnnounceSock, "the `path` of the socket for the agent")
		debug := set.Bool("debug", false, "log every change of a session")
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
