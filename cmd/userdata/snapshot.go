package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"path"
	"slices"

	"github.com/mustermetal/muster/cmd/userdata/internal/remote"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

var snapshotCommand = cli.Command{
	Name: "snapshot", Args: "[-f FILE] [--on SERVER] [--from NAME|latest] [-o text|json] [FILE|DIRECTORY]", Words: 1,
	Summary: "save an etcd snapshot and download it",
	Help: `Saves an etcd snapshot on a control plane, downloads it over SSH, verifies its checksum
and prints its path. The file stays encrypted. To use it after losing all control planes,
you need the age identity for one of spec.upkeep.snapshots.recipients.

With --from, the command downloads an existing snapshot from any server that has a copy.
This also works when etcd is down.

Examples:
  userdata snapshot backups/
  userdata snapshot --from latest etcd.age
  userdata run -- snapshot --list
` + downloadExitCodes,
	Flags: func(set *flag.FlagSet) cli.Run {
		from := set.String("from", "", "download the existing snapshot with this `name`, or \"latest\"")
		return downloadFlags(set, func(ctx context.Context, s cli.Streams, servers *remote.Cluster, to destination) error {
			if *from == "" {
				return newSnapshot(ctx, s, servers, to)
			}
			return existingSnapshot(ctx, s, servers, to, *from)
		})
	},
}

// storedSnapshot is a snapshot in the JSON output of bootstrap snapshot.
type storedSnapshot struct {
	member.Snapshot
	Servers []string
	Warning string
}

func newSnapshot(ctx context.Context, s cli.Streams, servers *remote.Cluster, to destination) error {
	session, err := servers.Connect(ctx, remote.ControlPlane)
	if err != nil {
		return err
	}
	defer session.Close()
	fmt.Fprintf(s.Err, "Saving an etcd snapshot on %s...\n", session.Name)
	var saved storedSnapshot
	out, err := session.Bootstrap(ctx, nil, "snapshot", "-o", "json")
	if err := cmp.Or(err, decodeReply(out, &saved)); err != nil {
		return err
	}
	if saved.Warning != "" {
		fmt.Fprintln(s.Err, "warning:", cluster.Visible(saved.Warning))
	}
	if err := saved.download(ctx, s, session, to); err != nil {
		return fmt.Errorf("%w; to retry the download, pass --from %s", err, saved.Name())
	}
	return nil
}

func existingSnapshot(ctx context.Context, s cli.Streams, servers *remote.Cluster, to destination, name string) error {
	session, err := servers.Connect(ctx, remote.RunningAgent)
	if err != nil {
		return err
	}
	defer session.Close()
	var list struct{ Snapshots []storedSnapshot }
	out, err := session.Bootstrap(ctx, nil, "snapshot", "--list", "-o", "json")
	if err := cmp.Or(err, decodeReply(out, &list)); err != nil {
		return err
	}
	i := slices.IndexFunc(list.Snapshots, func(one storedSnapshot) bool { return name == "latest" || name == one.Name() }) // newest first
	if i < 0 || len(list.Snapshots[i].Servers) == 0 {
		return cli.Exit(cli.Data, fmt.Errorf("snapshot %q was not found on any reachable server; see userdata run -- snapshot --list", name))
	}
	one := list.Snapshots[i]
	if _, err := to.file(one.Name()); err != nil {
		return err
	}
	if i := slices.Index(one.Servers, session.Name); i > 0 {
		one.Servers[0], one.Servers[i] = one.Servers[i], one.Servers[0]
	}
	for i, holder := range one.Servers {
		if i > 0 {
			fmt.Fprintf(s.Err, "warning: %v; trying the copy on %s\n", err, cluster.Visible(holder))
		}
		var other *remote.Session
		if holder == session.Name {
			err = one.download(ctx, s, session, to)
		} else if other, err = servers.ConnectTo(ctx, holder, remote.AnyServer); err == nil {
			err = one.download(ctx, s, other, to)
			other.Close()
		}
		if err == nil || ctx.Err() != nil || errors.Is(err, remote.ErrHostKeyChanged) {
			break
		}
	}
	return err
}

func (one storedSnapshot) download(ctx context.Context, s cli.Streams, session *remote.Session, to destination) error {
	if !cluster.IsCAHash("sha256:" + one.SHA256) { // the checksum becomes part of a local file name
		return fmt.Errorf("%s reported an invalid snapshot checksum %q", session.Name, one.SHA256)
	}
	err := to.save(ctx, s, session, remote.File{Path: path.Join(layout.Snapshots, one.Name()), Size: one.Size, SHA256: one.SHA256})
	if err == nil && one.Recipients == 0 {
		fmt.Fprintln(s.Err, "warning: only this cluster's control planes can decrypt the snapshot; add your age public key to spec.upkeep.snapshots.recipients")
	}
	return err
}
