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

// Clocks compares this server's clock with those of its peers.
type Clocks struct {
	*Session
	local seam.Clock
}

// Synchronised reports whether this server's clock is synchronised.
func (c *Clocks) Synchronised() bool {
	synced, err := c.local.Synchronised()
	if err != nil {
		c.Log.Debug("cannot read the clock synchronisation state", "error", err)
	}
	return synced
}

// Offsets returns how far each reachable server's clock is ahead of the local one. The first element is
// this server's own offset, zero.
func (c *Clocks) Offsets(ctx context.Context) []time.Duration {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	return append([]time.Duration{0}, c.offsetsOf(c.QueryAll(ctx))...)
}

// offsetsOf returns the clock offsets of the other servers that responded.
func (c *Clocks) offsetsOf(answers []Reply) []time.Duration {
	var offsets []time.Duration
	for _, s := range answers {
		if s.Err == nil && s.Peer.Inst != c.Self.Inst {
			offsets = append(offsets, s.Status.Time.Sub(s.Sent.Add(s.Took/2)))
		}
	}
	return offsets
}

// ControlPlaneOffsets returns the clock offsets of the control planes only, which limits the load when
// many servers check at the same time.
func (c *Clocks) ControlPlaneOffsets(ctx context.Context, d election.Decree) []time.Duration {
	var peers []seam.Peer
	for _, p := range c.ControlPlanes(d) {
		peers = append(peers, seam.Peer{Inst: p.Inst, Address: p.Address})
	}
	return c.offsetsOf(c.Query(ctx, peers))
}

// CheckBeforeJoin returns an error if a joining server's clock is not accurate enough to issue and verify
// certificates.
func (c *Clocks) CheckBeforeJoin(ctx context.Context, d election.Decree) error {
	clock, policy := joiningClock(c.Synchronised()), c.Cluster.Spec.Time.Require
	if clock.NeedsPeers(policy) {
		clock.Offsets = c.ControlPlaneOffsets(ctx, d)
	}
	if problem := clock.joinProblem(policy); problem != "" {
		return errors.New(problem)
	}
	return nil
}

// Limits for the clock check (docs/fence.md). kubeadm backdates certificates by five minutes, so an offset
// of five seconds is safe. NTP usually synchronises within a minute; after that, the peers' clocks are
// trusted instead.
const (
	maxClockOffset = 5 * time.Second
	ntpTimeout     = time.Minute
)

// ClockReading is what a server knows about its own clock.
type ClockReading struct {
	Synced  bool            // synchronised by NTP
	Waited  time.Duration   // how long the clock has been the only blocker
	Offsets []time.Duration // how far each reachable server's clock is ahead, including this server's
}

// NeedsPeers reports whether Problem needs Offsets.
func (c ClockReading) NeedsPeers(policy string) bool {
	switch policy {
	case cluster.TimeSync:
		return false
	case cluster.TimePeers:
		return true
	default:
		return !c.Synced && c.Waited >= ntpTimeout
	}
}

// Problem returns the reason why this clock must not be used to issue certificates yet, or "" if it may.
func (c ClockReading) Problem(policy string, quorum int) string {
	if c.Synced && policy != cluster.TimePeers {
		return ""
	}
	if policy == cluster.TimeSync {
		return "the clock is not synchronised by NTP (spec.time.require: sync); fix NTP (see timedatectl), or set spec.time.require: auto"
	}
	if policy == cluster.TimeAuto && c.Waited < ntpTimeout {
		// Omit the remaining time, because every change to the message is logged.
		return fmt.Sprintf("the clock is not synchronised by NTP yet; after %s it will be compared with the clocks of other servers instead (spec.time.require: auto)", ntpTimeout)
	}
	if len(c.Offsets) < quorum {
		return fmt.Sprintf("not enough servers reported their time to verify the clock: got %d, need %d", len(c.Offsets), quorum)
	}
	sorted := slices.Clone(c.Offsets)
	slices.Sort(sorted)
	return clockDiffers(sorted[len(sorted)/2], len(sorted))
}

func clockDiffers(median time.Duration, servers int) string {
	if median.Abs() <= maxClockOffset {
		return ""
	}
	return fmt.Sprintf("the clock differs by %s from the median of %d servers (maximum: %s); set it with timedatectl set-time, or fix NTP",
		median.Abs().Round(time.Second), servers, maxClockOffset)
}

// joiningClock returns the reading for a server that joins a formed cluster. Such a server compares its
// clock with the cluster's immediately, without waiting for NTP.
func joiningClock(synced bool) ClockReading { return ClockReading{Synced: synced, Waited: ntpTimeout} }

// joinProblem is like Problem, but for a joining server. Offsets covers only the control planes. If there
// are two, a wrong clock on one of them does not block joins.
func (c ClockReading) joinProblem(policy string) string {
	if !c.NeedsPeers(policy) || len(c.Offsets) == 0 {
		return c.Problem(policy, 1)
	}
	near := slices.SortedFunc(slices.Values(c.Offsets), func(x, y time.Duration) int { return cmp.Compare(x.Abs(), y.Abs()) })
	return clockDiffers(near[(len(near)-1)/2], len(near))
}

const (
	// maxRenewalOffset is the largest clock offset at which certificates are renewed. kubeadm backdates
	// them by five minutes.
	maxRenewalOffset = time.Minute
	// clockSyncTimeout is how long to wait for NTP after startup if there are no peers to compare with.
	clockSyncTimeout = 5 * time.Minute
)

// RenewalProblem returns the reason why this clock must not be used to renew certificates, or "" if it
// may. Offsets covers only the other servers. If none responds, it waits for NTP: a server with a dead RTC
// battery boots in the wrong year, in which every certificate is expired or not yet valid.
func (c ClockReading) RenewalProblem() string {
	if len(c.Offsets) == 0 && !c.Synced && c.Waited < clockSyncTimeout {
		return fmt.Sprintf("the clock is not synchronised by NTP yet, and no other server is reachable for comparison; the clock will be trusted after %s", clockSyncTimeout)
	}
	apart, others := 0, c.Offsets
	for _, o := range others {
		if o.Abs() > maxRenewalOffset {
			apart++
		}
	}
	if 2*apart <= len(others) {
		return ""
	}
	sorted := slices.Sorted(slices.Values(others))
	median := sorted[len(sorted)/2]
	return fmt.Sprintf("this server's clock is off by %s from most other servers, but must be within %s to renew certificates; set it with timedatectl set-time, or fix NTP",
		median.Abs().Round(time.Second), maxRenewalOffset)
}
