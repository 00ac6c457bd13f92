package services

import (
	"fmt"
	"net/netip"
	"slices"
	"time"
)

// Writer is by what name muster writes to Kubernetes.
const Writer = "muster"

// Two controllers that write one status would do so for ever. muster gives way after some
// changes within a time.
const (
	contestChanges = 3
	contestWithin  = time.Minute
	contestPause   = 10 * time.Minute
)

// Contest notices who changes back what muster wrote: another controller, or a control plane
// that runs by another revision of the cluster file.
type Contest struct {
	before map[string]seen // by UID
	losses map[string][]loss
}

// seen is a Service's status, since when, and which addresses it had before.
type seen struct {
	writer            string
	addresses, former []netip.Addr
	since             time.Time
	atNodes           bool
}

type loss struct {
	at time.Time
	by string
}

// Saw is to be told of all Services after each change of one.
func (c *Contest) Saw(now time.Time, all []Service) {
	before := c.before
	c.before = make(map[string]seen, len(all))
	losses := map[string][]loss{}
	for _, s := range all {
		its := slices.DeleteFunc(c.losses[s.UID], func(l loss) bool { return now.Sub(l.at) > contestPause })
		was := before[s.UID]
		is := seen{s.Writer, s.Addresses, was.former, was.since, s.atNodes()}
		if !slices.Equal(was.addresses, s.Addresses) {
			is.former, is.since = was.addresses, now
			// The nodes' addresses change back whenever a node or a pod recovers.
			if !was.atNodes && !is.atNodes && was.writer == Writer && (s.Writer != Writer || len(was.former) > 0 && slices.Equal(was.former, s.Addresses)) {
				its = append(its, loss{now, s.Writer})
			}
		}
		c.before[s.UID] = is
		if len(its) > 0 {
			losses[s.UID] = its
		}
	}
	c.losses = losses
}

// ahead says for how long an address that is in no pool may be from a newer cluster file,
// which another control plane has already and this one gets next.
func (c *Contest) ahead(now time.Time, s *Service) time.Duration {
	switch last := c.before[s.UID]; {
	case s.Writer != Writer:
		return 0
	case !slices.Equal(last.addresses, s.Addresses): // not seen yet
		return contestWithin
	default:
		return max(0, contestWithin-now.Sub(last.since))
	}
}

// contested says for how long a Service is left to somebody else, and what to tell.
func (c *Contest) contested(now time.Time, s *Service) (left time.Duration, n Note) {
	its := c.losses[s.UID]
	for i := contestChanges - 1; i < len(its); i++ {
		if its[i].at.Sub(its[i-contestChanges+1].at) <= contestWithin {
			left = contestPause - now.Sub(its[i].at)
		}
	}
	if left <= 0 {
		return 0, n
	}
	if its[len(its)-1].by == Writer {
		return left, Note{s, OtherController, "control planes keep overwriting this Service's address, so muster will not update it for 10 minutes: " +
			"the control planes are using different spec revisions or agent versions; run bootstrap status to see which one is behind and why"}
	}
	by := "another controller"
	for _, l := range its {
		if l.by != "" {
			by = fmt.Sprintf("%.80q", l.by)
		}
	}
	return left, Note{s, OtherController, fmt.Sprintf("%s changed the address in this Service's status %d times within a minute, so muster will not update it for 10 minutes; "+
		"select one controller with spec.loadBalancerClass (%s), or stop the other controller", by, contestChanges, LoadBalancerClass)}
}
