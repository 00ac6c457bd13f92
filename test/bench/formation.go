package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/test/rig"
	"github.com/mustermetal/muster/test/visit"
)

// patience is when a cluster that does not form ends the run.
const patience = 10 * time.Minute

// formation forms clusters by agents and by the script in turn, A B A B, so that
// what else the machine does falls on both, and compares each pair.
func (b *bench) formation(ctx context.Context) ([]result, error) {
	var whole, first []float64
	var usage []result
	image := rig.Image(b.image)
	for pair := range b.pairs {
		agents, err := b.cluster(ctx, contender{name: "agents", image: image, timeout: patience, add: func(ctx context.Context, r *rig.Rig) error {
			_, err := r.AddCluster(ctx, b.userdata, b.spec())
			return err
		}, after: func(ctx context.Context, r *rig.Rig, f formed) error {
			if err := drawTimeline(ctx, r, f); err != nil || pair > 0 {
				return err
			}
			var err error
			if usage, err = b.usage(ctx, r); err != nil {
				return err
			}
			served, err := served(ctx, r)
			usage = append(usage, served...)
			return err
		}})
		if err != nil {
			return nil, err
		}
		script, err := b.cluster(ctx, contender{name: "script", scripted: true, image: image, timeout: patience, add: func(_ context.Context, r *rig.Rig) error { return b.addScripted(r, nil) }})
		if err != nil {
			return nil, err
		}
		whole = append(whole, b.compare(pair, agents, script))
		first = append(first, agents.served.Seconds()/script.served.Seconds())
	}
	return append([]result{
		{fmt.Sprintf("%d+%d preinstalled, until all are Ready and a Service answers, agents / script, median of %d", b.controlPlanes, b.workers, b.pairs), median(whole), 0.8, ""},
		{"the same, until the Service answers", median(first), 1, ""},
	}, usage...), nil
}

// spec is the cluster that the agents form.
func (b *bench) spec() rig.Cluster {
	return rig.Cluster{Name: "bench", Servers: b.controlPlanes + b.workers, ControlPlanes: b.controlPlanes, Services: true, PodNetwork: cluster.PodNetworkFlannel}
}

// compare prints the times of a pair, and returns the ratio of their totals.
func (b *bench) compare(pair int, agents, script formed) float64 {
	ratio := agents.took.Seconds() / script.took.Seconds()
	fmt.Printf("pair %d of %d: agents %.1f s, script %.1f s, ratio %.2f; first Service after %.1f s and %.1f s\n",
		pair+1, b.pairs, agents.took.Seconds(), script.took.Seconds(), ratio, agents.served.Seconds(), script.served.Seconds())
	return ratio
}

func drawTimeline(ctx context.Context, r *rig.Rig, f formed) error {
	all, err := ways(ctx, r, f)
	if err == nil {
		draw(os.Stdout, all, f.served)
	}
	return err
}

// served makes another Service before pods that run, and visits it.
func served(ctx context.Context, r *rig.Rig) ([]result, error) {
	e, err := visit.Service{Name: "second"}.Expose(ctx, r)
	return []result{
		{"Service created -> EXTERNAL-IP", e.Assigned.Seconds(), 2, "s"},
		{"Service created -> first answer through the router", e.Answered.Seconds(), 5, "s"},
	}, err
}

// formed is when a cluster got how far.
type formed struct {
	start  time.Time            // the first power-on
	ready  map[string]time.Time // by node
	served time.Duration        // until a Service answered through the router
	took   time.Duration        // until all nodes were Ready too
}

// contender is one way to form a cluster.
type contender struct {
	name     string
	scripted bool // has no load balancer
	network  rig.Network
	image    rig.Image
	timeout  time.Duration
	add      func(context.Context, *rig.Rig) error         // adds the servers
	after    func(context.Context, *rig.Rig, formed) error // optional; inspects the formed cluster
}

