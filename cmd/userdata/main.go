// Command userdata is the generator: it writes a cluster file to start from,
// checks it, and renders the user-data that servers boot with. It runs on
// anybody's machine and needs no privileges. It uses the network only to download
// pinned files, to serve them to booting servers, and to operate the cluster over SSH.
package main

import (
	"context"
	"errors"
	"flag"
	"os"
	"slices"
	_ "time/tzdata" // of windows for upkeep, where the operator's machine has none

	"github.com/mustermetal/muster/cmd/userdata/internal/scaffold"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/userdata"
	"github.com/mustermetal/muster/pkg/version"
)

// errReported ends a command whose problems are on stderr already.
var errReported = cli.Exit(cli.Data, errors.New(""))

// program has the commands in the order in which one needs them.
func program() cli.Program {
	return cli.Program{
		Name: "userdata", Width: 11, Values: flagValues,
		Commands: slices.Concat(
			cli.InSection("Prepare", initCommand, lockCommand, checkCommand, renderCommand, serveCommand, planCommand, diffCommand, showCommand, inviterCommand),
			cli.InSection("Operate over SSH", waitCommand, kubeconfigCommand, statusCommand, applyCommand, snapshotCommand, reportCommand, supportCommand, rotateCommand, runCommand),
			cli.InSection("Other", credentialCommand, schemaCommand, versionCommand, cli.CompletionCommand(cli.Command{Args: "bash|zsh|fish", Help: completionHelp}, program), manCommand()),
		),
		Intro: `userdata generates the user-data that turns servers into a Kubernetes cluster,
and operates that cluster over SSH.

Usage: userdata COMMAND [flags]

`,
		End: `
Example:
  userdata init k8s-bgp              # create cluster.yaml and k8s-bgp.secret
  userdata lock                      # pin artifacts by sha256 in cluster.lock.yaml
  userdata check                     # validate cluster.yaml
  userdata render > user-data        # generate one user-data file for all servers
  userdata serve                     # serve the agent and artifacts during the first boot
  userdata wait                      # follow the formation until the cluster works
  userdata apply                     # roll out later changes to cluster.yaml

Exit status: 0 success, 1 failure, 64 usage error, 65 invalid or missing cluster file,
69 no server responded, 77 refused.
Run userdata COMMAND --help for more information about a command.
`,
	}
}

func main() { os.Exit(program().Main(context.Background(), os.Interrupt)) }

var versionCommand = cli.Command{
	Name: "version", Args: "[-o text|json]",
	Summary: "print version information",
	Help: `Prints the version and commit of this program, and the cluster file and Kubernetes
versions that it supports. Same as userdata --version.

Example:
  userdata version -o json | jq -r .commit

Exit codes: 0 success, 64 usage error.
`,
	Flags: func(set *flag.FlagSet) cli.Run {
		set.String("o", "text", "the output `format`: text or json")
		return func(_ context.Context, s cli.Streams, _ []string) error {
			return version.This().Write(s.Out, "userdata", s.JSON)
		}
	},
}

var schemaCommand = cli.Command{
	Name: "schema", Args: "> cluster.schema.json",
	Summary: "print the JSON Schema of the cluster file, for editors",
	Help: `Prints the JSON Schema (draft 2020-12) of the cluster file, with a description,
a default and an example for each key. Editors use it for completion and validation.
userdata check finds more problems, because it also validates fields against each other.

Examples:
  userdata schema > cluster.schema.json
  sed -i '1i # yaml-language-server: $schema=cluster.schema.json' cluster.yaml

Exit codes: 0 success, 64 usage error.
`,
	Flags: func(*flag.FlagSet) cli.Run {
		return func(_ context.Context, s cli.Streams, _ []string) error {
			_, err := s.Out.Write(cluster.Schema())
			return err
		}
	},
}

const completionHelp = `Prints a completion script for bash, zsh or fish: commands, flags and their values.

Examples:
  source <(userdata completion bash)                                   # this shell
  userdata completion bash > /etc/bash_completion.d/userdata           # every shell
  userdata completion zsh > "${fpath[1]}/_userdata"
  userdata completion fish > ~/.config/fish/completions/userdata.fish

Exit codes: 0 success, 64 usage error.
`

// flagValues are what flags may be.
func flagValues(f *flag.Flag) []string {
	switch f.Name {
	case "format":
		var formats []string
		for _, f := range renderFormats {
			formats = append(formats, string(f))
		}
		return formats
	case "limit":
		var names []string
		for _, p := range userdata.Platforms {
			names = append(names, p.Name)
		}
		return names
	case "platform":
		return scaffold.Platforms
	case "arch":
		return cluster.Spec{}.Architectures()
	case "role":
		return []string{string(member.ControlPlane), string(member.Worker)}
	}
	return nil
}
