package main

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"net/http"
	"runtime"
	"runtime/debug"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/drive"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine"
	"github.com/mustermetal/muster/pkg/metrics"
)

const agentHelp = `bootstrap agent joins this server to its cluster and maintains it. It runs in muster.service.

Usage: bootstrap agent [--config FILE] [--debug]

Examples:
  systemctl restart muster               # always safe: the agent resumes where it stopped
  journalctl -u muster -f                # follow the log; bootstrap status shows the progress
  systemctl edit muster                  # enable debug logging from the next restart:
                                         #   [Service]
                                         #   ExecStart=
                                         #   ExecStart=/usr/local/bin/bootstrap agent --debug

Exit codes: 0 stopped, 1 failed (restart it), 77 not root, 78 invalid cluster file.
`

var agentCommand = cli.Command{
	Name: "agent", Help: agentHelp, Root: "the agent manages addresses, routes and systemd units",
	Summary: "join this server to its cluster and maintain it (muster.service)",
	Flags: func(set *flag.FlagSet) cli.Run {
		config := set.String("config", layout.ClusterFile, "this server's cluster `file`")
		debug := set.Bool("debug", false, "log every attempt, even those that are expected to fail")
		return func(ctx context.Context, s cli.Streams, _ []string) error {
			c, err := readCluster(*config)
			if err != nil {
				return err
			}
			counts := metrics.Count(newLog(s.Err, *debug).Handler())
			log := slog.New(counts)
			frugal()
			collectLessOften()
			hands, err := machine.Open(ctx, machine.OpenRevisions(c, layout.Spec), log)
			if err != nil {
				return err
			}
			go machine.ScrubUserData(ctx, c, log)
			return bootstrap.New(hands).Run(ctx, func(ctx context.Context, server *bootstrap.Server) error {
				go machine.ServeMetrics(ctx, hands.Cluster.Spec.Ports.Metrics, server, counts, log)
				return serveLocal(ctx, layout.Socket, server, func() { machine.Ready(ctx, server.Alive, log) })
			})
		}
	},
}

const directoryHelp = `bootstrap directory runs this control plane's replica of the directory, the database that
stores the cluster's members, their roles and the join lock. It runs in muster-directory.service
and reads its settings from a plan file written by the agent.

Usage: bootstrap directory [flags]

Examples:
  systemctl status muster-directory      # show what the directory is waiting for
  journalctl -u muster-directory

Exit codes: 0 stopped, 1 failed (restart it), 69 the agent has not written a plan or keys yet,
78 the plan is invalid or not permitted.
`

// directoryCommand runs the directory until it is told to stop. The plan says
// how to start but grants nothing: the right to make a directory comes from the
// election state, or from the Lease, which are read here again.
var directoryCommand = cli.Command{
	Name: "directory", Help: directoryHelp,
	Summary: "run this control plane's directory replica (muster-directory.service)",
	Flags: func(set *flag.FlagSet) cli.Run {
		files := machine.DirectoryFiles{Root: "/"}
		config := set.String("config", layout.ClusterFile, "this server's cluster `file`")
		set.StringVar(&files.Plan, "plan", layout.DirectoryPlan, "the plan `file` written by the agent, with the replicas to join")
		set.StringVar(&files.Keys, "keys", layout.PKI, "the `directory` with the agent's certificate and key")
		set.StringVar(&files.Elect, "elect", layout.Elect, "the `directory` with the election state")
		set.StringVar(&files.Data, "data", layout.Directory, "the `directory` with the databases")
		socket := set.String("socket", layout.DirectorySock, "the `path` of the socket that the agent connects to")
		return func(ctx context.Context, s cli.Streams, _ []string) error {
			files.Cluster = func() (cluster.Cluster, error) { return readCluster(*config) }
			frugal()
			return machine.RunDirectory(ctx, files, *socket, newLog(s.Err, false))
		}
	},
}

const driveHelp = `bootstrap drive copies this server's metadata from a disk labelled config-2 or CIDATA to
/run/muster/drive, where the agent and the bootstrap metadata command read it. The disk is not
mounted or written to, and the user-data is not copied. The agent runs bootstrap drive in
muster-drive.service if cloud-init has not read such a disk.

Usage: bootstrap drive [--to DIRECTORY]

Examples:
  systemctl start muster-drive           # run it the way the agent does
  systemctl status muster-drive          # show why the disk could not be read
  bootstrap drive --to /tmp/drive        # copy the metadata elsewhere for inspection

Exit codes: 0 success, 1 the disk was not found or cannot be read, 64 usage error, 77 not root.
`

var driveCommand = cli.Command{
	Name: "drive", Help: driveHelp, Root: "it reads block devices",
	Summary: "copy metadata from a config drive or NoCloud disk (muster-drive.service)",
	Flags: func(set *flag.FlagSet) cli.Run {
		from := set.String("by-label", "/dev/disk/by-label", "the `directory` with links to disks by label")
		to := set.String("to", layout.Drive, "copy to this `directory`")
		return func(_ context.Context, s cli.Streams, _ []string) error {
			copied, err := drive.Copy(*from, *to)
			for _, path := range copied {
				fmt.Fprintln(s.Out, "copied", path)
			}
			return err
		}
	},
}

