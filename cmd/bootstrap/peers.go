package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/member"
)

const peersHelp = `bootstrap peers shows the state of peer discovery on this server. It lists each discovered
address, the spec.discovery method that found it, and whether a server of this cluster responds
at that address. Each server keeps its own list.

Usage: bootstrap peers [-o table|json]

Examples:
  bootstrap peers                        # find out why this server has no peers
  bootstrap peers -o json | jq '.found[] | select(.answered | not) | .address'

Exit codes: 0 success, 69 the agent is not responding or has not started discovery yet (see
bootstrap status), 77 not root.
`

// peersVersion is the version of what peers -o json prints (docs/formats.md).
const peersVersion = 1

// peerList is what peers -o json prints.
type peerList struct {
	Version int       `json:"version"`
	Time    time.Time `json:"time"` // of this server's clock, as all times here
	member.Discovery
}

var peersCommand = cli.Command{
	Name: "peers", Help: peersHelp,
	Summary: "show peer discovery methods and the addresses they found",
	Flags:   func(set *flag.FlagSet) cli.Run { return view(set, readPeers, writePeers) },
}

// handlePeers serves the list on the socket.
func handlePeers(mux *http.ServeMux, server *bootstrap.Server) {
	handleRead(mux, "peers", func(ctx context.Context) (peerList, error) {
		found, err := server.Discovery(ctx)
		return peerList{Version: peersVersion, Time: time.Now(), Discovery: found}, err
	})
}

func readPeers(ctx context.Context, socket string) (peerList, error) {
	// The agent asks every peer for its name, two seconds each at most, all at once.
	list, err := read[peerList](ctx, socket, "peers", 10*time.Second)
	if err == nil {
		err = sameVersion("peers", list.Version, peersVersion)
	}
	return list, err
}

// writePeers prints the ways, then the addresses, then what fails: a serial console
// is 80 columns wide, sentences are not.
func writePeers(w io.Writer, list peerList) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "METHOD\tFOUND\tTRIED\tSTATE")
	for _, way := range list.Ways {
		state := "active"
		switch {
		case way.IsPaused():
			state = "paused"
		case way.IsFailing():
			state = "failing"
		}
		fmt.Fprintf(table, "%s\t%d\t%s\t%s\n", way.Name, way.Found, ago(way.Tried, list.Time), state)
	}
	fmt.Fprintln(table, "\t\t\t\nADDRESS\tREACHABLE\tPROBED\tNAME\tHARDWARE\tFOUND BY")
	for _, f := range list.Found {
		answers := "no"
		if f.Answered {
			answers = "yes"
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\n", f.Address, answers, ago(f.Asked, list.Time), cmp.Or(f.Name, "-"), cmp.Or(f.HW, "-"), strings.Join(f.By, ", "))
	}
	if err := table.Flush(); err != nil {
		return err
	}
	for _, way := range list.Ways {
		if way.Problem != "" {
			fmt.Fprintf(w, "%s: %s\n", way.Name, oneLine(way.Problem))
		}
		if way.Resting != "" {
			fmt.Fprintf(w, "%s is paused: %s\n", way.Name, way.Resting)
		}
	}
	return nil
}

// ago is how long something is over.
func ago(then, now time.Time) string {
	if then.IsZero() {
		return "-"
	}
	return max(now.Sub(then), 0).Truncate(time.Second).String()
}
