package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/ipc"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine"
	"github.com/mustermetal/muster/pkg/member"
)

const snapshotHelp = `bootstrap snapshot saves an etcd snapshot, copies it to other servers and prints its path. Run it
on a control plane. The control planes also save snapshots automatically, every six hours by
default (see spec.upkeep.snapshots).

A snapshot is an encrypted archive of the etcd database, the CAs, the Secrets encryption keys and
the cluster file. On a control plane, decrypt it with --unpack. Anywhere else, you need the age
identity for one of spec.upkeep.snapshots.recipients.

Usage: bootstrap snapshot [--list] [-o text|json]
       bootstrap snapshot --unpack FILE --to DIRECTORY

Examples:
  bootstrap snapshot                     # save a snapshot before a risky change
  bootstrap snapshot --list              # list snapshots and their locations, from any server
  bootstrap snapshot --unpack /var/lib/muster/snapshots/etcd-….tar.gz.age --to /root/restore
  age -d -i key.txt etcd-….tar.gz.age | tar xz     # unpack on your own machine

Exit codes: 0 success, 1 failed, 64 usage error, 65 the file is corrupt or belongs to another
cluster, 69 the agent is not responding, 77 not a control plane, or not root.
`

// savedSnapshot and snapshotList are the agent's answers, and what -o json prints.
type savedSnapshot struct {
	Version int `json:"version"`
	member.Snapshot
	File    string `json:"file"`
	Warning string `json:"warning,omitempty"`
}

type snapshotList struct {
	Version   int                      `json:"version"`
	Snapshots []bootstrap.KeptSnapshot `json:"snapshots"`
	Silent    []string                 `json:"silent,omitempty"` // servers that did not answer
}

func handleSnapshots(mux *http.ServeMux, server *bootstrap.Server) {
	handleRead(mux, "snapshots", func(ctx context.Context) (snapshotList, error) {
		all, silent := server.ListSnapshots(ctx)
		return snapshotList{statusVersion, all, silent}, nil
	})
	// Not as an act: gigabytes take longer than one may.
	ipc.Handle(mux, service, "POST /v1/snapshots", func(ctx context.Context, _ struct{}) (savedSnapshot, error) {
		one, lacks, err := server.SaveSnapshot(ctx)
		return savedSnapshot{statusVersion, one, one.Name(), lacks}, err
	})
}

// snapshotOptions are the flags of the command.
type snapshotOptions struct {
	list               bool
	socket, unpack, to string
}

var snapshotCommand = cli.Command{
	Name: "snapshot", Help: snapshotHelp,
	Summary: "save, list or unpack etcd snapshots",
	Flags: func(set *flag.FlagSet) cli.Run {
		var o snapshotOptions
		set.BoolVar(&o.list, "list", false, "list the snapshots on all servers")
		set.StringVar(&o.unpack, "unpack", "", "verify and decrypt this `file`")
		set.StringVar(&o.to, "to", "", "the new `directory` to unpack to")
		set.StringVar(&o.socket, "socket", layout.Socket, "the `path` of the agent's socket")
		set.String("o", "text", "the output `format`: text or json")
		return o.run
	},
}

func (o *snapshotOptions) run(ctx context.Context, s cli.Streams, _ []string) error {
	switch {
	case (o.unpack == "") != (o.to == "") || o.unpack != "" && (o.list || s.JSON):
		return cli.Wrong(errors.New("--unpack and --to must be used together, and cannot be combined with --list or -o json"))
	case o.unpack != "":
		return coded(machine.UnpackSnapshot(o.unpack, o.to))
	case o.list:
		list, err := read[snapshotList](ctx, o.socket, "snapshots", 15*time.Second)
		if err != nil {
			return err
		}
		return writeSnapshots(s, list)
	}
	// No timeout here: the agent bounds each step by the size of the database.
	fmt.Fprintln(s.Err, "Saving an etcd snapshot and copying it to other servers...")
	var saved savedSnapshot
	if err := service.Client(o.socket).Post(ctx, "/v1/snapshots", struct{}{}, &saved); err != nil {
		return coded(err)
	}
	if saved.Warning != "" {
		fmt.Fprintln(sentences{s.Err}, "WARNING:", oneLine(saved.Warning))
	}
	if s.JSON {
		return s.WriteJSON(saved)
	}
	fmt.Fprintln(s.Out, filepath.Join(layout.Snapshots, saved.File))
	return nil
}

func writeSnapshots(s cli.Streams, list snapshotList) error {
	if s.JSON {
		return s.WriteJSON(list)
	}
	if len(list.Silent) > 0 {
		fmt.Fprintln(sentences{s.Err}, "These servers are unreachable and may have more snapshots:", strings.Join(list.Silent, ", "))
	}
	if len(list.Snapshots) == 0 {
		fmt.Fprintln(s.Err, "No snapshots found. To save one, run bootstrap snapshot on a control plane.")
		return nil
	}
	table := tabwriter.NewWriter(s.Out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(table, "FILE IN %s\tKUBERNETES\tSIZE\tSTORED ON\n", layout.Snapshots)
	for _, one := range list.Snapshots {
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", cluster.Visible(one.File), cluster.Visible(one.Kubernetes), megabytes(one.Size), cluster.Visible(places(one)))
	}
	return table.Flush()
}

func megabytes(n int64) string { return fmt.Sprintf("%.1f MB", float64(n)/1e6) }

func places(one bootstrap.KeptSnapshot) string {
	if one.Uploaded {
		return strings.Join(one.Servers, ", ") + ", S3"
	}
	return strings.Join(one.Servers, ", ")
}
