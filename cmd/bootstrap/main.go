// Command bootstrap is the agent: it turns the server it runs on into a member
// of a Kubernetes cluster. Its subcommands run as different systemd units.
package main

import (
	"context"
	"flag"
	"io"
	"log/slog"
	"os"
	"slices"
	"syscall"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/machine"
	"github.com/mustermetal/muster/pkg/version"
)

// changesNetwork is why a command needs root.
const changesNetwork = "it changes addresses and routes"

// program lists the commands by section, the most used first.
func program() cli.Program {
	return cli.Program{
		Name: "bootstrap", Width: 10, Values: flagValues,
		Commands: slices.Concat(
			cli.InSection("Inspect", statusCommand, doctorCommand, timelineCommand, reportCommand, supportCommand, peersCommand, metadataCommand,
				netCommand, tpmCommand, versionCommand, cli.CompletionCommand(cli.Command{Help: completionHelp}, program)),
			cli.InSection("Change", applyCommand, approveCommand, removeCommand, replaceCommand, leaveCommand, rotateCommand, signCommand, resetCommand, openPortsCommand, bakeCommand),
			cli.InSection("Recover", snapshotCommand, restoreCommand, recoverCommand, quorumCommand, supersedeCommand),
			cli.InSection("Run by systemd units", agentCommand, announceCommand, linkCommand, directoryCommand, fenceCommand, driveCommand, upgradeCommand,
				etcdDataCommand, endPodsCommand, hostCommand, balanceCommand, etcHostsCommand, probeSocketsCommand),
		),
		ExitCodes: []cli.ExitCode{{Kind: machine.ErrConfig, Code: cli.Config}, {Kind: bootstrap.ErrInvalid, Code: cli.Data}, {Kind: machine.ErrNotYet, Code: cli.Unavailable}},
		Intro:     "bootstrap turns this server into a member of its Kubernetes cluster.\n\nUsage: bootstrap COMMAND [flags]\n\n",
		End: `
Example:
  bootstrap status           # show the state of all servers, from any server

Exit codes: 0 success, 1 failed (a retry may help), 64 usage error, 65 invalid input, 69 a
required service is unavailable, 77 not permitted, 78 invalid configuration.
Run bootstrap COMMAND --help for more information about a command.
`,
	}
}

func main() { os.Exit(program().Main(context.Background(), os.Interrupt, syscall.SIGTERM)) }

const versionHelp = `bootstrap version prints the version and commit of this binary, and the cluster file version and
Kubernetes versions that it supports. bootstrap --version is equivalent.

Usage: bootstrap version [-o text|json]

Examples:
  bootstrap version
  bootstrap version -o json | jq -r .commit

Exit codes: 0 success, 64 usage error.
`

var versionCommand = cli.Command{
	Name: "version", Help: versionHelp,
	Summary: "print the version and the supported Kubernetes versions",
	Flags: func(set *flag.FlagSet) cli.Run {
		set.String("o", "text", "the output `format`: text or json")
		return func(_ context.Context, s cli.Streams, _ []string) error {
			return version.This().Write(s.Out, "bootstrap", s.JSON)
		}
	},
}

const completionHelp = `bootstrap completion prints a bash, zsh or fish script that completes commands, flags and flag
values.

Usage: bootstrap completion bash|zsh|fish

Examples:
  source <(bootstrap completion bash)                                    # current shell
  bootstrap completion bash > /etc/bash_completion.d/bootstrap           # all new shells
  bootstrap completion zsh > "${fpath[1]}/_bootstrap"
  bootstrap completion fish > ~/.config/fish/completions/bootstrap.fish

Exit codes: 0 success, 64 usage error.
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
