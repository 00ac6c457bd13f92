package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/ipc"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine"
)

const restoreHelp = `bootstrap restore restores etcd after a permanent loss of quorum. If you can power a control
plane back on, do that instead: no data is lost that way.

Run the command on a surviving control plane, or on a new server with your age identity (the
private key that decrypts snapshots). Without --yes, it lists the sources that you can restore
from, the data that would be lost and the servers you must power off. A majority of the founding
servers, including workers, must approve the restore. They approve it only if none of them can
reach an etcd cluster that has a leader. Pods keep running. The old etcd data is moved aside, and
the other control planes rejoin as new etcd members.

Usage: bootstrap restore [--from SOURCE] [--key FILE] [--confirm-dead NAMES] [--yes]
       bootstrap restore --cancel [--yes]

Examples:
  bootstrap restore                                  # dry run
  bootstrap restore --confirm-dead cp2,cp3 --yes     # restore from this server's etcd data
  bootstrap restore --from etcd-20270103T020000Z-5f1c9a2e.tar.gz.age
  bootstrap restore --cancel --yes                   # cancel a restore that was not approved
` + restoreCodes

const recoverHelp = `bootstrap recover restores etcd like bootstrap restore, but without a vote. Use it when too few
founding servers remain to form a majority. The only protection against a split brain is your
confirmation that the missing servers are powered off.

You must name each missing server and provide the age identity for one of
spec.upkeep.snapshots.recipients. If the cluster has no recipients, root access to a surviving
control plane is sufficient.

Without --yes, this is a dry run.

Usage: bootstrap recover [--from SOURCE] [--key FILE] [--confirm-dead NAMES] [--yes]

Examples:
  bootstrap recover --key key.txt                    # on a new server, from a worker's snapshot
  bootstrap recover --key key.txt --confirm-dead cp1,cp2,cp3 --yes
  bootstrap recover --key key.txt --from ./from-s3.tar.gz.age
` + restoreCodes

const restoreCodes = `
Exit codes: 0 success, 1 the restore is approved but has not finished, 64 usage error, 65 a file
is too large, 69 the agent is not responding, 77 refused or not root.
`

// restoreReply is the agent's answer to an order, and what -o json prints.
type restoreReply struct {
	actReply
	Refusal string `json:"refusal,omitempty"`
}

// restoreProgress is how far this server is with the last restore.
type restoreProgress struct {
	Done  bool   `json:"done"`
	Doing string `json:"doing,omitempty"`
}

func handleRestore(mux *http.ServeMux, server *bootstrap.Server) {
	// Not as an act: a snapshot of gigabytes takes longer than one may.
	ipc.Handle(mux, service, "POST /v1/restore", func(ctx context.Context, r actRequest[agent.RestoreOrder]) (restoreReply, error) {
		told, err := server.Restore(ctx, r.Yes, r.Act)
		reply := restoreReply{actReply: actReply{Version: actVersion, Sentences: told, Done: r.Yes && err == nil}}
		if err != nil && !errors.Is(err, agent.ErrNotReady) {
			reply.Refusal, err = oneLine(err.Error()), nil
		}
		return reply, err
	})
	handleRead(mux, "restore", func(context.Context) (p restoreProgress, _ error) {
		p.Done, p.Doing = server.Restoring()
		return p, nil
	})
}

// restoreOptions are the flags of both commands.
type restoreOptions struct {
	request
	agent.RestoreOrder
	key string
}

var (
	restoreCommand = cli.Command{Name: "restore", Help: restoreHelp, Summary: "restore etcd after a permanent loss of quorum", Flags: restoreFlags(false)}
	recoverCommand = cli.Command{Name: "recover", Help: recoverHelp, Summary: "restore etcd when too few founding servers remain to vote", Flags: restoreFlags(true)}
)

func restoreFlags(forced bool) func(*flag.FlagSet) cli.Run {
	return func(set *flag.FlagSet) cli.Run {
		var o restoreOptions
		o.flags(set)
		set.String("o", "text", "the output `format`: text or json")
		set.StringVar(&o.From, "from", "", "the `source` to restore from: \"survivor\" (this server's etcd data), a snapshot name or a file (default: the most recent data)")
		set.StringVar(&o.key, "key", "", "your age identity `file`")
		set.Func("confirm-dead", "comma-separated `names` of the servers you powered off", func(names string) error {
			o.Dead = append(o.Dead, nodeNames(names)...)
			return nil
		})
		if o.Forced = forced; !forced {
			set.BoolVar(&o.Cancel, "cancel", false, "cancel a restore that has stopped etcd but was not approved")
		}
		return o.run
	}
}

