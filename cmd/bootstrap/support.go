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
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine"
	"github.com/mustermetal/muster/pkg/support"
)

const supportHelp = `bootstrap support writes one archive for a colleague: status, checks, the report, journals,
states and plans. It has no keys, and the secrets that muster knows, or that look like any, are
replaced by REDACTED. Names and addresses stay. It works without the agent, too.

Usage: bootstrap support [FILE] [--all]

Examples:
  bootstrap support                      # this server; prints the name of the file
  bootstrap support --all rack.tar.gz    # on a control plane: all servers that answer

Exit codes: 0 done, 1 the file exists or cannot be written, 64 wrong command line, 69 --all and the
agent does not answer, 77 not root, or --all on a worker, 78 wrong cluster file.
`

var supportCommand = cli.Command{
	Name: "support", Help: supportHelp, Words: 1, Root: "it reads journals and states",
	Summary: "pack journals, states and plans, without secrets",
	Flags: func(set *flag.FlagSet) cli.Run {
		all := set.Bool("all", false, "add all other servers")
		return func(ctx context.Context, s cli.Streams, words []string) error {
			now := time.Now()
			name := append(words, "muster-support-"+now.UTC().Format("20060102T150405Z")+".tar.gz")[0]
			fmt.Fprintln(s.Err, "collecting; this takes some seconds")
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
				return fmt.Errorf("%w; name another file", err)
			}
			if _, err = f.Write(data); errors.Join(err, f.Close()) != nil {
				return errors.Join(fmt.Errorf("%s cannot be written: name a file on another disk, such as in /run", name), err, os.Remove(name))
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
		files["status.json"], _ = json.MarshalIndent(serverList{statusVersion, r.Causes, r.Servers}, "", " ")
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
			fmt.Fprintf(s.Err, "%s is missing: %s\n", a.Name, oneLine(a.Error))
			all["muster-support/"+a.Name+"/missing.txt"] = []byte(a.Error + "\n")
		}
	}
	return all, nil
}
