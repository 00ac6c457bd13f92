package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/report"
	"github.com/mustermetal/muster/pkg/timeline"
)

const timelineHelp = `bootstrap timeline shows what each server did when, by this server's clock, and the critical
path: what the end had to wait for. It shows one episode, a time in which some server was not
simply ready: the last, or the last of a KIND, or the one with that NUMBER in the list.

Usage: bootstrap timeline [KIND|NUMBER] [--svg] [--list] [-o text|json]

Examples:
  bootstrap timeline                     # what happened last
  bootstrap timeline --list              # all episodes, with number and kind
  bootstrap timeline formation --svg > formation.svg
  bootstrap timeline upgrade -o json

Exit codes: 0 done, 1 there is no such episode, 64 wrong command line, 69 the agent does not
answer, 77 not root.
`

// episodeList is what timeline -o json prints.
type episodeList struct {
	Version  int                `json:"version"`
	Episodes []timeline.Episode `json:"episodes"`
}

func readEpisodes(ctx context.Context, socket string) ([]timeline.Episode, error) {
	all, err := read[[]member.History](ctx, socket, "histories", 10*time.Second)
	return timeline.Episodes(all, time.Now()), err
}

var timelineCommand = cli.Command{
	Name: "timeline", Help: timelineHelp, Words: 1,
	Summary: "show what each server did when",
	Flags: func(set *flag.FlagSet) cli.Run {
		set.String("o", "text", "the output `format`: text or json")
		svg, list := set.Bool("svg", false, "print a picture"), set.Bool("list", false, "list all episodes")
		socket := set.String("socket", layout.Socket, "the `path` of the agent's socket")
		return func(ctx context.Context, s cli.Streams, words []string) error {
			if *svg && (*list || s.JSON) {
				return cli.Wrong(errors.New("--svg goes with neither --list nor -o json"))
			}
			all, err := readEpisodes(ctx, *socket)
			if err == nil && !*list {
				all, err = pick(all, cmp.Or(words...))
			}
			if err != nil {
				return err
			}
			if s.JSON {
				return s.WriteJSON(episodeList{1, all})
			}
			for i, e := range all {
				switch {
				case *list:
					fmt.Fprintf(s.Out, "%3d  %s\n", i+1, e.Title())
				case *svg:
					fmt.Fprint(s.Out, e.SVG())
				default:
					fmt.Fprint(s.Out, e.Text())
				}
			}
			return nil
		}
	},
}

func pick(all []timeline.Episode, which string) ([]timeline.Episode, error) {
	for i, e := range slices.Backward(all) {
		if which == "" || which == e.Kind || which == strconv.Itoa(i+1) {
			return all[i : i+1], nil
		}
	}
	return nil, fmt.Errorf("the servers that answer remember no episode %q; bootstrap timeline --list shows those that they do", which)
}

const reportHelp = `bootstrap report prints one HTML page: what is wrong, the rack with its routers, sessions and
addresses, versions, dates, and the last three episodes of the timeline. The page needs nothing
from outside and has no secrets, but names and addresses.

Usage: bootstrap report > FILE

Examples:
  ssh root@cp1 bootstrap report > report.html

Exit codes: 0 done, 64 wrong command line, 69 the agent does not answer, 77 not root.
`

var reportCommand = cli.Command{
	Name: "report", Help: reportHelp,
	Summary: "print the state of the cluster as one HTML page",
	Flags: func(set *flag.FlagSet) cli.Run {
		socket := set.String("socket", layout.Socket, "the `path` of the agent's socket")
		return func(ctx context.Context, s cli.Streams, _ []string) error {
			r, err := readReport(ctx, *socket)
			if err == nil {
				_, err = io.WriteString(s.Out, r.HTML())
			}
			return err
		}
	},
}

func readReport(ctx context.Context, socket string) (r report.Report, err error) {
	list, err := readStatus(ctx, socket)
	if err != nil {
		return r, err
	}
	c, _ := readCluster(layout.ClusterFile) // only its name is missed
	r = report.Report{Cluster: cmp.Or(c.Metadata.Name, "cluster"), Time: time.Now(), Servers: list.Servers, Causes: list.Causes}
	r.Episodes, err = readEpisodes(ctx, socket)
	return r, err
}