const endPodsHelp = `bootstrap end-pods terminates this server's pods during shutdown: regular pods first, then system
pods, and etcd last. Each pod receives SIGTERM, followed by SIGKILL after its
terminationGracePeriodSeconds. muster-pods.service runs it after the speaker has withdrawn its
routes. If the server is not shutting down, the command does nothing.

Usage: bootstrap end-pods

Examples:
  journalctl -b -1 -u muster-pods        # show how long each pod took at the last shutdown

Exit codes: 0 success, 1 failed, 64 usage error, 77 not root.
`

var endPodsCommand = cli.Command{
	Name: "end-pods", Help: endPodsHelp, Root: "it terminates pods",
	Summary: "terminate pods in order during shutdown (muster-pods.service)",
	Flags: func(*flag.FlagSet) cli.Run {
		return func(ctx context.Context, s cli.Streams, _ []string) error {
			return machine.EndPods(ctx, newLog(s.Err, false))
		}
	},
}

const fenceHelp = `bootstrap fence checks whether kubeadm init, the kubelet or the BGP speaker may start on this
server. Their systemd units run the check before starting. It is also safe to run manually.

Usage: bootstrap fence check-init|check-kubelet|check-announce

Examples:
  bootstrap fence check-init      # check whether kubeadm init may run on this server

Exit codes: 0 the unit may start, 78 the unit must not start (the reason is printed).
`

var fenceCommand = cli.Command{
	Name: "fence", Help: fenceHelp, Words: 1, Choices: []string{"check-init", "check-kubelet", "check-announce"},
	Summary: "check whether kubeadm init, the kubelet or the speaker may start",
	Flags: func(set *flag.FlagSet) cli.Run {
		config := set.String("config", layout.ClusterFile, "this server's cluster `file`")
		return func(ctx context.Context, _ cli.Streams, words []string) error {
			check := strings.Join(words, "")
			checks := map[string]func(bootstrap.Traces) error{
				"check-init":     bootstrap.CheckInit,
				"check-kubelet":  bootstrap.CheckKubelet,
				"check-announce": bootstrap.CheckStart,
			}
			may, ok := checks[check]
			if !ok {
				return cli.Wrong(fmt.Errorf("unknown check %q: expected check-init, check-kubelet or check-announce", check))
			}
			traces, err := machine.StartTraces()
			if err == nil && check == "check-init" {
				var c cluster.Cluster
				if c, err = readCluster(*config); err != nil {
					return err
				}
				err = machine.AddInitTraces(ctx, c, &traces)
			}
			if err == nil && check == "check-kubelet" {
				c, _ := readCluster(*config) // a fault in it keeps no node down
				err = machine.AddRestoreTraces(ctx, c, &traces)
			}
			if err != nil {
				return cli.Exit(cli.Config, err)
			}
			if err := may(traces); err != nil {
				return cli.Exit(cli.Config, err)
			}
			return nil
		}
	},
}

const upgradeHelp = `bootstrap upgrade replaces this server's agent with the version pinned in the spec. The agent
runs the command in muster-upgrade.service when it is this server's turn to upgrade. You do not
need to run it manually.
The upgrade is rolled back if the new agent is not ready within three minutes, or if the
directory fails to start with the new binary.

Usage: bootstrap upgrade [flags]

Examples:
  bootstrap status                       # show pending upgrades and the reason for a rollback
  journalctl -u muster-upgrade           # show the upgrade log

Exit codes: 0 finished or nothing to do, 1 failed (restart it), 77 not root.
`

var upgradeCommand = cli.Command{
	Name: "upgrade", Help: upgradeHelp, Root: "it replaces the agent binary",
	Summary: "upgrade the agent to the pinned version (muster-upgrade.service)",
	Flags: func(set *flag.FlagSet) cli.Run {
		socket := set.String("socket", layout.Socket, "the `path` of the agent's socket")
		return func(ctx context.Context, s cli.Streams, _ []string) error {
			ask := func(ctx context.Context) (string, bool, error) { return askAgent(ctx, *socket) }
			return machine.Exchange(ctx, ask, newLog(s.Err, false))
		}
	},
}

// agentVersion is the version of what GET /v1/agent says: the former program reads it
// of the new one, and the other way round.
const agentVersion = 1

// agentAnswer is the answer (docs/formats.md).
type agentAnswer struct {
	Version int    `json:"version"`
	SHA256  string `json:"sha256"` // of the program that answers
	Ready   bool   `json:"ready"`
}

func handleAgent(mux *http.ServeMux, server *bootstrap.Server) {
	handleRead(mux, "agent", func(context.Context) (agentAnswer, error) {
		sum, ready, err := server.AgentAnswer()
		return agentAnswer{Version: agentVersion, SHA256: sum, Ready: ready}, err
	})
}

func askAgent(ctx context.Context, socket string) (sum string, ready bool, err error) {
	a, err := read[agentAnswer](ctx, socket, "agent", 5*time.Second)
	if err == nil {
		err = sameVersion("agent", a.Version, agentVersion)
	}
	return a.SHA256, a.Ready, err
}

// frugal is for the processes that run for years and mostly wait. More threads only wake each
// other, and Go's smallest heap is three times what they hold.
func frugal() {
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(50)
}

// collectLessOften is for the agent, which allocates most: with frugal's setting, garbage collection
// takes a sixth of its idle CPU time.
func collectLessOften() { debug.SetGCPercent(100) }
