package election

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
)

// Life is one life of etcd. kubeadm init made the zero Life, and each restore makes the next.
type Life struct {
	Number uint64 `json:"number"`
	// Inst, Name and Address are of the server that restores.
	Inst     string     `json:"inst,omitempty"`
	Name     string     `json:"name,omitempty"`
	Address  netip.Addr `json:"address,omitzero"`
	Snapshot string     `json:"snapshot,omitempty"` // sha256; without one, from that server's own data
	// Token gives etcd new ids. It is the Run of the ballot that proposed this life first.
	Token string `json:"token,omitempty"`
	// Replaces is the instance of the dead control plane whose place a new server takes.
	Replaces string `json:"replaces,omitempty"`
}

// revisionsPerLife last ten years at 3,000 writes a second.
const revisionsPerLife = 1_000_000_000_000

// Revision is where etcd begins in this life: above all that anybody saw in earlier ones.
func (l Life) Revision() int64 { return int64(l.Number) * revisionsPerLife }

// LifeOf is the number of the life that a revision of etcd belongs to.
func LifeOf(revision int64) uint64 { return uint64(revision / revisionsPerLife) }

// Generation is where the directory begins in this life.
func (l Life) Generation() uint64 { return l.Number * 1_000_000 }

// RestoreSlot is one decision: RESTORE, for a later life, or KEEP, for the same again.
type RestoreSlot struct {
	Life uint64 `json:"life"`
	Kept uint64 `json:"kept"` // how often in this life
}

// Less orders slots.
func (s RestoreSlot) Less(o RestoreSlot) bool {
	return cmp.Or(cmp.Compare(s.Life, o.Life), cmp.Compare(s.Kept, o.Kept)) < 0
}

// RestoreState is what a server remembers of the vote on restores. It is on disk before
// anybody hears of it.
type RestoreState struct {
	Life     Life   `json:"life"`
	Kept     uint64 `json:"kept,omitempty"`
	Promised Ballot `json:"promised,omitzero"`
	Accepted Ballot `json:"accepted,omitzero"`
	Value    Life   `json:"value,omitzero"`
	Stopped  bool   `json:"stopped,omitempty"` // its etcd stays down until this slot is decided
	Forced   bool   `json:"forced,omitempty"`  // by an order without a vote, which may end without one
}

// Slot is the one that is open.
func (s RestoreState) Slot() RestoreSlot { return RestoreSlot{s.Life.Number, s.Kept} }

// MsgStop comes between MsgPrepare and MsgAccept of a restore: control planes stop their etcd.
const MsgStop MessageKind = "stop"

// RestoreMessage is one round of an order.
type RestoreMessage struct {
	Kind     MessageKind `json:"kind"` // MsgPrepare, MsgStop, MsgAccept, MsgDecided
	Slot     RestoreSlot `json:"slot"`
	Ballot   Ballot      `json:"ballot"`
	Value    Life        `json:"value"`
	Founders int         `json:"founders"` // N
	// Forced says that an operator's word stands for the majority that is gone.
	Forced bool `json:"forced,omitempty"`
}

// Keeps says that the value is KEEP.
func (m RestoreMessage) Keeps() bool { return m.Value.Number == m.Slot.Life }

// Quorum is how many votes each round needs.
func (m RestoreMessage) Quorum() int {
	if m.Forced {
		return 0
	}
	return Majority(m.Founders)
}

// Step is a server's answer to a message; leader says that it sees an etcd that has one.
func (s RestoreState) Step(m RestoreMessage, leader bool) (next RestoreState, agrees bool) {
	if m.Kind == MsgDecided {
		if next.Life = m.Value; m.Keeps() {
			next.Kept = m.Slot.Kept + 1
		}
		if s.Slot().Less(next.Slot()) && (s.Life.Number < next.Life.Number || s.Life == next.Life) {
			return next, true
		}
		return s, false
	}
	if m.Slot != s.Slot() || m.Ballot.Less(s.Promised) || leader && !m.Keeps() {
		return s, false
	}
	if s.Promised = m.Ballot; m.Kind == MsgStop {
		s.Stopped, s.Forced = true, m.Forced && (s.Forced || !s.Stopped)
	}
	if m.Kind == MsgAccept {
		s.Accepted, s.Value = m.Ballot, m.Value
	}
	return s, true
}

// MayDecide says whether the proposer, in this state, may write its decision down. Until it
// has, nothing is decided, so its promise to a later ballot ends the order for good.
func (s RestoreState) MayDecide(m RestoreMessage) bool {
	return s.Slot() == m.Slot && s.Promised == m.Ballot
}

// RestoreReply is from a server that agreed to a round.
type RestoreReply struct {
	Inst     string
	HW       string // empty for a server without a vote
	Accepted Ballot
	Value    Life
}

// Next is the round after this one, from the replies of those who agreed. A restore needs the
// instances in needed, with or without a vote: all control planes that have power.
func (m RestoreMessage) Next(replies []RestoreReply, needed []string) (RestoreMessage, error) {
	votes, agreed, highest := map[string]bool{}, map[string]bool{}, RestoreReply{}
	for _, r := range replies {
		if agreed[r.Inst] = true; r.HW != "" {
			votes[r.HW] = true
		}
		if highest.Accepted.Less(r.Accepted) {
			highest = r
		}
	}
	if len(votes) < m.Quorum() {
		return m, fmt.Errorf("%d of %d founding servers agreed (%d required)", len(votes), m.Founders, m.Quorum())
	}
	if !m.Keeps() && slices.ContainsFunc(needed, func(inst string) bool { return !agreed[inst] }) {
		return m, errors.New("not all required control planes approved the restore")
	}
	switch m.Kind {
	case MsgPrepare:
		ended := highest.Value.Token == highest.Accepted.Run && agreed[highest.Accepted.Inst]
		return m.propose(highest.Value, highest.Accepted != Ballot{} && !ended)
	case MsgStop:
		m.Kind = MsgAccept
	default:
		m.Kind = MsgDecided
	}
	return m, nil
}

// propose goes on with an earlier value if that may have been decided. Only an operator's
// order completes a restore: weeks may have passed.
func (m RestoreMessage) propose(earlier Life, binds bool) (RestoreMessage, error) {
	if binds && m.Keeps() && earlier.Number != m.Slot.Life {
		return m, fmt.Errorf("the restore requested by %s may already have been approved: power on that server, or run bootstrap restore", earlier.Name)
	}
	if binds {
		m.Value = earlier
	}
	if m.Kind = MsgStop; m.Keeps() {
		m.Kind = MsgAccept
	}
	return m, nil
}
