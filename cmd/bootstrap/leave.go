package main

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/member"
)

const leaveHelp = `bootstrap leave safely and permanently removes this server from its cluster:

  1. The node is cordoned and drained.
  2. The Elastic IPs are withdrawn and removed from lo.
  3. Another control plane removes this server's etcd member.
  4. kubeadm reset stops all Kubernetes components and pods on this server.
  5. The Node object, the directory entry and the server's certificate are deleted.

The server does not rejoin, even after a reboot, until you run bootstrap reset --yes.

The command is refused on the only control plane, and if etcd or the directory would lose
quorum without this server. If a pod cannot be evicted in time, the command stops at the drain.
After the drain, the server completes the remaining steps automatically, even after an
interruption. The command waits for these steps and shows their progress.

Without --yes, this is a dry run that also lists the risks.

Usage: bootstrap leave [--yes] [--no-drain] [--drain-timeout 5m] [-o text|json]

Examples:
  bootstrap leave                        # dry run, on the server to be removed
  bootstrap leave --yes
  bootstrap leave --yes --no-drain       # pods are killed and recreated on other nodes

Exit codes: 0 success, 1 failed (retry), 64 usage error, 69 the agent or the other control
planes are unreachable, 77 refused or not root.
`

// actLeave is an act on the socket.
const actLeave = "leave"

// leaveAct is what leave asks for (docs/formats.md).
type leaveAct struct {
	Order bootstrap.LeaveOrder `json:"order"`
}

// Times of a leave.
const (
	drainPause = 2 * time.Second
	// leaveWait is how long the command looks on; kubeadm reset alone may take minutes.
	leaveWait = 15 * time.Minute
)

// leave is one run of the command.
type leave struct {
	request
	cli.Streams
	noDrain      bool
	drainTimeout time.Duration
	pause        func(ctx context.Context, d time.Duration) error
}

var leaveCommand = cli.Command{
	Name: "leave", Help: leaveHelp,
	Summary: "permanently remove this server from its cluster",
	Flags: func(set *flag.FlagSet) cli.Run {
		l := leave{pause: sleepFor}
		l.flags(set)
		set.BoolVar(&l.noDrain, "no-drain", false, "do not drain the node first")
		cli.DurationVar(set, &l.drainTimeout, "drain-timeout", 5*time.Minute, "the `time` to wait for the drain to finish")
		set.String("o", "text", "the output `format`: text or json")
		return func(ctx context.Context, s cli.Streams, _ []string) error {
			if l.drainTimeout <= 0 {
				return cli.Wrong(fmt.Errorf("invalid --drain-timeout %s: must be greater than 0 (use --no-drain to skip the drain)", l.drainTimeout))
			}
			l.Streams = s
			return l.run(ctx)
		}
	},
}

func (l leave) run(ctx context.Context) error {
	reply, err := askAct(ctx, l.socket, actLeave, false, leaveAct{bootstrap.OrderLeave})
	if err != nil {
		return err
	}
	if !l.yes {
		return l.end(reply, dryRun)
	}
	if !l.noDrain {
		if err := l.drain(ctx); err != nil {
			return err
		}
	}
	if reply, err = askAct(ctx, l.socket, actLeave, true, leaveAct{bootstrap.OrderLeave}); err != nil {
		return err
	}
	if err := l.follow(ctx); err != nil {
		return err
	}
	return l.end(reply, "This server has left the cluster and will not rejoin. To add it back as a new server, run bootstrap reset --yes and reboot.")
}

// end prints what was said of it.
func (l leave) end(reply actReply, last string) error {
	if l.JSON {
		return l.WriteJSON(reply)
	}
	for _, sentence := range append(slices.Clone(reply.Sentences), last) {
		fmt.Fprintln(l.Out, sentence)
	}
	return nil
}

// drain has the pods go, and returns when they are gone.
func (l leave) drain(ctx context.Context) error {
	said := ""
	for waited := time.Duration(0); ; waited += drainPause {
		reply, err := askAct(ctx, l.socket, actLeave, true, leaveAct{bootstrap.OrderDrain})
		if err != nil {
			return err
		}
		if len(reply.Sentences) == 0 { // one for each remaining pod
			return nil
		}
		left := strings.Join(reply.Sentences, "\n  ")
		if waited >= l.drainTimeout {
			return fmt.Errorf("drain timed out after %s; remaining pods:\n  %s\nThis server is still in the cluster, and its node remains cordoned (undo with kubectl uncordon). Delete the pods and run the command again, or add --no-drain", l.drainTimeout, left)
		}
		if left != said {
			said = left
			fmt.Fprintf(l.Err, "draining the node; remaining pods:\n  %s\n", left)
		}
		if err := l.pause(ctx, drainPause); err != nil {
			return err
		}
	}
}

// follow returns when this server says that it has left. The agent starts anew at the
// end, so it may be silent for a moment.
func (l leave) follow(ctx context.Context) error {
	const every = 500 * time.Millisecond
	said := ""
	for waited := time.Duration(0); waited < leaveWait; waited += every {
		st, err := read[member.Status](ctx, l.socket, "self", 5*time.Second)
		if err == nil && st.Phase == member.Left {
			return nil
		}
		now := st.Waiting
		if st.Problem != "" {
			now += ": " + st.Problem
		}
		if err == nil && st.Waiting != "" && now != said {
			said = now
			fmt.Fprintf(l.Err, "waiting for %s\n", now)
		}
		if err := l.pause(ctx, every); err != nil {
			return err
		}
	}
	return fmt.Errorf("timed out after %s waiting for this server to leave; the removal continues in the background (see bootstrap status)", leaveWait)
}

func sleepFor(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-t.C:
		return nil
	}
}

// handleLeave serves the act.
func handleLeave(mux *http.ServeMux, server *bootstrap.Server) {
	handleAct(mux, actLeave, func(ctx context.Context, yes bool, act leaveAct) ([]string, error) {
		return server.Leaving(ctx, yes, act.Order)
	})
	handleRead(mux, "self", func(ctx context.Context) (member.Status, error) { return server.Status(ctx), nil })
}
