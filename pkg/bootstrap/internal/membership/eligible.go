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

// spreadPatience is how long a server waits for one behind another switch to ask
// for its place among the control planes. Those that were powered on together ask
// within a second.
const spreadPatience = 20 * time.Second

// claimOrder lets one claim at a time decide, and remembers who gives way since when.
type claimOrder struct {
	sync.Mutex
	since map[string]time.Time // by instance
}

// giveWay returns why a server that may become a control plane has to ask again
// later, nil when it need not. rows are those of the directory.
func (s *roleServer) giveWay(c member.Claim, rows []member.Member) error {
	placed := map[string]bool{}
	for _, r := range rows {
		if r.Inst == c.Inst {
			return nil
		}
		placed[r.Inst] = true
	}
	var seek applicants
	var taken []string
	behind := map[string]string{} // switches of those in sight
	for _, p := range s.Fabric.Gossip.Peers() {
		behind[p.Inst] = p.Switch
		if p.Eligible && !p.Joining && !placed[p.Inst] && p.Inst != c.Inst {
			seek.Others = append(seek.Others, p.Switch)
		}
	}
	seek.Asking = behind[c.Inst]
	free := s.Cluster.Spec.Servers.ControlPlanes
	for _, r := range rows {
		if r.Role == member.ControlPlane {
			free--
			taken = append(taken, behind[r.Inst])
		}
	}
	if !waitsForOtherSwitch(seek, taken, free) {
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
	left := spreadPatience - now.Sub(first)
	if left <= 0 {
		s.Log.Info("the servers behind other switches do not ask; the place is given all the same", "to", c.Name)
		return nil
	}
	return fmt.Errorf("%s may become a control plane, but servers behind other switches come first, so that no switch takes down all control planes; if they do not ask, it gets a role within %s: %w",
		c.Name, left.Round(time.Second), agent.ErrNotReady)
}

// EligibleProblems say why this server is not what it could have been.
func (s *roleServer) EligibleProblems(status member.Status) []string {
	servers := s.Cluster.Spec.Servers
	if s.Self.Eligible {
		if status.Role == member.Worker && status.Phase != member.Ready && !s.Joining() {
			return []string{fmt.Sprintf("this server may become a control plane, but there are already %d: it becomes a worker", servers.ControlPlanes)}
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

// MissingControlPlanes is a line for the places of control planes that nobody in sight may take,
// in a cluster that has formed.
func MissingControlPlanes(spec cluster.Spec, rows []member.Member, inSight []seam.Peer) []member.Status {
	placed, have := map[string]bool{}, 0
	for _, r := range rows {
		placed[r.Inst] = true
		if r.Role == member.ControlPlane {
			have++
		}
	}
	for _, p := range inSight {
		if p.Eligible && !placed[p.Inst] {
			return nil // it asks, or will
		}
	}
	k := spec.Servers.ControlPlanes
	if have >= k {
		return nil
	}
	return []member.Status{{Problem: fmt.Sprintf("%d of %d control planes: no other visible server may become one; %s; boot such a server, and it becomes a control plane",
		have, k, plan.WhoIsEligible(spec.Servers.Eligible))}}
}

// whyNotEligible says what a server lacks to become a control plane.
func whyNotEligible(e cluster.Eligible, d device.Device) string {
	has := "and its hostname is " + d.Hostname
	switch {
	case e.None:
		has = "because its user-data is a worker's"
	case e.Tag != "" && len(d.Tags) == 0:
		has = "and it has no tags"
	case e.Tag != "":
		has = "and its tags are " + strings.Join(d.Tags, ", ")
	}
	return fmt.Sprintf("this server may not become a control plane: %s, %s", plan.WhoIsEligible(e), has)
}

// applicants are the servers that may become control planes and have no place yet, as
// the one that gives places sees them: switches, empty where unknown.
type applicants struct {
	Asking string   // the switch of the server that asks now
	Others []string // those of the others in sight
}

// waitsForOtherSwitch says whether a server that asks for a place among the control planes
// should wait for one behind another switch, so that the loss of a switch takes as
// few control planes as possible. taken are the switches of those that have a place,
// free is how many places are left.
//
// The places are given as if all asked at once, each to a switch with the fewest;
// among equals the one that asks comes first. Servers behind unknown switches neither
// give way nor are waited for.
func waitsForOtherSwitch(s applicants, taken []string, free int) bool {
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
