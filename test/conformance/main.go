// Command conformance forms the cluster that userdata init writes, and runs Kubernetes'
// conformance and LoadBalancer tests against it. See docs/conformance.md.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"sync"
	"syscall"
	"time"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/test/rig"
)

func main() {
	// Ctrl-C also ends a tee that reads the output, and the servers must still be removed.
	// SIGPIPE must not end the run either: a write to a reset connection raises it too.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "conformance:", err)
		os.Exit(1)
	}
}

// options are the command line.
type options struct {
	cache, out, agent, userdata string
	focus                       *regexp.Regexp
	resume                      bool
	limit                       time.Duration
	procs                       int
}

func parseOptions() (o options, err error) {
	flag.StringVar(&o.cache, "cache", os.Getenv("MUSTER_CACHE"), "build cache directory (default: muster in the user's cache directory)")
	flag.StringVar(&o.out, "out", "bin/conformance", "directory for verdicts, reports and logs")
	flag.StringVar(&o.agent, "agent", "bin/bootstrap", "path to the bootstrap binary")
	flag.StringVar(&o.userdata, "userdata", "bin/userdata", "path to the userdata binary")
	flag.BoolVar(&o.resume, "resume", false, "keep the earlier results, and run only the tests that have not passed")
	flag.DurationVar(&o.limit, "limit", 3*time.Hour, "cut the tests off this long after the servers were powered on")
	flag.IntVar(&o.procs, "procs", min(4*runtime.NumCPU(), 24), "how many of the short tests run at once")
	focus := flag.String("focus", "", "run only the tests whose names match this `regexp`")
	flag.Parse()
	if flag.NArg() > 0 {
		return o, fmt.Errorf("unexpected argument %q; see --help", flag.Arg(0))
	}
	if o.procs < 1 || o.limit <= 0 {
		return o, errors.New("PROCS and LIMIT must be positive")
	}
	if o.focus, err = regexp.Compile(*focus); err != nil {
		return o, fmt.Errorf("FOCUS: %w", err)
	}
	if o.cache, err = images.DefaultCache(o.cache); err != nil {
		return o, err
	}
	if o.out, err = filepath.Abs(o.out); err != nil {
		return o, err
	}
	o.userdata, err = filepath.Abs(o.userdata)
	return o, err
}

func run(ctx context.Context) error {
	o, err := parseOptions()
	if err != nil {
		return err
	}
	build := images.Options{Cache: o.cache, Agent: o.agent, Log: os.Stderr}
	image, err := images.Ensure(ctx, build)
	if err != nil {
		return fmt.Errorf("building the server image: %w", err)
	}
	built, err := images.EnsureConformance(ctx, build)
	if err != nil {
		return fmt.Errorf("building the suite: %w", err)
	}
	// A second run would remove the servers and results of the first.
	lock, err := os.Create(filepath.Join(o.cache, ".lock-conformance"))
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return fmt.Errorf("another run holds %s (%w); wait for it to finish", lock.Name(), err)
	}
	names, err := listTests(ctx, built, o.focus)
	if err != nil {
		return err
	}
	res, err := openResults(o.out, names, o.resume, os.Stdout)
	if err != nil {
		return err
	}
	if err := testCluster(ctx, o, rig.Image(image), built, res); err != nil {
		res.say("the run ended early: %v", err)
		return errors.Join(err, res.finish())
	}
	return res.finish()
}

// testCluster forms a cluster, tests it, and removes it.
func testCluster(ctx context.Context, o options, image rig.Image, built images.Conformance, res *results) (err error) {
	dir := filepath.Join(o.cache, "conformance")
	if err := rig.Destroy(ctx, dir, nil); err != nil {
		return fmt.Errorf("removing the servers of an earlier run: %w", err)
	}
	c := &cluster{}
	defer func() { err = errors.Join(err, c.remove(context.WithoutCancel(ctx), dir, res)) }()
	if c.Rig, err = rig.New(ctx, rig.Options{Name: "conformance", Dir: dir, Image: image}); err != nil {
		return fmt.Errorf("starting the network: %w", err)
	}
	limited, cancel := context.WithTimeoutCause(ctx, o.limit, fmt.Errorf("the time limit of %v has passed", o.limit))
	defer cancel()
	if err := c.form(limited, o.userdata, built.Images, res); err != nil {
		return fmt.Errorf("forming the cluster: %w", err)
	}

	route, err := watchRoute(ctx, c)
	if err != nil {
		return err
	}
	defer route.stop()
	api, err := newAPIClient(c)
	if err != nil {
		return err
	}
	watching, stopWatching := context.WithCancel(ctx)
	var watchers sync.WaitGroup
	watchers.Go(func() { pollStatus(watching, c, res) })
	watchers.Go(func() { route.recordWithdrawals(watching, c, res) })
	for _, s := range c.controlPlanes {
		for range 2 {
			watchers.Go(func() { api.hold(watching, s.Name, res) })
		}
	}
	err = runTests(limited, c, built, o.procs, res)
	if ctx.Err() == nil {
		c.settle(ctx, res)
	}
	stopWatching()
	watchers.Wait()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return errors.Join(err, route.killAPIServer(ctx, c, res))
}
