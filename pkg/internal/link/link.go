// Package link is the process behind muster-link.service. It holds the addresses with `via: link`
// that package claim assigns to this server, and answers ARP and neighbour solicitations for them.
//
// It runs separately from the agent, so that restarting or upgrading the agent moves no address.
// The agent configures it through a plan file and a socket.
package link

import "log/slog"

// Options configures Run.
type Options struct {
	PlanFile string // read at startup and on each Reload
	Socket   string // the socket that Client connects to
	Worked   string // the file that records that Services have worked since boot
	// Notify sends an sd_notify(3) message, such as READY=1. It may be nil.
	Notify func(state string)
	Log    *slog.Logger
}
