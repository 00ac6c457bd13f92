// Command bench measures muster against its budgets and prints a table. It exits
// with 1 when one is missed.
//
//	make bench                                    # all cases
//	make bench CASE=bare PAIRS=1                  # one pair of one case
//	make bench CASE=link                          # layer-2 failover, compared with keepalived and MetalLB
//	make bench CASE=formation NETWORK=lan         # idle CPU and memory on the LAN
//	make bench CASE=fence BASELINE=old/bootstrap  # the fence, compared with another agent
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/test/rig"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	missed, err := run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
	if missed > 0 {
		fmt.Fprintf(os.Stderr, "bench: %d budgets missed\n", missed)
		os.Exit(1)
	}
}

// bench is one run of all measurements.
type bench struct {
	controlPlanes, workers, pairs, formations int
	cache, dir, agent, baseline, userdata     string
	image                                     images.Image
}

func run(ctx context.Context) (missed int, err error) {
	var b bench
	flag.IntVar(&b.controlPlanes, "control-planes", 3, "control planes of each cluster")
	flag.IntVar(&b.workers, "workers", 2, "workers of each cluster")
	flag.IntVar(&b.pairs, "pairs", 5, "how often to form a cluster by agents and one by the script")
	flag.StringVar(&b.cache, "cache", os.Getenv("MUSTER_CACHE"), "directory of everything built (default: muster in the user's cache directory)")
	flag.StringVar(&b.agent, "agent", "bin/bootstrap", "the agent")
	flag.StringVar(&b.userdata, "userdata", "bin/userdata", "the generator")
	flag.StringVar(&b.baseline, "baseline", "", "another agent to measure in the fence case too; its userdata must be in the same directory")
	only := flag.String("case", "", "the only case to run: size, fence, link, formation or bare (default: all)")
	networkName := flag.String("network", "bgp", "the network of the formation case: bgp or lan")
	fenceOnly := flag.Bool("fence", false, "the same as --case fence")
	flag.IntVar(&b.formations, "formations", 20, "how many light clusters to form for a median; 0 leaves the fence out")
	flag.Parse()
	if flag.NArg() > 0 || b.pairs < 1 {
		return 0, fmt.Errorf("arguments %q, %d pairs; expected flags only and at least one pair", flag.Args(), b.pairs)
	}
	if *fenceOnly {
		*only = "fence"
	}
	network, err := rig.ParseNetwork(*networkName)
	if err != nil {
		return 0, err
	}
	formation := b.formation
	if network == rig.LAN {
		if *only != "formation" {
			return 0, errors.New("NETWORK=lan applies only to the formation case; add CASE=formation")
		}
		formation = b.lan
	}
	cases := []struct {
		name       string
		needsImage bool
		measure    func(context.Context) ([]result, error)
	}{{"size", false, b.binary}, {"fence", false, b.fence}, {"link", false, b.link}, {"formation", true, formation}, {"bare", true, b.bare}}
	if b.cache, err = images.DefaultCache(b.cache); err != nil {
		return 0, err
	}
	b.dir = filepath.Join(b.cache, "bench")
	var results []result
	known := false
	for _, c := range cases {
		if *only != "" && *only != c.name {
			continue
		}
		known = true
		if c.needsImage && len(b.image.Lower) == 0 {
			if b.image, err = images.Ensure(ctx, images.Options{Cache: b.cache, Agent: b.agent, Log: os.Stderr}); err != nil {
				return 0, err
			}
		}
		more, err := c.measure(ctx)
		if err != nil {
			return 0, err
		}
		results = append(results, more...)
	}
	if !known {
		return 0, fmt.Errorf("unknown case %q; expected size, fence, link, formation or bare", *only)
	}
	fmt.Println()
	return table(os.Stdout, results), nil
}
