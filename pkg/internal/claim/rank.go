package claim

import (
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// ownRank is the rank of this server's hold or bid.
func (m *Machine) ownRank(a *address, now time.Time) rank {
	switch h := a.hold; {
	case a.Slow:
		return rank{Slow, a.score}
	case m.yielding:
		return rank{Offered, a.score}
	case h != nil && now.Before(h.doubtful):
		return rank{Doubtful, a.score}
	case h != nil && (h.cause == member.MoveFirst || h.cause == member.MoveBalance) && now.Sub(a.since) < settling:
		return rank{Provisional, a.score}
	}
	return rank{Firm, a.score}
}

// invited reports whether the holder has released the address or lets this server take it.
func (m *Machine) invited(a *address) bool {
	switch {
	case a.released != "":
		return true
	case a.holder == Server{}:
		return false
	case m.takesOffer(a.rank.level):
		return true
	}
	return !m.yielding && a.rank.level == Provisional && !a.Elastic && a.score > a.rank.score
}

// takesOffer reports whether this server, if it is fit, takes an address from a holder at this level.
func (m *Machine) takesOffer(l Level) bool { return l == Slow || l == Offered && !m.yielding }

// offerCause is the reason for taking an address from a holder at this level.
func offerCause(l Level) member.MoveCause {
	switch l {
	case Slow:
		return member.MoveUnhealthy
	case Offered:
		return member.MoveHandover
	}
	return member.MoveBalance
}

// bidAt returns when this server bids, unless it hears from the holder before then.
func (m *Machine) bidAt(a *address) time.Time {
	t := a.heard
	if !m.invited(a) && (!a.Alone || a.holder != Server{}) {
		t = t.Add(silence)
	}
	if m.yielding {
		t = t.Add(yieldWait)
	}
	return latest(t, a.quiet).Add(spread * time.Duration(^a.score>>56) / 256)
}
