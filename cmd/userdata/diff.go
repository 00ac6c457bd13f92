package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"

	"github.com/mustermetal/muster/pkg/change"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/userdata"
)

var diffCommand = cli.Command{
	Name: "diff", Args: "OLD [NEW] [--exit-code] [-o text|json]", Words: cli.Any,
	Summary: "show how a change to the cluster file affects running servers",
	Help: `Compares two cluster files, or a cluster file and rendered user-data. For each
changed field, shows whether the change can be applied to a running cluster, affects
only servers that boot with new user-data, or requires a new cluster.
NEW defaults to cluster.yaml; use - to read standard input. Omitted fields are
compared by their default values. Secrets are not shown.

Examples:
  userdata diff user-data                      # what changed since it was rendered
  git show HEAD:cluster.yaml | userdata diff - cluster.yaml
  userdata diff old.yaml new.yaml -o json | jq -e '.effect != "new-cluster"'

Exit codes: 0 success, 1 a file cannot be read or the files differ (--exit-code),
64 usage error, 65 a file is invalid or missing.
`,
	Flags: func(set *flag.FlagSet) cli.Run {
		set.String("o", "text", "the output `format`: text or json")
		code := set.Bool("exit-code", false, "exit with status 1 if the files differ")
		return func(_ context.Context, s cli.Streams, names []string) error {
			if len(names) == 0 || len(names) > 2 {
				return cli.Exit(cli.Usage, fmt.Errorf("expected OLD and optionally NEW, got %d files", len(names)))
			}
			was, err := readEither(s, names[0])
			if err != nil {
				return err
			}
			is, err := readEither(s, append(names, "cluster.yaml")[1])
			if err != nil {
				return err
			}
			changes := compared(was, is)
			if err := tell(s, changes); err != nil {
				return err
			}
			if *code && len(changes) > 0 {
				return cli.Exit(cli.Failed, errors.New(""))
			}
			return nil
		}
	},
}

// readEither reads a cluster file, with its lock file when there is one, or
// user-data.
func readEither(s cli.Streams, file string) (cluster.Cluster, error) {
	name, data, err := readLimited(s, file, input.MaxUserData)
	if err != nil {
		return cluster.Cluster{}, err
	}
	if !isClusterFile(data) {
		c, err := userdata.Parse(data)
		if err != nil {
			return c, cli.Exit(cli.Data, fmt.Errorf("%s: %w", name, err))
		}
		return c, nil
	}
	c, problems, err := parseBeside(file, "", name, data, true)
	if err != nil {
		return cluster.Cluster{}, err
	}
	if err := cluster.Err(problems); err != nil {
		if server, of := cluster.ParseServer(name, data); cluster.Err(of) == nil {
			return server, nil // /etc/muster/cluster.yaml
		}
		show(s.Err, problems)
		return c, errReported
	}
	return c, nil
}

// compared leaves out what only rendered user-data has: a cluster file cannot tell
// whether it is another.
func compared(was, is cluster.Cluster) []change.Change {
	if was.Secret == "" || is.Secret == "" {
		was.Secret, is.Secret = "", ""
		was.AcceptSecret, is.AcceptSecret = "", ""
		was.APIToken, is.APIToken = "", ""
	}
	return change.Between(was, is)
}

// tell prints what changed.
func tell(s cli.Streams, changes []change.Change) error {
	if s.JSON {
		if changes == nil {
			changes = []change.Change{}
		}
		return s.WriteJSON(struct {
			Changes []change.Change `json:"changes"`
			Effect  change.Effect   `json:"effect"` // the farthest; empty when nothing differs
		}{changes, change.Worst(changes)})
	}
	_, err := io.WriteString(s.Out, change.Text(changes))
	return err
}
