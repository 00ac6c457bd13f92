package claim

import (
	"net/netip"
	"time"
)

const (
	// defendPeer and defendForeign are the shortest intervals between announcements that correct
	// another server of the cluster and a foreign host. The second is DEFEND_INTERVAL of RFC 5227.
	defendPeer    = 100 * time.Millisecond
	defendForeign = 10 * time.Second
	// aftermath is how long the former holder's kernel may still use an address after a takeover.
	aftermath = 2 * Lifetime
	// unblockProbes must go unanswered before a blocked address is taken, because one may be lost.
	unblockProbes = 3
)

// Hear processes a beat that arrived at the given time. Only addresses in the plan have state, so
// forged beats cannot use up memory.
func (m *Machine) Hear(b Beat, arrived, now time.Time) {
	if b.Cluster != m.self.Cluster || b.Instance == m.self.Instance {
		return
	}
	m.noticeStall(now)
	for _, e := range b.Entries {
		a := m.byAddr[e.Addr]
		if a == nil {
			continue
		}
		known := b.Instance == a.holder.Instance
		r := rank{e.Level, a.rank.score}
		if !known {
			r.score = score(b.Instance, e.Addr)
		}
		switch {
		case known && arrived.Before(a.heard): // urgent and other beats are queued separately
		case e.Kind == Hold:
			m.hearHold(a, b.Server, r, arrived, now)
		case e.Kind == Bid:
			m.hearBid(a, r, arrived, now)
		case a.hold != nil:
			// The sender's kernel may have answered for an Elastic IP until now. Unless the sender is the
			// predecessor in a handover, it may also have announced the address behind a partition.
			if a.Elastic || b.Instance != a.hold.former.Instance || now.Sub(a.since) >= aftermath {
				a.hold.defend(defendPeer, now)
			}
		case known && e.Kind != Lost && a.released == "":
			a.released, a.heard, a.since, a.attempt, a.quiet = causeOf(e.Kind), arrived, arrived, nil, time.Time{}
		}
	}
}

func (m *Machine) hearHold(a *address, from Server, r rank, arrived, now time.Time) {
	if a.hold != nil && !m.contest(a, from.MAC, r, now) {
		return
	}
	if from.Instance != a.holder.Instance || a.released != "" {
		// While two servers claim the address, follow the one that will stay.
		if a.holder != (Server{}) && a.released == "" && a.rank.above(r) && arrived.Sub(a.heard) < outbid {
			return
		}
		a.since, a.attempt, a.quiet = arrived, nil, time.Time{}
	}
	a.holder, a.rank, a.heard, a.released = from, r, arrived, ""
	if t := a.attempt; t != nil && (!t.direct || !m.invited(a)) {
		a.attempt, m.out.Changed = nil, m.out.Changed || !t.blocked.IsZero()
	}
}

// contest resolves a conflict with another holder, and reports whether this server has given way.
func (m *Machine) contest(a *address, mac MAC, r rank, now time.Time) bool {
	own := m.ownRank(a, now)
	if !r.above(own) {
		if a.hold.conflict == mac {
			a.hold.conflict = MAC{}
		}
		if r.level > Offered || own.level == r.level { // a predecessor has not announced since the handover
			a.hold.defend(defendPeer, now)
		}
		m.beatSoon(now)
		return false
	}
	if a.Elastic && m.yielding {
		a.hold, a.removeAt, m.out.Changed = nil, now.Add(linger), true
	} else {
		m.release(a, Lost, now)
	}
	a.holder, a.heard, a.handingTo = Server{}, now, m.yielding
	return true
}

func (m *Machine) hearBid(a *address, r rank, arrived, now time.Time) {
	switch {
	case a.hold != nil:
		m.beatSoon(now)
	case r.above(m.ownRank(a, now)):
		a.attempt, a.quiet = nil, latest(a.quiet, arrived.Add(outbid))
	case a.attempt != nil:
		m.beatSoon(now)
	case a.Fit && m.carrier && !now.Before(a.quiet) && (a.holder == Server{} || m.bidAt(a).Sub(now) < Period):
		m.bid(a, now)
	}
}

// See processes an ARP or neighbour discovery packet in which another host uses addr as its own.
func (m *Machine) See(addr netip.Addr, mac MAC, mark Mark, now time.Time) {
	a := m.byAddr[addr]
	if a == nil || mac == m.self.MAC {
		return
	}
	m.noticeStall(now)
	r, marked := mark.rank(m.self.Cluster)
	switch h, t := a.hold, a.attempt; {
	case h != nil && marked:
		m.contest(a, mac, r, now)
	case h != nil && mac == h.former.MAC && now.Sub(a.since) < aftermath:
		h.defend(defendPeer, now)
	case h != nil:
		m.out.Changed = m.out.Changed || h.conflict != mac
		h.conflict, h.conflicted = mac, now
		h.defend(defendForeign, now)
	case t == nil || t.direct:
	case marked && m.takesOffer(r.level):
		t.direct, t.probes, t.cause, t.next, t.notBefore = true, 0, offerCause(r.level), now, time.Time{}
	case !marked && mac == a.holder.MAC:
		t.notBefore = a.heard.Add(expiry)
	default:
		if marked && mac == a.holder.MAC {
			a.heard = now
		}
		if t.blocked.IsZero() {
			t.blocked, m.out.Changed = now, true
		}
		t.blocker, t.probes, t.next = mac, unblockProbes, now.Add(blockedPeriod)
	}
	if a.hold == nil && (marked || mac == a.holder.MAC) {
		a.handingTo = false
	}
}

// Answer reports whether the process must answer a request for addr, and returns the mark for the
// answer. The kernel answers for Elastic IPs, so the process only answers other servers' probes.
func (m *Machine) Answer(addr netip.Addr, request Mark, now time.Time) (Mark, bool) {
	a := m.byAddr[addr]
	if a == nil || a.hold == nil {
		return Mark{}, false
	}
	m.noticeStall(now)
	_, marked := request.rank(m.self.Cluster)
	return markOf(m.self.Cluster, m.ownRank(a, now)), marked || !a.Elastic
}
