package main

import (
	"context"
	"errors"
	"flag"
	"net/http"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/election"
)

const quorumHelp = `bootstrap quorum --majority lowers the quorum to a majority of the expected servers (N/2+1) if
spec.servers.quorum requires more. Use it if some of the expected servers will never boot.
The new quorum is saved to disk and sent to all reachable servers.

Without --yes, this is a dry run that also lists the risks.

Usage: bootstrap quorum --majority [--yes]

Examples:
  bootstrap quorum --majority            # dry run
  bootstrap quorum --majority --yes      # lower the quorum; run on any waiting server

Exit codes: 0 success, 64 usage error, 69 the agent is not responding, 77 refused or not root.
`

var quorumCommand = act("quorum", "lower the quorum to a majority if some servers will never boot", quorumHelp, 0, func(set *flag.FlagSet) func(string) (struct{}, error) {
	majority := set.Bool("majority", false, "lower the quorum to a majority of the expected servers")
	return func(string) (_ struct{}, err error) {
		if !*majority {
			err = errors.New("--majority is required: the quorum can only be lowered to a majority")
		}
		return struct{}{}, err
	}
})

const supersedeHelp = `bootstrap supersede replaces the server that was elected to create the first control plane, if
that server is permanently lost. Power it off first: muster cannot detect whether it is still
running, and if it is, you end up with two clusters.

Run the command on a server that is eligible to be a control plane. That server creates the
first control plane instead, once a majority of all servers has voted for it; the lost server
does not vote. bootstrap status shows the epoch (the number of the current attempt to form the
cluster) and the lost server's hardware ID. If you pass a wrong value, the error shows the
correct one.

The command is refused once etcd has a second voting member. If the cluster is already sealed
(its first control plane was created and verified), all cluster data is lost. If you have an etcd
snapshot that you can decrypt, restore it instead (see docs/restore.md). To discard the cluster,
set --lose-cluster to the nodes that have joined and must be reset (the command lists them), or
to "none".

Without --yes, this is a dry run that also lists the risks.

Usage: bootstrap supersede --epoch E --confirm-dead HW [--lose-cluster NAMES] [--yes]

Examples:
  bootstrap supersede --epoch 0 --confirm-dead 4c4c454400513610804cb4c04f4a3132
  bootstrap supersede --epoch 0 --confirm-dead 4c4c454400513610804cb4c04f4a3132 --yes
  bootstrap supersede --epoch 0 --confirm-dead 4c4c454400513610804cb4c04f4a3132 --lose-cluster w1,w2 --yes

Exit codes: 0 success (with --yes: the vote has started), 64 usage error, 69 the agent is not
responding, 77 refused or not root.
`

var supersedeCommand = act("supersede", "replace a lost server that was elected to create the first control plane", supersedeHelp, 0, func(set *flag.FlagSet) func(string) (supersedeAct, error) {
	epoch := set.Int64("epoch", -1, "the `epoch` to supersede")
	dead := set.String("confirm-dead", "", "the `hardware ID` of the lost server, which you have powered off")
	lose := set.String("lose-cluster", "", "the `nodes` that joined the sealed cluster and must be reset, or \"none\"")
	return func(string) (supersedeAct, error) {
		if *epoch < 0 || *dead == "" {
			return supersedeAct{}, errors.New("--epoch and --confirm-dead are required (bootstrap status shows their values)")
		}
		hw, err := hardwareID(*dead)
		if err != nil {
			return supersedeAct{}, cli.Exit(cli.Permission, err) // as when the agent refuses a wrong ID
		}
		return supersedeAct{Epoch: uint64(*epoch), Dead: hw, Lose: strings.Join(slices.Sorted(slices.Values(nodeNames(*lose))), ",")}, nil
	}
})

// supersedeAct is what supersede asks for (docs/formats.md).
type supersedeAct struct {
	Epoch uint64 `json:"epoch"`
	Dead  string `json:"dead"` // hardware id
	Lose  string `json:"lose,omitempty"`
}

// handleOrders serves the acts that are orders to the fence.
func handleOrders(mux *http.ServeMux, server *bootstrap.Server) {
	handleAct(mux, "quorum", func(ctx context.Context, yes bool, _ struct{}) ([]string, error) {
		return server.LowerQuorum(ctx, yes)
	})
	handleAct(mux, "supersede", func(ctx context.Context, yes bool, act supersedeAct) ([]string, error) {
		return server.Supersede(ctx, yes, election.Supersede{Epoch: act.Epoch, Dead: act.Dead}, act.Lose)
	})
}
