package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/images/oci"
	"github.com/mustermetal/muster/test/faults/fabric"
	"github.com/mustermetal/muster/test/rig"
	"github.com/mustermetal/muster/test/rig/machine"
)

const (
	servers       = 5
	controlPlanes = 3
	// servicePool has room for all tests although a released address is not reused for five minutes.
	servicePool = "147.75.40.0/26"
	registry    = "registry.k8s.io"
	mirrorPort  = 5000
)

// cluster is the demo's cluster, with a client outside it and a mirror for the test images.
type cluster struct {
	*rig.Rig
	client                 rig.Client
	mirror                 *http.Server
	controlPlanes, workers []*rig.Server
	idlePods               int // on the workers, before the tests
}

func (c *cluster) form(ctx context.Context, userdata string, images oci.Registry, res *results) (err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, 20*time.Minute, errors.New("timed out after 20 minutes"))
	defer cancel()
	if c.client, err = c.AddOutsideClient(ctx); err != nil {
		return err
	}
	mirror := netip.AddrPortFrom(rig.Routers[0], mirrorPort).String()
	var listener net.Listener
	err = fabric.In(c.RouterNamespace(), func() (err error) {
		listener, err = net.Listen("tcp4", mirror)
		return err
	})
	if err != nil {
		return err
	}
	c.mirror = &http.Server{Handler: images}
	go c.mirror.Serve(listener) //nolint:errcheck // it ends with Close
	data, err := userData(ctx, userdata, c.Dir(), mirror)
	if err != nil {
		return err
	}
	for i := range servers {
		if _, err := c.Add(rig.ServerOptions{Name: fmt.Sprint("node", i+1), UserData: data, NoPods: true}); err != nil {
			return err
		}
	}
	res.say("powering on %d servers", servers)
	if err := onEach(c.Servers(), func(s *rig.Server) error { return s.Boot(ctx) }); err != nil {
		return err
	}
	if err := waitFor(ctx, func() error { return c.formed(ctx) }); err != nil {
		return err
	}
	res.say("the cluster has formed; pulling the test images")
	names, err := images.Names()
	if err != nil {
		return err
	}
	err = onEach(c.workers, func(s *rig.Server) error {
		for _, name := range names {
			if _, err := s.Exec(ctx, "crictl", "--timeout=5m", "pull", registry+"/"+name); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	c.idlePods, err = c.runningPods(ctx)
	return err
}

// userData runs userdata init and render in dir.
func userData(ctx context.Context, program, dir, mirror string) ([]byte, error) {
	userdata := func(args ...string) (string, error) {
		cmd := exec.CommandContext(ctx, program, args...)
		cmd.Dir = dir
		return machine.Capture(ctx, cmd, cmd.Args)
	}
	if _, err := userdata("init", "conformance", "--servers", strconv.Itoa(servers), "--control-planes", strconv.Itoa(controlPlanes)); err != nil {
		return nil, err
	}
	path := filepath.Join(dir, "cluster.yaml")
	file, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if file, err = rig.Adapt(file, servers); err != nil {
		return nil, err
	}
	edited := strings.NewReplacer(
		rig.ServicePool.String(), servicePool,
		"\n  kubernetes:\n", fmt.Sprintf("\n  registries: [{name: %s, mirrors: [\"http://%s\"]}]\n\n  kubernetes:\n", registry, mirror),
	).Replace(string(file))
	if err := os.WriteFile(path, []byte(edited), 0o644); err != nil {
		return nil, err
	}
	data, err := userdata("render")
	return []byte(data), err
}

// formed returns what the cluster still lacks, and otherwise notes the servers' roles.
func (c *cluster) formed(ctx context.Context) error {
	nodes, err := c.Nodes(ctx)
	if err != nil {
		return err
	}
	if nodes = slices.DeleteFunc(nodes, func(n rig.Node) bool { return !n.Ready }); len(nodes) < servers {
		return fmt.Errorf("%d of %d nodes are Ready", len(nodes), servers)
	}
	c.controlPlanes, c.workers = nil, nil
	for _, n := range nodes {
		s, err := c.Server(n.Name)
		if err != nil {
			return err
		}
		if n.ControlPlane {
			c.controlPlanes = append(c.controlPlanes, s)
		} else {
			c.workers = append(c.workers, s)
		}
	}
	hops, err := c.ToR().NextHops(ctx, endpointRoute)
	if err != nil {
		return err
	}
	if len(hops) < controlPlanes || len(c.controlPlanes) < controlPlanes {
		return fmt.Errorf("%d nodes are control planes, and the API endpoint is routed to %v", len(c.controlPlanes), hops)
	}
	if _, err := c.Kubectl(ctx, "wait", "pods", "--all", "--all-namespaces", "--for=condition=Ready", "--timeout=0"); err != nil {
		return err
	}
	if problems := statusProblems(ctx, c.controlPlanes[0]); len(problems) > 0 {
		return errors.New(strings.Join(problems, "; "))
	}
	return nil
}

func (c *cluster) runningPods(ctx context.Context) (n int, err error) {
	for _, s := range c.workers {
		out, err := s.Exec(ctx, "crictl", "--timeout=1m", "pods", "--quiet", "--state=ready")
		if err != nil {
			return 0, err
		}
		n += len(strings.Fields(out))
	}
	return n, nil
}

// settle gives the workers time to stop the tests' pods. The garbage collector's tests leave
// hundreds, and the time that is measured next should not be that of an overloaded machine.
func (c *cluster) settle(ctx context.Context, res *results) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	err := waitFor(ctx, func() error {
		// A few do no harm, and tests that were cut off leave theirs behind.
		n, err := c.runningPods(ctx)
		if err == nil && n > c.idlePods+20 {
			err = fmt.Errorf("%d pods are still running", n)
		}
		return err
	})
	if err != nil {
		res.say("continuing although the workers are not idle: %v", err)
	}
}

// remove saves the journals and removes the servers.
func (c *cluster) remove(ctx context.Context, dir string, res *results) (err error) {
	res.say("saving the journals and removing the servers")
	if c.Rig != nil {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
		defer cancel()
		err = c.CollectLogs(ctx, filepath.Join(res.runDir, "servers"))
	}
	if c.mirror != nil {
		err = errors.Join(err, c.mirror.Close())
	}
	return errors.Join(err, rig.Destroy(ctx, dir, nil))
}

func onEach(list []*rig.Server, f func(*rig.Server) error) error {
	var all errgroup.Group
	for _, s := range list {
		all.Go(func() error { return f(s) })
	}
	return all.Wait()
}

// waitFor retries until f succeeds. If ctx ends first, it returns f's last complete error.
func waitFor(ctx context.Context, f func() error) (last error) {
	for {
		err := f()
		if err == nil {
			return nil
		}
		if ctx.Err() == nil {
			last = err
		}
		if !pause(ctx, 3*time.Second) {
			return errors.Join(context.Cause(ctx), last)
		}
	}
}

// pause reports whether ctx is still active after d.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
