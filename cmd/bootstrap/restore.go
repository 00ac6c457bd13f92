package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/ipc"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine"
)

const restoreHelp = `bootstrap restore brings etcd back when its majority is gone for good. If you can power a
control plane on instead, do that: nothing is lost then.

Run it on a control plane that is left, or, with your key, on a new server. Without --yes it
shows what there is, what would be lost, and whose power you must take. A majority of the
founding servers decides, workers too, and only while none of them sees etcd with a leader.
Pods keep running. Old data is moved aside, and other control planes join anew.

Usage: bootstrap restore [--from SOURCE] [--key FILE] [--confirm-dead NAMES] [--yes]
       bootstrap restore --cancel [--yes]

Examples:
  bootstrap restore                                  # what would happen
  bootstrap restore --confirm-dead cp2,cp3 --yes     # from this server's data
  bootstrap restore --from etcd-20270103T020000Z-5f1c9a2e.tar.gz.age
  bootstrap restore --cancel --yes                   # end an order that was not decided
` + restoreCodes

const recoverHelp = `bootstrap recover is bootstrap restore for when no majority of the founding servers is left.
Nobody votes: only your word that the missing servers have no power prevents a second cluster.
You name each, and show the private key of one of spec.upkeep.snapshots.recipients. In a
cluster without recipients, root on a surviving control plane is enough.

Without --yes it only shows what would happen.

Usage: bootstrap recover [--from SOURCE] [--key FILE] [--confirm-dead NAMES] [--yes]

Examples:
  bootstrap recover --key key.txt                    # on a new server: a worker's copy
  bootstrap recover --key key.txt --confirm-dead cp1,cp2,cp3 --yes
  bootstrap recover --key key.txt --from ./from-s3.tar.gz.age
` + restoreCodes

const restoreCodes = `
Exit codes: 0 done, 1 decided but not done yet, 64 wrong command line, 69 the agent does not
answer, 77 refused, with the reason, or not root.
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
	restoreCommand = cli.Command{Name: "restore", Help: restoreHelp, Summary: "bring etcd back when its majority is gone for good", Flags: restoreFlags(false)}
	recoverCommand = cli.Command{Name: "recover", Help: recoverHelp, Summary: "the same when too few founding servers are left to vote", Flags: restoreFlags(true)}
)

func restoreFlags(forced bool) func(*flag.FlagSet) cli.Run {
	return func(set *flag.FlagSet) cli.Run {
		var o restoreOptions
		o.flags(set)
		set.String("o", "text", "the output `format`: text or json")
		set.StringVar(&o.From, "from", "", "the `source`: survivor, a snapshot's name, or a file; default: the newest")
		set.StringVar(&o.key, "key", "", "the `file` with your private key of age")
		set.Func("confirm-dead", "the `names` of the servers whose power you took, with commas", func(names string) error {
			o.Dead = append(o.Dead, strings.Fields(strings.ReplaceAll(names, ",", " "))...)
			return nil
		})
		if o.Forced = forced; !forced {
			set.BoolVar(&o.Cancel, "cancel", false, "end an order that has stopped etcd and was not decided")
		}
		return o.run
	}
}

func (o *restoreOptions) run(ctx context.Context, s cli.Streams, _ []string) (err error) {
	if o.Cancel && (o.From != "" || o.key != "" || o.Dead != nil) {
		return cli.Wrong(errors.New("--cancel takes none of --from, --key and --confirm-dead"))
	}
	if o.key != "" {
		if o.Key, err = os.ReadFile(o.key); err != nil { // not shown: it may be the key itself
			return cli.Wrong(fmt.Errorf("--key takes the file that age-keygen wrote: %w", errors.Unwrap(err)))
		}
	}
	if _, err := os.Stat(o.From); err == nil && o.From != agent.FromSurvivor || strings.Contains(o.From, "/") {
		staged, remove, err := machine.StageSnapshot(o.From)
		if err != nil {
			return cli.Wrong(fmt.Errorf("--from: %w", err))
		}
		defer remove() //nolint:errcheck // it is encrypted
		o.From = staged
	}
	// No timeout: fetching and unpacking take as long as the snapshot's size demands.
	fmt.Fprintln(s.Err, "Asking all servers. This takes up to a minute, or longer with a large snapshot.")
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
			fmt.Fprintln(s.Out, "Nothing was done.")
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
			fmt.Fprintln(w, "Kubernetes answers again. Replace the other control planes, or let them join anew: docs/restore.md, \"Afterwards\".")
			return nil
		case p.Doing != "" && p.Doing != said:
			said = p.Doing
			fmt.Fprintln(w, "This server:", oneLine(said))
		}
		select {
		case <-ctx.Done():
			return errors.New("the restore is decided and goes on without this command; bootstrap status shows how far it is")
		case <-time.After(time.Second):
		}
	}
}

const etcdDataHelp = `bootstrap etcd-data restores the data of etcd, or moves it aside, as the agent has ordered.
muster-restore.service runs it; you never need to.

Usage: bootstrap etcd-data [flags]

Examples:
  journalctl -u muster-restore           # how it went

Exit codes: 0 done, 1 failed, 77 not root.
`

var etcdDataCommand = cli.Command{
	Name: "etcd-data", Help: etcdDataHelp, Root: "it replaces the data of etcd",
	Summary: "replace the data of etcd as ordered (muster-restore.service)",
	Flags: func(set *flag.FlagSet) cli.Run {
		order := set.String("order", layout.EtcdOrder, "the `file` with the agent's order")
		return func(ctx context.Context, _ cli.Streams, _ []string) error {
			return machine.ReplaceEtcdData(ctx, *order)
		}
	},
}
