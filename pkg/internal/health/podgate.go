package health

import (
	"fmt"
	"net/http"
	"net/url"
	"time"
)

const (
	// refusalsToWithdraw in a row say that no ready pod is left: a single one may be from
	// the moment in which kube-proxy writes its rules.
	refusalsToWithdraw = 2
	// holdSilence is how long kube-proxy may be away. Its rules go on without it, and a
	// restart must cost no route.
	holdSilence = 30 * time.Second
	// holdTimeouts applies instead while kube-proxy accepts connections, and so is probably only slow.
	holdTimeouts = 5 * time.Minute
)

// podGate decides by the health port of a Service with policy Local whether a ready pod
// is on this server. The zero value is shut: only a 200 opens it.
type podGate struct {
	open    bool
	refused int       // answers other than 200 since the last 200
	heard   time.Time // the last answer
	last    answer
}

// podGates returns the gates of the Services of a plan: those that were there, and new
// ones. A Service that is announced already, and now turns Local, keeps its route until
// its port says otherwise: kube-proxy opens that a moment later.
func podGates(services []Address, were map[string]*podGate, past past, now time.Time) map[string]*podGate {
	gates := map[string]*podGate{}
	for _, s := range services {
		if s.HealthURL == "" {
			continue
		}
		gate := were[s.HealthURL]
		if gate == nil {
			c := past[s.Prefix]
			gate = &podGate{open: c != nil && c.announced, heard: now}
		}
		gates[s.HealthURL] = gate
	}
	return gates
}

// next takes the answer of now.
func (g *podGate) next(a answer, now time.Time) {
	g.last = a
	switch {
	case a.late():
		g.open = g.open && now.Sub(g.heard) < holdTimeouts
		return
	case a.err != nil:
		g.open = g.open && now.Sub(g.heard) < holdSilence
		return
	case a.status == http.StatusOK:
		g.open, g.refused = true, 0
	default:
		g.refused++
		g.open = g.open && g.refused < refusalsToWithdraw
	}
	g.heard = now
}

// against says why the gate is shut, in words for people.
func (g *podGate) against(healthURL string) string {
	port := healthURL
	if u, err := url.Parse(healthURL); err == nil {
		port = u.Port()
	}
	switch {
	case g.open:
		return ""
	case g.last == answer{}:
		return fmt.Sprintf("health port %s has not been probed yet", port)
	case g.last.err != nil:
		return fmt.Sprintf("cannot determine whether this server has a ready pod: kube-proxy health port %s is not responding: %v", port, cause(g.last.err))
	case g.last.status == http.StatusServiceUnavailable:
		return fmt.Sprintf("no ready pod on this server (health port %s returned 503)", port)
	}
	return fmt.Sprintf("health port %s returned %d, expected 200 or 503", port, g.last.status)
}
