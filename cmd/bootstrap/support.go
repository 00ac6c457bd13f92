package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/diagnosis"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine"
	"github.com/mustermetal/muster/pkg/support"
)

const supportHelp = `bootstrap support writes a support bundle with the status, check results, HTML report, journals,
state files and the plan files that configure muster's services. Keys are excluded. Known
secrets, and values that look like secrets, are replaced with REDACTED. Names and addresses are
kept. The command does not require the agent.

Usage: bootstrap support [FILE] [--all]

Examples:
  bootstrap support                      # collect from this server and print the file name
  bootstrap support --all rack.tar.gz    # on a control plane: collect from all reachable servers

Exit codes: 0 success, 1 the file exists or cannot be written, 64 usage error, 69 the agent is not
responding (with --all), 77 not root, or --all on a worker, 78 invalid cluster file.
`

var supportCommand = cli.Command{
	Name: "support", Help: supportHelp, Words: 1, Root: "it reads journals and state files",
	Summary: "write a support bundle with logs and state, without secrets",
	Flags: func(set *flag.FlagSet) cli.Run {
		all := set.Bool("all", false, "also collect from all other servers")
		return func(ctx context.Context, s cli.Streams, words []string) error {
			now := time.Now()
			name := append(words, "muster-support-"+now.UTC().Format("20060102T150405Z")+".tar.gz")[0]
			fmt.Fprintln(s.Err, "Collecting diagnostics. This takes a few seconds.")
			files, err := collect(ctx, s, *all)
			if err != nil {
				return err
			}
			data, err := files.Pack(now)
			if err != nil {
				return err
			}
			f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
			if err != nil {
				return fmt.Errorf("%w; specify a different file", err)
			}
			if _, err = f.Write(data); errors.Join(err, f.Close()) != nil {
				return errors.Join(fmt.Errorf("cannot write %s: specify a file on another disk, for example in /run", name), err, os.Remove(name))
			}
			_, err = fmt.Fprintln(s.Out, name)
			return err
		}
	},
}

// collect has a directory for each server.
func collect(ctx context.Context, s cli.Streams, others bool) (support.Files, error) {
	own, err := readCluster(layout.ClusterFile) // without it nobody knows what is secret
	if err != nil {
		return nil, err
	}
	var archives []bootstrap.Archive
	if others {
		if archives, err = read[[]bootstrap.Archive](ctx, layout.Socket, "archives", 15*time.Minute); err != nil {
			return nil, err
		}
	}
	effective := machine.OpenRevisions(own, layout.Spec).Effective()
	files := support.Files{}
	files["doctor.json"], _ = json.MarshalIndent(examine(ctx, effective), "", " ") // plain values
	if r, err := readReport(ctx, layout.Socket); err != nil {
		files["status.txt"] = []byte(err.Error() + "\n")
	} else {
		files["status.json"], _ = json.MarshalIndent(serverList{Version: statusVersion, Causes: r.Causes, Link: diagnosis.Holdings(r.Servers), Servers: r.Servers}, "", " ")
		files["report.html"] = []byte(r.HTML())
	}
	all, host := support.Files{}, "this-server"
	if name, err := os.Hostname(); err == nil {
		host = name
	}
	for name, data := range machine.Collect(ctx, files, effective, own) {
		all["muster-support/"+host+"/"+name] = data
	}
	for _, a := range archives {
		if a.Error == "" {
			if err := all.Add("muster-support/"+a.Name, a.Data); err != nil {
				a.Error = err.Error()
			}
		}
		if a.Error != "" {
			fmt.Fprintf(s.Err, "cannot collect from %s: %s\n", a.Name, oneLine(a.Error))
			all["muster-support/"+a.Name+"/missing.txt"] = []byte(a.Error + "\n")
		}
	}
	return all, nil
}
