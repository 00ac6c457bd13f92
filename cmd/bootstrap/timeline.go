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

const timelineHelp = `bootstrap timeline shows what each server did during one episode, and the critical path: the
steps that determined its duration. An episode is a period in which at least one server was busy
or not ready. By default, the latest episode is shown. To select another, pass a NUMBER from
--list, or a KIND such as upgrade for the latest episode of that kind. All times use this
server's clock.

Usage: bootstrap timeline [KIND|NUMBER] [--svg] [--list] [-o text|json]

Examples:
  bootstrap timeline                     # show the latest episode
  bootstrap timeline --list              # list all episodes with their numbers and kinds
  bootstrap timeline formation --svg > formation.svg
  bootstrap timeline upgrade -o json

Exit codes: 0 success, 1 episode not found, 64 usage error, 69 the agent is not responding,
77 not root.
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
	Summary: "show a timeline of each server's activity",
	Flags: func(set *flag.FlagSet) cli.Run {
		set.String("o", "text", "the output `format`: text or json")
		svg, list := set.Bool("svg", false, "print an SVG chart"), set.Bool("list", false, "list all episodes")
		socket := set.String("socket", layout.Socket, "the `path` of the agent's socket")
		return func(ctx context.Context, s cli.Streams, words []string) error {
			if *svg && (*list || s.JSON) {
				return cli.Wrong(errors.New("--svg cannot be combined with --list or -o json"))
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
	return nil, fmt.Errorf("episode %q not found on any reachable server; see bootstrap timeline --list", which)
}

const reportHelp = `bootstrap report prints a self-contained HTML page with the current problems, a diagram of the
rack (routers, BGP sessions and addresses), the matrix of bootstrap doctor --cluster, versions,
dates, and the last three timeline episodes. The page contains server names and addresses, but
no secrets.

Usage: bootstrap report [--quick] > FILE

Examples:
  ssh root@cp1 bootstrap report > report.html
  bootstrap report --quick > report.html # show recent probes instead of probing every path

Exit codes: 0 success, 64 usage error, 69 the agent is not responding, 77 not root.
`

var reportCommand = cli.Command{
	Name: "report", Help: reportHelp,
	Summary: "print the cluster's state as an HTML page",
	Flags: func(set *flag.FlagSet) cli.Run {
		socket := set.String("socket", layout.Socket, "the `path` of the agent's socket")
		quick := set.Bool("quick", false, "show the servers' recent probes instead of probing every path")
		return func(ctx context.Context, s cli.Streams, _ []string) error {
			r, err := readReport(ctx, *socket)
			if err == nil && !*quick {
				// The report is needed most when the cluster is broken, so a sweep is optional.
				if m, causes, err := sweep(ctx, *socket, serverList{Servers: r.Servers, Causes: r.Causes}, s.Err); err != nil {
					fmt.Fprintln(s.Err, "WARNING: the report shows only recent probes:", err)
				} else {
					r.Matrix, r.Causes = m, causes
				}
			}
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
