package membership

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// spreadTimeout is how long a claim is deferred in favour of servers behind other switches. Servers
// that were powered on together claim their roles within a second of each other.
const spreadTimeout = 20 * time.Second

// claimOrder serialises control plane claims, and records when each claim was first deferred.
type claimOrder struct {
	sync.Mutex
	since map[string]time.Time // by instance
}

// deferClaim returns an error if an eligible server must retry its claim later, so that control planes
// are spread across switches. rows are the members in the directory.
func (s *RoleServer) deferClaim(c member.Claim, rows []member.Member) error {
	placed := map[string]bool{}
	for _, r := range rows {
		if r.Inst == c.Inst {
			return nil
		}
		placed[r.Inst] = true
	}
	var pending candidates
	var taken []string
	switchOf := map[string]string{} // of the reachable peers, by instance
	for _, p := range s.Fabric.Gossip.Peers() {
		switchOf[p.Inst] = p.Switch
		if p.Eligible && !p.Joining && !placed[p.Inst] && p.Inst != c.Inst {
			pending.Others = append(pending.Others, p.Switch)
		}
	}
	pending.Asking = switchOf[c.Inst]
	free := s.Cluster.Spec.Servers.ControlPlanes
	for _, r := range rows {
		if r.Role == member.ControlPlane {
			free--
			taken = append(taken, switchOf[r.Inst])
		}
	}
	if !waitsForOtherSwitch(pending, taken, free) {
		return nil
	}
	now := s.Now()
	if s.claims.since == nil {
		s.claims.since = map[string]time.Time{}
	}
	first, waits := s.claims.since[c.Inst]
	if !waits {
		first = now
		s.claims.since[c.Inst] = now
	}
	left := spreadTimeout - now.Sub(first)
	if left <= 0 {
		s.Log.Info("timed out waiting for servers behind other switches; assigning the control plane role anyway", "to", c.Name)
		return nil
	}
	return fmt.Errorf("%s is eligible as a control plane, but servers behind other switches have priority, so that one switch failure cannot take down all control planes; the server will be assigned a role within %s: %w",
		c.Name, left.Round(time.Second), agent.ErrNotReady)
}

// EligibleProblems explains why this server is not becoming a control plane.
func (s *RoleServer) EligibleProblems(status member.Status) []string {
	servers := s.Cluster.Spec.Servers
	if s.Self.Eligible {
		if status.Role == member.Worker && status.Phase != member.Ready && status.NodeCA == "" && !s.Joining() {
			return []string{fmt.Sprintf("this server is eligible as a control plane, but will join as a worker because the cluster already has enough control planes (%d)", servers.ControlPlanes)}
		}
		return nil
	}
	if s.Joining() || status.Decree.State != string(election.PhaseForming) || status.Decree.Votes < status.Decree.Quorum {
		return nil
	}
	if slices.ContainsFunc(s.Fabric.Gossip.Peers(), func(p seam.Peer) bool { return p.Eligible }) {
		return nil
	}
	return []string{whyNotEligible(servers.Eligible, s.Self.Device)}
}

// MissingControlPlanes returns a status entry if a formed cluster has too few control planes and no
// reachable server is eligible to become one.
func MissingControlPlanes(spec cluster.Spec, rows []member.Member, reachable []seam.Peer) []member.Status {
	placed, have := map[string]bool{}, 0
	for _, r := range rows {
		placed[r.Inst] = true
		if r.Role == member.ControlPlane {
			have++
		}
	}
	for _, p := range reachable {
		if p.Eligible && !placed[p.Inst] {
			return nil // this peer is claiming a role, or soon will
		}
	}
	k := spec.Servers.ControlPlanes
	if have >= k {
		return nil
	}
	return []member.Status{{Problem: fmt.Sprintf("%d of %d control planes: no other reachable server is eligible; %s; boot a matching server to add a control plane",
		have, k, plan.WhoIsEligible(spec.Servers.Eligible))}}
}

// whyNotEligible explains why spec.servers.eligible does not select a server.
func whyNotEligible(e cluster.Eligible, d device.Device) string {
	has := "but this server's hostname is " + d.Hostname
	switch {
	case e.None:
		has = "because this server has worker user-data"
	case e.Tag != "" && len(d.Tags) == 0:
		has = "but this server has no tags"
	case e.Tag != "":
		has = "but this server's tags are " + strings.Join(d.Tags, ", ")
	}
	return fmt.Sprintf("not eligible as a control plane: %s, %s", plan.WhoIsEligible(e), has)
}

// candidates are the eligible servers that have no role yet. Each is represented by its switch, or by
// "" if the switch is unknown.
type candidates struct {
	Asking string   // the switch of the server that is claiming a role
	Others []string // the switches of the other reachable candidates
}

// waitsForOtherSwitch reports whether a candidate should wait for one behind another switch, so that a
// switch failure affects as few control planes as possible. taken lists the switches of the existing
// control planes, and free is the number of unfilled slots.
//
// Slots are assigned as if all candidates had claimed at the same time: each goes to the switch with
// the fewest control planes, and the requesting server wins ties. Servers behind an unknown switch are
// never deferred or waited for.
func waitsForOtherSwitch(s candidates, taken []string, free int) bool {
	if s.Asking == "" || free <= 0 {
		return false
	}
	load, waiting := map[string]int{}, map[string]int{s.Asking: 1}
	for _, t := range taken {
		load[t]++
	}
	for _, o := range s.Others {
		if o != "" {
			waiting[o]++
		}
	}
	for ; free > 0; free-- {
		best := s.Asking
		for candidate, n := range waiting {
			if n > 0 && load[candidate] < load[best] {
				best = candidate
			}
		}
		if best == s.Asking {
			return false
		}
		load[best]++
		waiting[best]--
	}
	return true
}
