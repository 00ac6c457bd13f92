package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine"
	"github.com/mustermetal/muster/pkg/member"
)

const doctorHelp = `bootstrap doctor checks this server and its connectivity to its peers: kernel, disks, metadata,
clocks, routes, MTU, ports in both directions, Kubernetes and certificates. Each check reports
ok, warn or fail, with a remedy. The checks are read-only, run in parallel and take at most five
seconds. The agent is not required, so you can also run the command before installing it.

With --cluster, every server instead probes every path of the pod network once: to the pods on
all other servers, the cluster DNS, a cluster IP, the kubelets and LoadBalancer addresses. The
command prints a matrix with one row for each sender, followed by the diagnosis. With more than
24 servers, the matrix shows only servers with failures. This requires the agent.

Usage: bootstrap doctor [--config FILE] [--all] [-o text|json]
       bootstrap doctor --cluster [-o text|json]

Examples:
  bootstrap doctor                       # show warnings and failures
  bootstrap doctor --all                 # show the result of every check
  bootstrap doctor --config cluster.yaml # check against your cluster file before the agent starts
  bootstrap doctor -o json | jq '.checks[] | select(.state == "fail")'
  bootstrap doctor --cluster             # probe all paths between all servers
  bootstrap doctor --cluster -o json | jq '.servers[] | select(.failed > 0)'

Exit codes: 0 no check failed, 1 a check failed, 64 usage error, 77 not root, 78 invalid cluster
file. With --cluster: 0 all probed paths work, 1 a probe failed or had no verdict, a server did not
respond, a problem was found or no path could be probed, 69 the agent is not responding or is too old.
`

// checkList is what doctor -o json prints.
type checkList struct {
	Version int            `json:"version"`
	Checks  []member.Check `json:"checks"`
}

var doctorCommand = cli.Command{
	Name: "doctor", Help: doctorHelp, Root: "the checks read private keys and send pings",
	Summary: "check this server and its connectivity to other servers",
	Flags: func(set *flag.FlagSet) cli.Run {
		config := set.String("config", layout.ClusterFile, "the cluster `file`")
		all := set.Bool("all", false, "also show checks that passed")
		set.String("o", "text", "the output `format`: text or json")
		whole := set.Bool("cluster", false, "probe all paths between all servers, and print the matrix")
		return func(ctx context.Context, s cli.Streams, _ []string) error {
			if *whole && (*all || *config != layout.ClusterFile) {
				return cli.Wrong(errors.New("--cluster cannot be combined with --all or --config"))
			}
			if *whole {
				return doctorCluster(ctx, s, layout.Socket)
			}
			c, err := clusterToCheck(*config)
			if err != nil {
				return err
			}
			fmt.Fprintln(s.Err, "Running checks (up to five seconds)...")
			list := examine(ctx, c)
			if s.JSON {
				err = s.WriteJSON(list)
			} else {
				writeChecks(s.Out, list.Checks, *all)
			}
			if err == nil && slices.ContainsFunc(list.Checks, func(c member.Check) bool { return c.State == member.CheckFail }) {
				return cli.Exit(cli.Failed, errors.New(""))
			}
			return err
		}
	},
}

// clusterToCheck is the server's file, or an operator's, or none.
func clusterToCheck(path string) (cluster.Cluster, error) {
	data, err := input.ReadDocument(path)
	switch {
	case errors.Is(err, fs.ErrNotExist) && path == layout.ClusterFile:
		return cluster.Cluster{Spec: cluster.Spec{Platform: cluster.PlatformAuto}}, nil
	case errors.Is(err, input.ErrTooLarge):
		return cluster.Cluster{}, cli.Exit(cli.Config, err)
	case err != nil || path == layout.ClusterFile:
		return readEffective(path)
	}
	// A pipe cannot be read twice.
	if c, problems := cluster.ParseServer(path, data); cluster.Err(problems) == nil {
		return c, nil
	}
	beside, _ := besides(path) // the checks need no lock file
	c, problems := cluster.ParseSpec(path, data, beside)
	if err := cluster.Err(problems); err != nil {
		return c, cli.Exit(cli.Config, err)
	}
	return c, nil
}

func examine(ctx context.Context, c cluster.Cluster) checkList {
	return checkList{1, machine.Examine(ctx, c, func(ctx context.Context, ports []uint16) (machine.Told, error) {
		return askAnswer[[]uint16, machine.Told](ctx, layout.Socket, "doctor", false, ports)
	})}
}

// writeChecks ends with the worst: that stays on a console.
func writeChecks(w io.Writer, checks []member.Check, all bool) {
	count := map[string]int{}
	for _, state := range []string{member.CheckOK, member.CheckWarn, member.CheckFail} {
		for _, c := range checks {
			if c.State != state {
				continue
			}
			if count[state]++; all || state != member.CheckOK {
				text := strings.TrimSuffix(oneLine(c.Text)+". "+c.Remedy, ". ")
				fmt.Fprintf(w, "%-4s  %-19s  %s\n", state, c.Name, strings.Join(wrap(text, 53), "\n"+strings.Repeat(" ", 27)))
				if c.Runbook != "" {
					fmt.Fprintf(w, "%27ssee %s\n", "", c.Runbook)
				}
			}
		}
	}
	fmt.Fprintf(w, "%d checks: %d ok, %d warn, %d fail\n", len(checks), count[member.CheckOK], count[member.CheckWarn], count[member.CheckFail])
}

// handleLooks serves doctor, timeline, report and support.
func handleLooks(mux *http.ServeMux, server *bootstrap.Server) {
	handleAnswer(mux, "doctor", maxAct, func(ctx context.Context, _ bool, ports []uint16) (t machine.Told, _ error) {
		called := make(chan map[string][]uint16, 1)
		go func() { called <- server.CallBack(ctx, ports) }()
		// The checks cannot wait for slow servers as long as status does.
		brief, cancel := context.WithTimeout(ctx, 2250*time.Millisecond)
		defer cancel()
		t.Servers, _ = server.Diagnose(brief)
		t.Unreached = <-called
		return t, nil
	})
	handleAnswer(mux, "sweep", maxSweepRequest, func(ctx context.Context, _ bool, r sweepRequest) ([]bootstrap.Swept, error) {
		return server.Sweep(ctx, r.Instances, r.Columns)
	})
	handleRead(mux, "histories", func(ctx context.Context) ([]member.History, error) { return server.Histories(ctx), nil })
	handleRead(mux, "archives", server.Archives)
}
