package election

import (
	"fmt"
	"slices"
	"strings"
)

// Phase is how far the fence is.
type Phase string

// Phases.
const (
	PhaseForming Phase = "forming" // no leader
	PhaseLeader  Phase = "leader"  // LEADER decided
	PhaseGo      Phase = "go"      // GO decided
	PhaseSealed  Phase = "sealed"  // the first control plane is up
)

// Decree is what this server knows to be decided, and how the votes stand.
type Decree struct {
	Phase  Phase
	Epoch  uint64
	Leader Leader // zero while forming, and where only sealed is known
	Mine   bool   // this instance is the leader
	// GoConfirmed says that this server holds GO, decided or confirmed since this boot.
	// kubeadm init, kubelet and the announcer may start only with it or with Sealed.
	GoConfirmed bool
	Sealed      Sealed

	Lowered bool     // an operator lowered the quorum
	Votes   int      // distinct hardware here that may vote, this server among them
	Quorum  int      // votes needed
	Expect  int      // servers expected
	Present []string // names of the voters here, sorted
	Missing []string // names or hardware ids of those known and not here, sorted
}

// decreeKey is the part of a decree whose change is told.
type decreeKey struct {
	phase           Phase
	epoch           uint64
	leader          string
	mine, confirmed bool
	sealed          Sealed
}

// Phase says how far the fence is, from the state alone.
func (s State) Phase() Phase {
	_, _, led := s.Leader()
	switch {
	case s.IsSealed():
		return PhaseSealed
	case s.GoDecided():
		return PhaseGo
	case led:
		return PhaseLeader
	}
	return PhaseForming
}

func (c *Core) key() decreeKey {
	l, epoch, led := c.state.Leader()
	k := decreeKey{phase: c.state.Phase(), epoch: epoch, leader: l.Inst, mine: led && l.Inst == c.state.Inst, sealed: c.state.Sealed}
	if c.state.IsSealed() {
		k.epoch = c.state.Sealed.Epoch
	}
	k.confirmed = c.confirm.ok && c.state.HoldsGo() && c.roll.clone == "" && c.conflict == ""
	return k
}

// Decree returns what is decided and how the votes stand.
func (c Core) Decree() Decree {
	k := c.key()
	l, _, _ := c.state.Leader()
	d := Decree{
		Phase: k.phase, Epoch: k.epoch, Leader: l, Mine: k.mine, GoConfirmed: k.confirmed, Sealed: k.sealed,
		Votes: len(c.roll.voters), Quorum: c.quorum(c.state.known() - 1), Expect: c.cfg.N, Lowered: c.state.Lowered,
	}
	for _, hw := range c.roll.voters {
		d.Present = append(d.Present, c.names([]string{hw}))
	}
	for _, hw := range c.absent() {
		d.Missing = append(d.Missing, c.names([]string{hw}))
	}
	slices.Sort(d.Present)
	slices.Sort(d.Missing)
	return d
}

// absent lists the hardware that was here before, or is an elector, and is not
// here now.
func (c *Core) absent() []string {
	var known []string
	if len(c.cfg.Electors) > 0 {
		known = c.cfg.Electors
	} else {
		for _, p := range c.roll.past {
			if !p.Joining {
				known = append(known, p.HW)
			}
		}
	}
	var out []string
	for _, hw := range known {
		if _, here := slices.BinarySearch(c.roll.hardware, hw); !here {
			out = append(out, hw)
		}
	}
	return out
}

// Explain says in one sentence what this server waits for, why, and what the
// operator may do. It is empty when there is nothing to wait for.
func (c Core) Explain() string {
	d := c.Decree()
	if c.superseding != (Supersede{}) {
		return c.explainSuperseding()
	}
	if d.Phase == PhaseSealed {
		return ""
	}
	if text := c.explainExclusion(); text != "" {
		return text
	}
	switch d.Phase {
	case PhaseGo:
		return c.explainGo(d)
	case PhaseLeader:
		return c.explainLeader(d)
	}
	if d.Votes < d.Quorum {
		if c.fit.Blocked != "" {
			return "no leader yet: " + c.fit.Blocked + "; " + c.describeVotes(d)
		}
		return "no leader yet: " + c.describeVotes(d)
	}
	here := fmt.Sprintf("the %d required votes are present", d.Quorum)
	if d.Quorum == 1 {
		here = "the required vote is present"
	}
	if len(c.roll.eligible) == 0 {
		return fmt.Sprintf("no leader yet: %s (%s), but none of these servers is eligible to be a control plane; "+
			"boot a server that matches spec.servers.eligible, or check the tags and hostnames of these servers", here, strings.Join(d.Present, ", "))
	}
	if c.self.Eligible && !c.fit.LeaderFit {
		return "no leader yet: enough servers are present, but this server is not ready to lead: " + c.reasons()
	}
	return fmt.Sprintf("no leader yet: %s; election in progress (candidates: %s)", here, c.names(c.roll.eligible))
}

