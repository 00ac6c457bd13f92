package election

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// startOver is the remedy for a server whose disk remembers something that
// cannot be reconciled.
const startOver = "to use this server in this cluster, reinstall it, with a different hostname if it already had a role in the cluster"

// Problems are the sentences that an operator must see, sorted: servers too
// many, twice or counting differently, and why this one takes no part.
func (c Core) Problems() []string {
	var out []string
	if cause := c.exclusionCause(); cause != "" && !c.cfg.Joining && !(c.state.IsSealed() && c.state.Superseded()) {
		out = append(out, cause)
	}
	if c.superseding != (Supersede{}) {
		out = append(out, c.explainSuperseding())
	}
	if text := c.firstControlPlaneGone(); text != "" {
		out = append(out, text)
	}
	if c.roll.clone != "" {
		out = append(out, c.roll.clone)
	}
	if !c.state.IsSealed() {
		out = append(out, c.explainSurplus()...)
		if c.state.Lowered {
			out = append(out, fmt.Sprintf("an operator lowered the quorum to %d of %d: one wiped or surplus server could create a second cluster", Majority(c.cfg.N), c.cfg.N))
		}
	} else if c.state.Config != c.hash && !c.foreign() && !c.cfg.Joining {
		out = append(out, "the spec.servers settings in the user-data (expect, quorum or electors) differ from those used to form the cluster; they are ignored because the cluster is sealed")
	}
	for _, x := range c.otherConfig {
		out = append(out, x.text)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// exclusionCause is a sentence for ownExclusion.
func (c Core) exclusionCause() string {
	switch c.ownExclusion() {
	case excludedForeign:
		return foreignText(c.state, c.cfg)
	case excludedConflict:
		return c.conflict
	case excludedClone:
		return c.roll.clone
	case excludedReconfigured:
		return fmt.Sprintf("this server first booted with spec.servers.expect: %d (config %.8s), but its user-data now has %d (config %.8s), so it "+
			"cannot vote; restore the original user-data", c.state.N, c.state.Config, c.cfg.N, c.hash)
	case excludedJoining:
		return "this server booted with joining user-data (spec.join): it will join the cluster with CA " + c.cfg.JoinCA + " and does not vote"
	case excludedSuperseded:
		return c.supersededText()
	case excludedEvidence:
		return fmt.Sprintf("no decree found on this disk, but %s: this server cannot vote; %s", c.evidence, startOver)
	}
	return ""
}

func foreignText(s State, cfg Config) string {
	return fmt.Sprintf("the state on this disk belongs to cluster %s, but the user-data is for cluster %s: no changes were made; %s", s.SpecID, cfg.SpecID, startOver)
}

// firstControlPlaneGone says that the only control plane of a sealed cluster is
// not in sight. Once the cluster is closed, etcd has more members and Kubernetes
// reports it.
func (c Core) firstControlPlaneGone() string {
	l, epoch, led := c.state.Leader()
	if c.superseding != (Supersede{}) || !led || !c.state.IsSealed() || c.state.Sealed.Closed || l.Inst == c.state.Inst || c.roll.has(l.Inst) {
		return ""
	}
	return fmt.Sprintf("%s, the first control plane, is unreachable, and etcd has no other known voting member: power it on; if its disk is lost, restore an etcd snapshot (see docs/restore.md); "+
		"without a snapshot the cluster is lost: power off that server, and run on an eligible server (%s): bootstrap supersede --epoch %d --confirm-dead %s --lose-cluster NODES", l.Name, c.successors(), epoch, l.HW)
}

// supersededText is for a server whose GO was replaced.
func (c Core) supersededText() string {
	l, epoch, led := c.state.Leader()
	text := "this server was elected to create the first control plane, but was superseded by an operator"
	if led {
		text += fmt.Sprintf(": %s is now the leader of epoch %d", l.Name, epoch)
	}
	return text + "; the control plane on this server belongs to an earlier epoch and will not be started; " + startOver
}

// explainSurplus names the servers that are one too many, and the hardware ids
// that several instances share.
func (c Core) explainSurplus() []string {
	var out []string
	for _, hw := range c.roll.duplicates {
		lives := c.instancesOf(hw)
		number, verdict, off := "two", "neither can vote", "one"
		if len(lives) > 2 {
			number, verdict, off = strconv.Itoa(len(lives)), "none can vote", "all but one"
		}
		out = append(out, fmt.Sprintf("%s running instances have the hardware ID %s (%s): %s; power off %s, "+
			"or set spec.identity.source to mac if the firmware gives every server the same UUID", number, hw, strings.Join(lives, ", "), verdict, off))
	}
	if n := c.surplus(); n > 0 {
		text := fmt.Sprintf("%d servers share this user-data, but spec.servers.expect is %d: %s", c.cfg.N+n, c.cfg.N, c.names(c.roll.hardware))
		if limit := c.cfg.N + Tolerated(c.cfg.N, c.quorum(c.state.known())); c.cfg.N+n > limit {
			text += fmt.Sprintf("; voting is suspended with more than %d servers: power off the surplus servers, or list the voters in spec.servers.electors", limit)
		}
		out = append(out, text)
	}
	return out
}

// instancesOf lists the instances of one hardware id that are in sight, with their
// addresses, as their names may be the same.
func (c Core) instancesOf(hw string) []string {
	var out []string
	if hw == c.state.Hardware.HW {
		out = append(out, c.self.Name+" at "+c.self.Address.String())
	}
	for _, p := range c.roll.peers {
		if p.HW != hw {
			continue
		}
		if p.Name != "" {
			out = append(out, p.Name+" at "+p.Address.String())
		} else {
			out = append(out, p.Address.String())
		}
	}
	slices.Sort(out)
	return out
}
