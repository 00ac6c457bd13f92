package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/mustermetal/muster/cmd/userdata/internal/follow"
	"github.com/mustermetal/muster/cmd/userdata/internal/remote"
	"github.com/mustermetal/muster/pkg/cli"
)

var statusCommand = cli.Command{
	Name: "status", Args: "[-f FILE] [--on SERVER] [--wide] [--watch] [-o table|json]",
	Summary: "show the health of the cluster and the state of every server",
	Help: `Prints the output of bootstrap status from any server that responds over SSH. It works
while the cluster is forming and when Kubernetes is down. With --watch, the command
switches to another server if the connection is lost.

Examples:
  userdata status
  userdata status --watch
  userdata status --on debian@192.0.2.11 -o json | jq -r '.servers[].name'

Exit codes: 0 success, 1 with --watch: the cluster was not healthy at the end,
` + remoteExitCodes,
	Flags: func(set *flag.FlagSet) cli.Run {
		conn := connectionFlags(set)
		format := set.String("o", "table", "the output `format`: table or json")
		wide, watch := set.Bool("wide", false, "show all columns"), set.Bool("watch", false, "refresh every two seconds")
		return func(ctx context.Context, s cli.Streams, _ []string) error {
			if *watch && (s.JSON || *wide) {
				return cli.Wrong(errors.New("--watch cannot be combined with -o json or --wide"))
			}
			servers, err := conn.open(s)
			if err != nil {
				return err
			}
			p := poller{servers: servers}
			defer p.close()
			if *watch {
				return watchStatus(ctx, s, &p)
			}
			args := appendIf([]string{"status", "-o", *format}, *wide, "--wide")
			out, err := p.read(ctx, args...)
			if errors.Is(err, remote.ErrLost) || p.session != nil && cli.CodeOf(err) == cli.Unavailable {
				p.close()
				out, err = p.read(ctx, args...)
			}
			if err == nil {
				_, err = s.Out.Write(out)
			}
			return err
		}
	},
}

// appendIf passes on a flag only if it is set, because older agents may not know it.
func appendIf(args []string, set bool, name string) []string {
	if set {
		return append(args, name)
	}
	return args
}

func watchStatus(ctx context.Context, s cli.Streams, p *poller) error {
	// The classic Windows console prints escape sequences literally.
	redraw := isTerminal(os.Stdout) && (os.PathSeparator == '/' || os.Getenv("WT_SESSION") != "")
	verdict, last := cli.Exit(cli.Unavailable, errors.New("")), ""
	for {
		out, err := p.read(ctx, "status", "--watch", "--timeout", "1ms") // prints one frame
		if ctx.Err() != nil {
			return verdict
		} else if cli.CodeOf(err) == cli.Permission && last == "" {
			return err
		}
		frame := strings.TrimSpace(string(out))
		if verdict = nil; err != nil {
			frame, verdict = cmp.Or(frame, err.Error()), cli.Exit(cli.CodeOf(err), errors.New(""))
		}
		if cli.CodeOf(err) != cli.Unavailable {
			p.badReads = 0
		}
		if redraw {
			fmt.Print("\x1b[H\x1b[2J") // s.Out would escape it
			fmt.Fprintf(s.Out, "%s\n%s; press Ctrl-C to exit\n", frame, time.Now().UTC().Format("15:04:05 UTC"))
		} else if frame != last {
			fmt.Fprintf(s.Out, "%s\n\n", frame)
		}
		last, p.servers.Progress = frame, nil
		if err := p.pause(ctx, err); ctx.Err() != nil {
			return verdict
		} else if err != nil {
			return err
		}
	}
}

var waitCommand = cli.Command{
	Name: "wait", Args: "[-f FILE] [--on SERVER] [--servers N] [--timeout TIME] [-o text|json]",
	Summary: "follow the formation until the cluster works",
	Help: `Waits until all expected servers are ready, the add-ons are applied and no problem is
reported. You can start it before you power on the servers. It prints what each server is
waiting for on standard error.

New servers have unknown host keys. In a terminal, ssh asks you to confirm them. In a
script, fill known_hosts first or pass --accept-new-host-keys.

Examples:
  userdata wait --ssh-user debian
  userdata wait --accept-new-host-keys --timeout 20m
  userdata wait --servers 8              # after adding three servers to five

Exit codes: 0 the cluster works, 1 timed out or interrupted,
` + remoteExitCodes,
	Flags: func(set *flag.FlagSet) cli.Run {
		conn := connectionFlags(set)
		set.String("o", "text", "the output `format`: text or json")
		expect := set.Int("servers", 0, "the minimum `number` of servers (default: spec.servers.expect)")
		var timeout time.Duration
		cli.DurationVar(set, &timeout, "timeout", time.Hour, "give up after this `time`, or never if 0")
		return func(ctx context.Context, s cli.Streams, _ []string) error {
			if *expect < 0 || timeout < 0 {
				return cli.Wrong(errors.New("--servers and --timeout cannot be negative"))
			}
			servers, err := conn.open(s)
			if err != nil {
				return err
			}
			ctx, cancel := withTimeout(ctx, timeout)
			defer cancel()
			p := poller{servers: servers}
			defer p.close()
			progress, err := p.until(ctx, s.Err, "ready", func(status follow.Status) follow.Progress {
				return follow.Formation(status, cmp.Or(*expect, servers.File.Spec.Servers.Expect))
			})
			if s.JSON {
				return cmp.Or(err, s.WriteJSON(progress))
			} else if err == nil {
				_, err = fmt.Fprintf(s.Out, "Cluster %s is healthy: %s ready.\n", servers.File.Metadata.Name, count(progress.Done, "server"))
			}
			return err
		}
	},
}