// explainBar speaks when this server may not vote.
func (c Core) explainExclusion() string {
	b := c.exclusion()
	if b == excludedClaims {
		best, count := Sealed{}, 0
		for _, x := range c.claims {
			n := 0
			for _, y := range c.claims {
				if x.sealed.Epoch == y.sealed.Epoch && x.sealed.CAHash == y.sealed.CAHash {
					n++
				}
			}
			if n > count {
				best, count = x.sealed, n
			}
		}
		return fmt.Sprintf("a cluster with CA %s already exists, but this server has no record of it; this server will join once %d servers confirm the cluster (%d "+
			"so far); boot more of the cluster's servers, or verify the hash on a control plane and run on this server: bootstrap approve --ca %s; if that cluster no longer exists, power off the servers that report it (%s), then run: systemctl restart muster", best.CAHash, Majority(c.cfg.N), count, best.CAHash, c.claimedCAs())
	}
	if b == excludedJoining {
		text := fmt.Sprintf("this server is joining the cluster with CA %s and is waiting for a server in that cluster to become reachable", c.cfg.JoinCA)
		if said := c.claimedCAs(); said != "" {
			text += "; the reachable servers belong to another cluster: " + said
		}
		return text + "; check that a server in the target cluster is powered on, that its gossip port is reachable, and that spec.join.ca is correct"
	}
	if b == excludedNoElector {
		if d := c.Decree(); d.Phase == PhaseForming && d.Votes < d.Quorum {
			return "this server is not in spec.servers.electors and is waiting for the electors: " + c.describeVotes(d)
		}
		return ""
	}
	if cause := c.exclusionCause(); cause != "" {
		return cause
	}
	if b == mayVote || c.state.GoDecided() {
		return ""
	}
	return "this server cannot vote: " + strings.Join(c.explainSurplus(), "; ")
}

func (c Core) explainLeader(d Decree) string {
	if d.Mine {
		if !c.fit.GoFit {
			return "this server is the leader, but is not ready for the GO vote: " + c.reasons()
		}
		return "this server is the leader and is requesting the GO vote: " + c.describeVotes(d)
	}
	if !c.roll.has(d.Leader.Inst) {
		text := fmt.Sprintf("%s is the leader of epoch %d, but has not won the GO vote and is not responding; power it on, or wait %s for the other servers to elect a new leader",
			d.Leader.Name, d.Epoch, silenceDelay)
		if d.Votes < d.Quorum {
			text += ", which requires a quorum: " + c.describeVotes(d)
		}
		return text
	}
	return fmt.Sprintf("%s is the leader of epoch %d and is preparing for the GO vote; run bootstrap status on that server for details", d.Leader.Name, d.Epoch)
}

func (c Core) explainGo(d Decree) string {
	switch {
	case d.Mine && !d.GoConfirmed && len(c.confirm.challengers) > 0:
		return fmt.Sprintf("this server rebooted after it was elected to create the first control plane, and an operator has since run bootstrap supersede on %s, so the control plane "+
			"will not start; power off this server, repeat the supersede command (bootstrap status shows it once this server is unreachable), then reinstall this server", strings.Join(c.confirm.challengers, ", "))
	case d.Mine && !d.GoConfirmed:
		return fmt.Sprintf("this server rebooted after it was elected to create the first control plane; it will continue once %d of %d servers confirm the election (%d so far, "+
			"including this server); boot the other servers", Majority(d.Expect), d.Expect, 1+c.validVotes(c.confirm.votes))
	case d.Mine:
		return "this server is creating the first control plane"
	case !c.roll.has(d.Leader.Inst):
		return fmt.Sprintf("%s was elected to create the first control plane and is not responding; it may still be running, "+
			"so no other server will take over automatically: power it on; if it is permanently lost, power it off and run on an eligible server (%s): "+
			"bootstrap supersede --epoch %d --confirm-dead %s", d.Leader.Name, c.successors(), d.Epoch, d.Leader.HW)
	}
	return fmt.Sprintf("%s is creating the first control plane (see journalctl -u kubeadm-init on that server)", d.Leader.Name)
}

func countServers(n int) string {
	if n == 1 {
		return "1 server"
	}
	return fmt.Sprintf("%d servers", n)
}

// describeVotes reports how many votes are present and which servers are missing.
func (c Core) describeVotes(d Decree) string {
	text := fmt.Sprintf("%d of %d votes needed, %d present", d.Quorum, d.Expect, d.Votes)
	missing := max(d.Expect-d.Votes, 0)
	switch unnamed := missing - len(d.Missing); {
	case missing == 0:
		return text + " (" + strings.Join(d.Present, ", ") + ")"
	case len(d.Missing) == 0:
		text += fmt.Sprintf(", missing: %s that never responded", countServers(missing))
	case unnamed <= 0:
		text += ", missing: " + strings.Join(d.Missing, ", ")
	default:
		text += fmt.Sprintf(", missing: %s and %s that never responded", strings.Join(d.Missing, ", "), countServers(unnamed))
	}
	text += fmt.Sprintf(" (present: %s); power on the missing servers, or check that they can reach this server's gossip and enrolment ports", strings.Join(d.Present, ", "))
	if low := Majority(d.Expect); d.Quorum > low && d.Votes >= low {
		text += fmt.Sprintf("; if they are permanently unavailable, run bootstrap quorum --majority to lower the quorum to %d", low)
	}
	return text
}

func (c Core) reasons() string {
	if len(c.fit.Reasons) == 0 {
		return "preparation is in progress"
	}
	return strings.Join(c.fit.Reasons, "; ")
}
