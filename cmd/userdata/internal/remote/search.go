package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
)

// Attempts overlap, at shrinking intervals: a healthy cluster usually costs one login, and dead
// servers cost a fraction of a second each.
const (
	firstInterval = time.Second
	minInterval   = 50 * time.Millisecond
	maxAttempts   = 64 // at the same time
	searchTimeout = time.Minute
	slowSearch    = 2 * time.Second
	// maxDenied ends a search with the wrong user or key before every server has logged a failed login.
	maxDenied = 5
)

// lookup finds further candidates over the network.
type lookup func(context.Context, cluster.Spec) []server

func isRefusal(err error) bool { return needsPrompt(err) || errors.Is(err, errSudo) }

func needsPrompt(err error) bool { return errors.Is(err, errUnknownKey) || errors.Is(err, errLogin) }

// search returns the first suitable server. Concurrent attempts cannot share the terminal, so those
// that need it are repeated afterwards, one at a time.
func (c *Cluster) search(ctx context.Context, need Need, candidates func() []server, lookups ...lookup) (*Session, error) {
	attempts := c.race(ctx, need, candidates, lookups)
	for i, a := range attempts {
		if c.Prompt && needsPrompt(a.err) && ctx.Err() == nil && !slices.ContainsFunc(attempts, attempt.isFinal) {
			if attempts[i] = c.try(ctx, a.server, need, true); isRefusal(attempts[i].err) {
				break
			}
		}
	}
	i := slices.IndexFunc(attempts, attempt.isFinal)
	if i < 0 {
		return nil, c.explain(need, attempts)
	}
	a := attempts[i]
	if a.err != nil {
		return nil, a.err
	}
	if !c.isShared(a.host) {
		c.update(func(seen []server) []server { return merge([]server{{Name: a.session.node, Via: a.host}}, seen) })
	}
	return a.session, nil
}

func (a attempt) isFinal() bool { return a.err == nil || errors.Is(a.err, ErrHostKeyChanged) }

// race tries servers until an attempt is final. Each server that responds can add candidates.
func (c *Cluster) race(ctx context.Context, need Need, candidates func() []server, lookups []lookup) (finished []attempt) {
	var group sync.WaitGroup
	defer group.Wait()
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	results, found := make(chan attempt), make(chan []server, len(lookups))
	var hints []server
	tried, running, denied := map[string]bool{}, 0, 0
	interval, slow := firstInterval, time.After(slowSearch)
	for {
		if s, ok := nextUntried(slices.Concat(hints, candidates()), tried); ok && running < maxAttempts {
			for _, host := range s.hosts() {
				tried[host] = true
			}
			running++
			group.Go(func() { deliver(ctx, results, c.try(ctx, s, need, false)) })
		}
		if running == 0 || interval < firstInterval { // the first candidate was not enough
			for _, look := range lookups {
				running++
				group.Go(func() { found <- look(ctx, c.File.Spec) })
			}
			lookups = nil
		}
		if running == 0 {
			return finished
		}
		select {
		case a := <-results:
			running, finished = running-1, append(finished, a)
			if errors.Is(a.err, errLogin) || errors.Is(a.err, errSudo) || c.Prompt && needsPrompt(a.err) {
				denied++
			}
			if a.isFinal() || denied == maxDenied {
				return finished
			}
		case more := <-found:
			running, hints = running-1, append(hints, more...)
		case <-slow:
			if c.Progress != nil {
				fmt.Fprintf(c.Progress, "Connecting to cluster %s over SSH...\n", c.File.Metadata.Name)
			}
		case <-time.After(interval):
		case <-ctx.Done():
			return finished
		}
		interval = max(minInterval, interval*2/3)
	}
}

func nextUntried(servers []server, tried map[string]bool) (server, bool) {
	for _, s := range servers {
		if slices.ContainsFunc(s.hosts(), func(host string) bool { return !tried[host] }) {
			return s, true
		}
	}
	return server{}, false
}

// deliver closes the session of an attempt that has lost the race.
func deliver(ctx context.Context, results chan<- attempt, a attempt) {
	select {
	case results <- a:
	case <-ctx.Done():
		if a.err == nil {
			a.session.Close()
		}
	}
}

// explain lists the first few failures, starting with those that the user can fix.
func (c *Cluster) explain(need Need, attempts []attempt) error {
	const most = 6
	code, kind := cli.Unavailable, "server"
	if need == ControlPlane {
		kind = "control plane"
	}
	var refused, others []string
	for _, a := range attempts {
		who := cmp.Or(a.server.Name, a.host)
		if who != a.host {
			who += " (" + a.host + ")"
		}
		if line := "\n  " + cluster.Visible(who+": "+a.err.Error()); isRefusal(a.err) {
			code, refused = cli.Permission, append(refused, line)
		} else {
			others = append(others, line)
		}
	}
	slices.Sort(refused)
	slices.Sort(others)
	lines := slices.Concat(refused, others)
	if len(lines) > most {
		lines = append(lines[:most], fmt.Sprintf("\n  and %d more", len(lines)-most))
	}
	if code == cli.Unavailable && c.On == "" {
		lines = append(lines, "\nIf a server is reachable at another address, pass --on ADDRESS; the address is remembered.")
	}
	return cli.Exit(code, fmt.Errorf("cannot connect to a %s of cluster %s%s", kind, c.File.Metadata.Name, strings.Join(lines, "")))
}