func (o *restoreOptions) run(ctx context.Context, s cli.Streams, _ []string) (err error) {
	if o.Cancel && (o.From != "" || o.key != "" || o.Dead != nil) {
		return cli.Wrong(errors.New("--cancel cannot be combined with --from, --key or --confirm-dead"))
	}
	if o.key != "" {
		key, err := input.ReadFile(o.key, input.MaxKey)
		if unreadable, ok := errors.AsType[*fs.PathError](err); ok { // the path is not shown: it may be the key itself
			return cli.Wrong(fmt.Errorf("--key must be the path of an age identity file, as written by age-keygen: %w", unreadable.Err))
		} else if err != nil {
			return fmt.Errorf("--key: %w", err)
		}
		o.Key = input.TrimLines(cluster.Text(key))
	}
	if _, err := os.Stat(o.From); err != nil && lower(o.From) == agent.FromSurvivor {
		o.From = agent.FromSurvivor
	}
	if _, err := os.Stat(o.From); err == nil && o.From != agent.FromSurvivor || strings.Contains(o.From, "/") {
		staged, remove, err := machine.StageSnapshot(o.From)
		switch {
		case errors.Is(err, input.ErrTooLarge):
			return cli.Exit(cli.Data, fmt.Errorf("--from: %w", err))
		case errors.Is(err, bootstrap.ErrInvalid): // scripts get the same reply as when the agent refuses the file
			return restoreReply{actReply: actReply{Version: actVersion}, Refusal: oneLine(err.Error())}.write(s)
		case err != nil:
			return cli.Wrong(fmt.Errorf("--from: %w", err))
		}
		defer remove() //nolint:errcheck // it is encrypted
		o.From = staged
	}
	// No timeout: fetching and unpacking take as long as the snapshot's size demands.
	fmt.Fprintln(s.Err, "Contacting all servers. This takes up to a minute, or longer with a large snapshot.")
	var reply restoreReply
	if err := service.Client(o.socket).Post(ctx, "/v1/restore", actRequest[agent.RestoreOrder]{actVersion, o.yes, o.RestoreOrder}, &reply); err != nil {
		return coded(err)
	}
	if err := reply.write(s); err != nil || !reply.Done || o.Cancel {
		return err
	}
	return followRestore(ctx, sentences{s.Err}, o.socket)
}

func (r restoreReply) write(s cli.Streams) (err error) {
	if s.JSON {
		err = s.WriteJSON(r)
	} else {
		for _, sentence := range r.Sentences {
			fmt.Fprintln(sentences{s.Out}, sentence)
		}
		if !r.Done && r.Refusal == "" {
			fmt.Fprintln(s.Out, "Dry run: nothing was changed.")
		}
	}
	if r.Refusal != "" {
		return cli.Exit(cli.Permission, errors.New(cluster.Visible(r.Refusal)))
	}
	return err
}

// followRestore shows what the agent does, through its restart on a new server.
func followRestore(ctx context.Context, w io.Writer, socket string) error {
	for said := ""; ; {
		switch p, err := read[restoreProgress](ctx, socket, "restore", 5*time.Second); {
		case err == nil && p.Done:
			fmt.Fprintln(w, "The Kubernetes API is available again. Replace the other control planes or let them rejoin; see docs/restore.md, \"Afterwards\".")
			return nil
		case p.Doing != "" && p.Doing != said:
			said = p.Doing
			fmt.Fprintln(w, "Restore progress:", oneLine(said))
		}
		select {
		case <-ctx.Done():
			return errors.New("the restore is approved and continues in the background; run bootstrap status to see its progress")
		case <-time.After(time.Second):
		}
	}
}

const etcdDataHelp = `bootstrap etcd-data restores the etcd data directory, or moves it aside, at the agent's request.
It runs in muster-restore.service. You do not need to run it manually.

Usage: bootstrap etcd-data [flags]

Examples:
  journalctl -u muster-restore           # show the result

Exit codes: 0 success, 1 failed, 77 not root.
`

var etcdDataCommand = cli.Command{
	Name: "etcd-data", Help: etcdDataHelp, Root: "it replaces the etcd data directory",
	Summary: "replace the etcd data directory (muster-restore.service)",
	Flags: func(set *flag.FlagSet) cli.Run {
		order := set.String("order", layout.EtcdOrder, "the request `file` written by the agent")
		return func(ctx context.Context, _ cli.Streams, _ []string) error {
			return machine.ReplaceEtcdData(ctx, *order)
		}
	},
}
