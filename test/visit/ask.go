// Package visit puts a small web server behind a Service of the test servers' cluster
// and asks it from the routers' network, as visitors do.
package visit

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mustermetal/muster/test/faults/fabric"
)

const (
	// Often is the time between two requests of a visitor.
	Often = 100 * time.Millisecond
	// patience is that of one request.
	patience = 2 * time.Second
)

// Answer is one request of a visitor and what became of it.
type Answer struct {
	Asked time.Time
	Took  time.Duration
	// Node is where the pod is that answered, Client whom it saw.
	Node   string
	Client string
	Err    error
}

// At is when the answer came.
func (a Answer) At() time.Time { return a.Asked.Add(a.Took) }

// Visitor asks a web server again and again, whatever became of earlier requests, each
// time by a new connection.
type Visitor struct {
	request func(*Answer)
	stop    func()

	mu      sync.Mutex
	answers Answers
}

// Start has a visitor ask http://ADDRESS from a network namespace, from an address that
// it has there; the zero one leaves that to the kernel.
func Start(ctx context.Context, netns string, from netip.Addr, address netip.AddrPort) *Visitor {
	c := client(netns, from)
	return start(ctx, func(a *Answer) { a.Node, a.Client, a.Err = get(ctx, c, "http://"+address.String()) })
}

func start(ctx context.Context, request func(*Answer)) *Visitor {
	v := &Visitor{request: request}
	enough := make(chan struct{})
	var all sync.WaitGroup
	all.Go(func() {
		tick := time.NewTicker(Often)
		defer tick.Stop()
		for {
			all.Go(func() { v.ask(ctx) })
			select {
			case <-ctx.Done():
				return
			case <-enough:
				return
			case <-tick.C:
			}
		}
	})
	v.stop = sync.OnceFunc(func() { close(enough); all.Wait() })
	return v
}

// Stop ends the visit and returns all answers, those that are still awaited too.
func (v *Visitor) Stop() Answers {
	v.stop()
	return v.Answers()
}

// Answers are those until now.
func (v *Visitor) Answers() Answers {
	v.mu.Lock()
	defer v.mu.Unlock()
	answers := slices.Clone(v.answers)
	slices.SortFunc(answers, func(a, b Answer) int { return a.Asked.Compare(b.Asked) })
	return answers
}

func (v *Visitor) ask(ctx context.Context) {
	a := Answer{Asked: time.Now()}
	v.request(&a)
	a.Took = time.Since(a.Asked)
	if ctx.Err() != nil {
		return // nobody waited for it
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.answers = append(v.answers, a)
}

// client connects from a network namespace: a socket belongs to the one in which it was
// made, whoever uses it.
func client(netns string, from netip.Addr) *http.Client {
	dialer := &net.Dialer{Timeout: patience}
	if from.IsValid() {
		dialer.LocalAddr = net.TCPAddrFromAddrPort(netip.AddrPortFrom(from, 0))
	}
	return &http.Client{Timeout: patience, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, network, address string) (c net.Conn, err error) {
			err = fabric.In(netns, func() (err error) {
				c, err = dialer.DialContext(ctx, network, address)
				return err
			})
			return c, err
		},
	}}
}

func get(ctx context.Context, c *http.Client, url string) (node, client string, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", "", err
	}
	response, err := c.Do(request)
	if err != nil {
		return "", "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, 1000))
	if err != nil {
		return "", "", err
	}
	if _, err := fmt.Sscanf(string(body), "served by %s for %s", &node, &client); err != nil {
		return "", "", fmt.Errorf("%s answers %s: %q", url, response.Status, body)
	}
	return node, client, nil
}

// Answers are in the order in which they were asked for.
type Answers []Answer

// After leaves out what was asked for earlier.
func (a Answers) After(t time.Time) Answers {
	i := slices.IndexFunc(a, func(one Answer) bool { return !one.Asked.Before(t) })
	if i < 0 {
		return nil
	}
	return a[i:]
}

// Failed are the requests without an answer.
func (a Answers) Failed() Answers {
	return slices.DeleteFunc(slices.Clone(a), func(one Answer) bool { return one.Err == nil })
}

// Nodes counts the answers by the node that they came from.
func (a Answers) Nodes() map[string]int {
	nodes := map[string]int{}
	for _, one := range a {
		if one.Err == nil {
			nodes[one.Node]++
		}
	}
	return nodes
}

// Gap is the longest time between two requests that were answered, one after the other.
func (a Answers) Gap() time.Duration {
	var gap time.Duration
	var last time.Time
	for _, one := range a {
		if one.Err != nil {
			continue
		}
		if !last.IsZero() {
			gap = max(gap, one.Asked.Sub(last))
		}
		last = one.Asked
	}
	return gap
}

// Outage is the longest time between two responses. Unlike Gap, it includes the time that a
// request spent waiting for TCP to retransmit.
func (a Answers) Outage() time.Duration {
	var arrivals Answers
	for _, one := range a {
		arrivals = append(arrivals, Answer{Asked: one.At(), Err: one.Err})
	}
	slices.SortFunc(arrivals, func(a, b Answer) int { return a.Asked.Compare(b.Asked) })
	return arrivals.Gap()
}

// String tells how many failed, and what of the first ones.
func (a Answers) String() string {
	var b strings.Builder
	failed := a.Failed()
	fmt.Fprintf(&b, "%d requests, %d failed, at most %s from one that was answered to the next", len(a), len(failed), a.Gap().Round(10*time.Millisecond))
	const some = 5
	for _, f := range failed[:min(some, len(failed))] {
		fmt.Fprintf(&b, "\n  %s: %v", f.Asked.Format("15:04:05.000"), f.Err)
	}
	return b.String()
}