// cluster forms one cluster, and waits until all nodes are Ready and a Service answers.
func (b *bench) cluster(ctx context.Context, c contender) (f formed, err error) {
	name := c.name
	ctx, cancel := context.WithTimeoutCause(ctx, c.timeout, fmt.Errorf("the cluster of the %s is not formed after %v", name, c.timeout))
	defer cancel()
	if err := rig.Destroy(ctx, b.dir, nil); err != nil {
		return f, err
	}
	r, err := rig.New(ctx, rig.Options{Name: "bench", Dir: b.dir, Image: c.image, Network: c.network, Tools: b.image.Lower})
	if err != nil {
		return f, err
	}
	defer func() {
		// The deadline may be over; the servers must go all the same.
		err = errors.Join(err, r.Close(context.WithoutCancel(ctx)))
	}()
	if err := c.add(ctx, r); err != nil {
		return f, err
	}
	f = formed{start: time.Now(), ready: map[string]time.Time{}}
	group, forming := errgroup.WithContext(ctx)
	for _, s := range r.Servers() {
		group.Go(func() error { return s.Boot(forming) })
	}
	up := make(chan struct{})
	answers := sync.OnceFunc(func() { close(up) })
	group.Go(func() error {
		defer answers()
		return again(forming, func() error { return watchNodes(forming, r, f.ready, answers) })
	})
	group.Go(func() error {
		<-up
		if err := again(forming, func() error { return firstService(forming, r, c.scripted) }); err != nil {
			return err
		}
		first, err := visit.FirstAnswer(forming, r, netip.AddrPortFrom(firstAddress(r), visit.Port))
		f.served = first.At().Sub(f.start)
		return err
	})
	err = group.Wait()
	f.took = time.Since(f.start)
	logs := b.dir + "-" + name + "-logs"
	if err := errors.Join(err, r.CollectLogs(context.WithoutCancel(ctx), logs)); err != nil {
		return f, fmt.Errorf("cluster of the %s: %w; journals are in %s", name, err, logs)
	}
	fmt.Fprintf(os.Stderr, "bench: formed by the %s: %.1f s, served after %.1f s\n", name, f.took.Seconds(), f.served.Seconds())
	if c.after != nil {
		err = c.after(ctx, r, f)
	}
	return f, err
}

// firstAddress is that of the first Service, on both sides.
func firstAddress(r *rig.Rig) netip.Addr { return r.Network().Pools()[0].Addr() }

// firstService makes pods and their Service. The script has no load balancer to wait for: the
// address is written by hand, and the router has a route for it to the last server.
func firstService(ctx context.Context, r *rig.Rig, byHand bool) error {
	if err := visit.Create(ctx, r, "web"); err != nil || !byHand {
		return err
	}
	if _, err := r.Kubectl(ctx, "patch", "service", "web", "--subresource=status", "-p", fmt.Sprintf(`{"status": {"loadBalancer": {"ingress": [{"ip": "%s"}]}}}`, firstAddress(r))); err != nil {
		return err
	}
	servers := r.Servers()
	_, err := r.ToR().Exec(ctx, "ip", "route", "replace", firstAddress(r).String(), "via", servers[len(servers)-1].Addr.String())
	return err
}

// again repeats what fails, as requests do while control planes join.
func again(ctx context.Context, try func() error) error {
	for {
		err := try()
		if err == nil {
			return nil
		}
		if over := wait(ctx, 500*time.Millisecond); over != nil {
			return errors.Join(over, err)
		}
	}
}

// watchNodes notes since when each node is Ready, until all are, and tells when the API answers.
func watchNodes(ctx context.Context, r *rig.Rig, ready map[string]time.Time, answers func()) error {
	argv, err := r.KubectlCommand("get", "nodes", "--no-headers", "--watch", "--request-timeout=0")
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	var said strings.Builder
	cmd.Stderr = &said
	if err := cmd.Start(); err != nil {
		return err
	}
	lines := bufio.NewScanner(out)
	for lines.Scan() {
		answers()
		// NAME STATUS ROLES AGE VERSION
		switch f := strings.Fields(lines.Text()); {
		case len(f) < 2:
		case f[1] != "Ready":
			delete(ready, f[0])
		case ready[f[0]].IsZero():
			ready[f[0]] = time.Now()
		}
		if len(ready) == len(r.Servers()) {
			cancel()
			_ = cmd.Wait() // killed
			return nil
		}
	}
	return errors.Join(fmt.Errorf("kubectl says %q", strings.TrimSpace(said.String())), lines.Err(), cmd.Wait())
}

// binary measures the agent as it is shipped, and compressed.
func (b *bench) binary(ctx context.Context) ([]result, error) {
	info, err := os.Stat(b.agent)
	if err != nil {
		return nil, fmt.Errorf("measuring the agent: %w", err)
	}
	cmd := exec.CommandContext(ctx, "xz", "--stdout", "--threads=1", "-6", b.agent)
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("compressing %s: %w", filepath.Base(b.agent), err)
	}
	small, err := io.Copy(io.Discard, out)
	if err := errors.Join(err, cmd.Wait()); err != nil {
		return nil, fmt.Errorf("compressing %s: %w", filepath.Base(b.agent), err)
	}
	const mega = 1e6
	return []result{
		{"bootstrap, stripped", float64(info.Size()) / mega, 36, "MB"},
		{"bootstrap, compressed with xz -6", float64(small) / mega, 10, "MB"},
	}, nil
}
