package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/election"
)

// clocks compares this server's clock with those of others.
type clocks struct {
	*Session
	own seam.Clock
}

// Synchronised says whether something keeps this server's clock.
func (c *clocks) Synchronised() bool {
	synced, err := c.own.Synchronised()
	if err != nil {
		c.Log.Debug("reading the clock's state", "error", err)
	}
	return synced
}

// Offsets asks the servers in sight for their time and returns how far
// each is ahead of this one; this server's own zero is among them.
func (c *clocks) Offsets(ctx context.Context) []time.Duration {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	return append([]time.Duration{0}, c.offsetsOf(c.QueryAll(ctx))...)
}

// offsetsOf is how far the others that answered are ahead of this server.
func (c *clocks) offsetsOf(answers []Reply) []time.Duration {
	var offsets []time.Duration
	for _, s := range answers {
		if s.Err == nil && s.Peer.Inst != c.Self.Inst {
			offsets = append(offsets, s.Status.Time.Sub(s.Sent.Add(s.Took/2)))
		}
	}
	return offsets
}

// ControlPlaneOffsets are the clocks of the control planes. They suffice where a fleet asks at
// once.
func (c *clocks) ControlPlaneOffsets(ctx context.Context, d election.Decree) []time.Duration {
	var peers []seam.Peer
	for _, p := range c.ControlPlanes(d) {
		peers = append(peers, seam.Peer{Inst: p.Inst, Address: p.Address})
	}
	return c.offsetsOf(c.Query(ctx, peers))
}

// CheckBeforeJoin is an error while the clock of a joining server is not fit to make and
// to check certificates.
func (c *clocks) CheckBeforeJoin(ctx context.Context, d election.Decree) error {
	clock, policy := joiningClock(c.Synchronised()), c.Cluster.Spec.Time.Require
	if clock.NeedsPeers(policy) {
		clock.Offsets = c.ControlPlaneOffsets(ctx, d)
	}
	if problem := clock.joinProblem(policy); problem != "" {
		return errors.New(problem)
	}
	return nil
}

// Limits of the clock rule (docs/fence.md): kubeadm backdates its certificates
// by five minutes, so five seconds between peers are far inside; a minute gives
// NTP the time it usually needs before peers alone are believed.
const (
	maxClockOffset = 5 * time.Second
	ntpPatience    = time.Minute
)

// ClockReading is what a server knows of its own clock.
type ClockReading struct {
	Synced  bool            // NTP keeps it
	Waited  time.Duration   // how long only the clock has been in the way
	Offsets []time.Duration // how far the clocks of the servers in sight are ahead of this one, itself included
}

// NeedsPeers says whether problem needs Offsets.
func (c ClockReading) NeedsPeers(policy string) bool {
	switch policy {
	case cluster.TimeSync:
		return false
	case cluster.TimePeers:
		return true
	default:
		return !c.Synced && c.Waited >= ntpPatience
	}
}

// Problem says why certificates must not be made by this clock yet; "" when they may.
func (c ClockReading) Problem(policy string, quorum int) string {
	if c.Synced && policy != cluster.TimePeers {
		return ""
	}
	if policy == cluster.TimeSync {
		return "the clock is not synchronised by NTP (spec.time.require: sync); timedatectl shows why; fix NTP, or write spec.time.require: auto"
	}
	if policy == cluster.TimeAuto && c.Waited < ntpPatience {
		// Without how long that is still: each change of a sentence is a line in the journal.
		return fmt.Sprintf("the clock is not synchronised by NTP yet; after %s it is compared with the peers' clocks instead (spec.time.require: auto)", ntpPatience)
	}
	if len(c.Offsets) < quorum {
		return fmt.Sprintf("only %d servers reported their clocks, %d are needed to compare with", len(c.Offsets), quorum)
	}
	sorted := slices.Clone(c.Offsets)
	slices.Sort(sorted)
	return clockDiffers(sorted[len(sorted)/2], len(sorted))
}

func clockDiffers(median time.Duration, servers int) string {
	if median.Abs() <= maxClockOffset {
		return ""
	}
	return fmt.Sprintf("this clock differs by %s from the median of %d servers, at most %s is allowed; set it with timedatectl set-time, or fix NTP",
		median.Abs().Round(time.Second), servers, maxClockOffset)
}

// joiningClock is for a server that joins a formed cluster. It compares its clock with
// the cluster's at once and does not wait for NTP.
func joiningClock(synced bool) ClockReading { return ClockReading{Synced: synced, Waited: ntpPatience} }

// joinProblem is problem for a joining server. Offsets are those of the control planes
// alone; when there are two, a wrong clock on one of them keeps nobody out.
func (c ClockReading) joinProblem(policy string) string {
	if !c.NeedsPeers(policy) || len(c.Offsets) == 0 {
		return c.Problem(policy, 1)
	}
	near := slices.SortedFunc(slices.Values(c.Offsets), func(x, y time.Duration) int { return cmp.Compare(x.Abs(), y.Abs()) })
	return clockDiffers(near[(len(near)-1)/2], len(near))
}

const (
	// certificateClock is how far a clock may be off when it renews certificates: kubeadm
	// backdates them by five minutes.
	certificateClock = time.Minute
	// clockPatience is how long NTP has after a start to set a clock that cannot be
	// compared with others.
	clockPatience = 5 * time.Minute
)

// RenewalProblem says why this clock must not renew certificates now; "" when it may.
// Offsets are those of the other servers. When none answers there is nothing to compare
// with, and a server with an empty battery boots in another year, in which every
// certificate has expired or is not valid yet.
func (c ClockReading) RenewalProblem() string {
	if len(c.Offsets) == 0 && !c.Synced && c.Waited < clockPatience {
		return fmt.Sprintf("the clock is not synchronised by NTP yet, and no other server answers to compare it with; if that does not change within %s, the clock is trusted", clockPatience)
	}
	apart, others := 0, c.Offsets
	for _, o := range others {
		if o.Abs() > certificateClock {
			apart++
		}
	}
	if 2*apart <= len(others) {
		return ""
	}
	sorted := slices.Sorted(slices.Values(others))
	median := sorted[len(sorted)/2]
	return fmt.Sprintf("this server's clock is off by %s from most others, and certificates are renewed only if it is within %s; set it with timedatectl set-time, or fix NTP",
		median.Abs().Round(time.Second), certificateClock)
}
