package main

import (
	"context"
	"flag"
	"fmt"

	"github.com/mustermetal/muster/cmd/userdata/internal/remote"
	"github.com/mustermetal/muster/pkg/cli"
)

var reportCommand = cli.Command{
	Name: "report", Args: "[-f FILE] [--on SERVER] [--quick] [-o text|json] [FILE|DIRECTORY]", Words: 1,
	Summary: "download the cluster's state as an HTML page",
	Help: `Runs bootstrap report over SSH, saves the page and prints its path. The page contains
server names and addresses, but no secrets.

Example:
  userdata report report.html
` + downloadExitCodes,
	Flags: func(set *flag.FlagSet) cli.Run {
		quick := set.Bool("quick", false, "show the servers' recent probes instead of probing every path")
		return downloadFlags(set, func(ctx context.Context, s cli.Streams, servers *remote.Cluster, to destination) error {
			name := stampedName("report", ".html")
			return to.collect(ctx, s, servers, remote.RunningAgent, name, appendIf([]string{"sh", "-c", `bootstrap report "$@" >"$0"`, name}, *quick, "--quick"))
		})
	},
}

var supportCommand = cli.Command{
	Name: "support", Args: "[-f FILE] [--on SERVER] [--all] [-o text|json] [FILE|DIRECTORY]", Words: 1,
	Summary: "download a support bundle with logs and state, without secrets",
	Help: `Runs bootstrap support over SSH, saves the bundle and prints its path. Without --all, the
bundle covers one server, whose agent does not have to be running.

Examples:
  userdata support --all
  userdata support --on w2 w2.tar.gz
` + downloadExitCodes,
	Flags: func(set *flag.FlagSet) cli.Run {
		all := set.Bool("all", false, "collect from all reachable servers, through a control plane")
		return downloadFlags(set, func(ctx context.Context, s cli.Streams, servers *remote.Cluster, to destination) error {
			name, need := stampedName("support", ".tar.gz"), remote.AnyServer
			if *all {
				need = remote.ControlPlane
			}
			return to.collect(ctx, s, servers, need, name, appendIf([]string{"bootstrap", "support", name}, *all, "--all"))
		})
	},
}

// collect runs a command that writes the named file in the session's directory, and downloads the file.
func (d destination) collect(ctx context.Context, s cli.Streams, servers *remote.Cluster, need remote.Need, name string, command []string) error {
	session, err := servers.Connect(ctx, need)
	if err != nil {
		return err
	}
	defer session.Close()
	fmt.Fprintf(s.Err, "Running on %s.\n", session.Name)
	if err := session.Run(ctx, remote.Command{Args: command, Stderr: s.Err}); err != nil {
		return err
	}
	file, err := session.Stat(ctx, name)
	if err != nil {
		return err
	}
	return d.save(ctx, s, session, file)
}
