// Command bootstrap is the agent: it turns the server it runs on into a member
// of a Kubernetes cluster. Its subcommands run as different systemd units.
package main

import (
	"context"
	"flag"
	"io"
	"log/slog"
	"os"
	"syscall"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/machine"
	"github.com/mustermetal/muster/pkg/version"
)

// changesNetwork is why a command needs root.
const changesNetwork = "only root can change addresses and routes"

// program has the commands in the order in which one meets them.
func program() cli.Program {
	return cli.Program{
		Name: "bootstrap", Width: 10, Values: flagValues,
		Commands: []cli.Command{
			agentCommand, statusCommand, doctorCommand, timelineCommand, reportCommand, supportCommand, peersCommand, metadataCommand, driveCommand, tpmCommand, applyCommand, snapshotCommand, restoreCommand, recoverCommand, quorumCommand,
			supersedeCommand, approveCommand, removeCommand, replaceCommand, leaveCommand, rotateCommand, resetCommand,
			fenceCommand, announceCommand, directoryCommand, upgradeCommand, etcdDataCommand, endPodsCommand, netCommand, bakeCommand, versionCommand,
			cli.CompletionCommand(cli.Command{Help: completionHelp}, program),
		},
		ExitCodes: []cli.ExitCode{{Kind: machine.ErrConfig, Code: cli.Config}, {Kind: bootstrap.ErrInvalid, Code: cli.Data}, {Kind: machine.ErrNotYet, Code: cli.Unavailable}},
		Intro:     "bootstrap turns this server into a member of its Kubernetes cluster.\n\nUsage: bootstrap COMMAND [flags]\n\n",
		End: `
Example:
  bootstrap status           # the progress of all servers, from any of them

Exit codes: 0 done, 1 failed (a retry may help), 64 wrong command line, 65 bad input, 69 a
required service does not answer, 77 not permitted, 78 wrong configuration.
bootstrap COMMAND --help says more.
`,
	}
}

func main() { os.Exit(program().Main(context.Background(), os.Interrupt, syscall.SIGTERM)) }

const versionHelp = `bootstrap version prints the version and commit of this program, the version of cluster
files that it reads, and the versions of Kubernetes that it supports. bootstrap --version
does the same.

Usage: bootstrap version [-o text|json]

Examples:
  bootstrap version
  bootstrap version -o json | jq -r .commit

Exit codes: 0 done, 64 wrong command line.
`

var versionCommand = cli.Command{
	Name: "version", Help: versionHelp,
	Summary: "print this build's version, and what it supports",
	Flags: func(set *flag.FlagSet) cli.Run {
		set.String("o", "text", "the output `format`: text or json")
		return func(_ context.Context, s cli.Streams, _ []string) error {
			return version.This().Write(s.Out, "bootstrap", s.JSON)
		}
	},
}

const completionHelp = `bootstrap completion prints a completion script for bash, zsh or fish: commands, flags and
their values.

Usage: bootstrap completion bash|zsh|fish

Examples:
  source <(bootstrap completion bash)                                    # this shell
  bootstrap completion bash > /etc/bash_completion.d/bootstrap           # every shell
  bootstrap completion zsh > "${fpath[1]}/_bootstrap"
  bootstrap completion fish > ~/.config/fish/completions/bootstrap.fish

Exit codes: 0 done, 64 wrong command line.
`

// flagValues are what flags may be.
func flagValues(f *flag.Flag) []string {
	if f.Name != "platform" {
		return nil
	}
	return []string{cluster.PlatformAuto, cluster.PlatformPacket, cluster.PlatformEC2, cluster.PlatformOpenStack, cluster.PlatformVultr,
		cluster.PlatformHetzner, cluster.PlatformLatitude, cluster.PlatformNoCloud, cluster.PlatformCloudInit, cluster.PlatformStatic}
}

// newLog writes key=value lines; journald adds the time.
func newLog(w io.Writer, debug bool) *slog.Logger {
	level := slog.LevelInfo
	if debug {
		level = slog.LevelDebug
	}
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{
		Level: level,
		ReplaceAttr: func(groups []string, a slog.Attr) slog.Attr {
			if len(groups) == 0 && a.Key == slog.TimeKey {
				return slog.Attr{}
			}
			return a
		},
	}))
}

// quietLog passes on only what a person at the command should see.
func quietLog(w io.Writer) *slog.Logger {
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelWarn}))
}
