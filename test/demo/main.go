// Command demo boots test servers with the cluster file that userdata init writes,
// shows how far each is until all nodes are Ready, and leaves it running.
//
//	go run ./test/demo [--control-planes 3] [--workers 2] [--network lan]
//	go run ./test/demo --shell workstation
//	go run ./test/demo --shell cp1
//	go run ./test/demo --disaster
//	go run ./test/demo --down
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/test/rig"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "demo:", err)
		os.Exit(1)
	}
}

// options are the command line.
type options struct {
	controlPlanes, workers int
	name, cache, dir       string
	agent, userdata        string
	deadline               time.Duration
	network                rig.Network
}

func (o options) servers() int { return o.controlPlanes + o.workers }

func run(ctx context.Context) error {
	var o options
	flag.IntVar(&o.controlPlanes, "control-planes", 3, "number of control planes")
	flag.IntVar(&o.workers, "workers", 2, "number of workers")
	flag.StringVar(&o.name, "name", "demo", "name prefix for network namespaces and cgroups")
	flag.StringVar(&o.cache, "cache", os.Getenv("MUSTER_CACHE"), "build cache directory (default: muster in the user's cache directory)")
	flag.StringVar(&o.dir, "dir", "", "directory for server disks and state (default: demo in the cache directory)")
	flag.StringVar(&o.agent, "agent", "bin/bootstrap", "path to the bootstrap binary")
	flag.StringVar(&o.userdata, "userdata", "bin/userdata", "path to the userdata binary")
	flag.DurationVar(&o.deadline, "deadline", 20*time.Minute, "how long to wait for all nodes to be Ready")
	network := flag.String("network", "bgp", "the network between the servers: bgp (a rack with BGP routers) or lan (one switch)")
	down := flag.Bool("down", false, "stop the demo and remove its servers")
	lose := flag.Bool("disaster", false, "power off all but one control plane, or power them on again; on the LAN, first power off the holder of the API endpoint")
	shell := flag.String("shell", "", "open a shell on this `server` (a name, cp1 for the first control plane, any, or workstation), or run the remaining arguments on it")
	flag.Parse()
	var err error
	if o.network, err = rig.ParseNetwork(*network); err != nil {
		return err
	}
	if o.cache, err = images.DefaultCache(o.cache); err != nil {
		return err
	}
	if o.dir == "" {
		o.dir = filepath.Join(o.cache, "demo")
	}
	switch {
	case *down:
		return rig.Destroy(ctx, o.dir, nil)
	case *lose:
		return disaster(ctx, o.dir)
	case *shell != "":
		return openShell(ctx, o.dir, *shell, flag.Args())
	case flag.NArg() > 0:
		return fmt.Errorf("unexpected argument %q; see --help", flag.Arg(0))
	}
	return demo(ctx, o)
}

func open(dir string) (*rig.Rig, error) {
	r, err := rig.Open(dir, nil)
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("no demo is running in %s; run make demo to start one", dir)
	}
	return r, err
}

func openShell(ctx context.Context, dir, name string, argv []string) error {
	r, err := open(dir)
	if err != nil {
		return err
	}
	err = shellOn(ctx, r, name, argv)
	// An interactive shell exits with the code of the user's last command.
	if exit := new(exec.ExitError); len(argv) == 0 && errors.As(err, &exit) {
		return nil
	}
	return err
}

func shellOn(ctx context.Context, r *rig.Rig, name string, argv []string) error {
	if name == "workstation" {
		if len(argv) == 0 {
			argv = []string{"bash"}
		}
		cmd := r.Workstation().Command(ctx, argv...)
		cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
		return cmd.Run()
	}
	s, err := find(r, name)
	if err != nil {
		return err
	}
	return s.Shell(ctx, os.Getenv("TERM"), argv...)
}
