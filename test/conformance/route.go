package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/test/rig"
)

// failoverBudget is how long the routers may keep a route to a dead API server.
const failoverBudget = 3 * time.Second

var endpointRoute = netip.PrefixFrom(rig.ElasticIP, 32)

// routeWatch follows the routers' route to the API endpoint. It reads the kernel's
// notifications, because polling would miss a short withdrawal.
type routeWatch struct {
	changes chan routeChange // closed when the monitor ends
	stop    func()
}

type routeChange struct {
	at   time.Time
	hops []string
}

func (c routeChange) reaches(s *rig.Server) bool { return slices.Contains(c.hops, s.Addr.String()) }

func watchRoute(ctx context.Context, c *cluster) (*routeWatch, error) {
	ctx, cancel := context.WithCancel(ctx)
	cmd := exec.CommandContext(ctx, "nsenter", "--net="+c.RouterNamespace(), "ip", "-4", "-oneline", "monitor", "route")
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		cancel()
		return nil, fmt.Errorf("monitoring the routers: %w", err)
	}
	w := &routeWatch{changes: make(chan routeChange)}
	w.stop = func() {
		cancel()
		for range w.changes { // until the reader has ended
		}
		_ = cmd.Wait() // it was killed
	}
	go w.read(out)
	return w, nil
}

// read parses the output of ip -oneline monitor route.
func (w *routeWatch) read(monitor io.Reader) {
	defer close(w.changes)
	for lines := bufio.NewScanner(monitor); lines.Scan(); {
		line, deleted := strings.CutPrefix(lines.Text(), "Deleted ")
		fields := strings.Fields(line)
		if len(fields) == 0 || fields[0] != rig.ElasticIP.String() {
			continue
		}
		change := routeChange{at: time.Now()}
		for i, f := range fields[:len(fields)-1] {
			if f == "via" && !deleted {
				change.hops = append(change.hops, fields[i+1])
			}
		}
		w.changes <- change
	}
}

// recordWithdrawals records each time that a control plane leaves the route.
func (w *routeWatch) recordWithdrawals(ctx context.Context, c *cluster, res *results) {
	gone := map[string]time.Time{}
	for {
		select {
		case <-ctx.Done():
			return
		case change, ok := <-w.changes:
			if !ok {
				return // killAPIServer reports it
			}
			for _, s := range c.controlPlanes {
				switch since, wasGone := gone[s.Name]; {
				case !wasGone && !change.reaches(s):
					gone[s.Name] = change.at
					res.incident(withdrawal, "the routers lost their route through "+s.Name)
				case wasGone && change.reaches(s):
					delete(gone, s.Name)
					res.say("the route through %s is back after %.1f s", s.Name, change.at.Sub(since).Seconds())
				}
			}
		}
	}
}

// killAPIServer measures how long the route to a dead API server remains.
func (w *routeWatch) killAPIServer(ctx context.Context, c *cluster, res *results) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	hops, err := c.ToR().NextHops(ctx, endpointRoute)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(c.controlPlanes, func(s *rig.Server) bool { return slices.Contains(hops, s.Addr) })
	if i < 0 {
		return errors.New("the routers have no route to the API endpoint")
	}
	s := c.controlPlanes[i]
	pid, err := s.Exec(ctx, "pidof", "-s", "kube-apiserver")
	if err != nil {
		return err
	}
	res.say("killing the API server on %s", s.Name)
	killed := time.Now()
	if _, err := s.Exec(ctx, "kill", "-KILL", strings.TrimSpace(pid)); err != nil {
		return err
	}
	for timeout := time.After(10 * failoverBudget); ; {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-timeout:
			res.incident(slowFailover, fmt.Sprintf("the route through %s was not withdrawn within %v", s.Name, 10*failoverBudget))
			return nil
		case change, ok := <-w.changes:
			if !ok {
				return errors.New("ip monitor ended early, so withdrawals may have gone unnoticed")
			}
			took := change.at.Sub(killed)
			if change.reaches(s) || took <= 0 {
				continue
			}
			res.update(func() { res.FailoverSeconds = max(res.FailoverSeconds, took.Seconds()) })
			if took > failoverBudget {
				res.incident(slowFailover, fmt.Sprintf("the route through %s was withdrawn after %.1f s", s.Name, took.Seconds()))
			}
			return nil
		}
	}
}
