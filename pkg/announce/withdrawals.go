package announce

import (
	"cmp"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

const keptWithdrawals = 5

// history logs and records when Elastic IPs are withdrawn and when they return.
type history struct {
	log       *slog.Logger
	preferred []netip.Prefix // announced with the default rank
	unplanned int
	last      []member.Withdrawal
}

// note takes the routes that are now announced. why is the problem that the last probe found.
func (h *history) note(c conditions, announced []netip.Prefix, why string) {
	now := c.now.UTC().Truncate(time.Millisecond)
	var preferred []netip.Prefix
	for _, p := range c.plan.Prefixes {
		routed, open := slices.Contains(announced, p), h.open(p.Addr())
		switch {
		case routed && !c.slow:
			preferred = append(preferred, p)
			if open != nil {
				open.Returned = now
				h.log.Info("Elastic IP announced again", "address", p.Addr(), "after", now.Sub(open.Time), "cause", open.Cause)
			}
		case !routed && open != nil && open.LastResort:
			open.LastResort, open.Cause = false, cmp.Or(why, open.Cause)
			h.report(*open)
		}
	}
	for _, p := range missing(h.preferred, preferred) {
		w := member.Withdrawal{Address: p.Addr(), Time: now, LastResort: slices.Contains(announced, p)}
		switch {
		case !slices.Contains(c.plan.Prefixes, p):
			w.Cause, w.Planned = "the address was removed from the cluster file", true
		case why != "": // the agent also withholds the address if it notices the failure first
			w.Cause = why
		case c.withheld[p]:
			w.Cause, w.Planned = "withheld by the agent", true
		default:
			w.Cause = "the address was removed from lo"
		}
		if !w.Planned {
			h.unplanned++
		}
		h.last = append(h.last[max(0, len(h.last)+1-keptWithdrawals):], w)
		h.report(w)
	}
	h.preferred = preferred
}

// open returns the withdrawal from which the address has not returned yet, or nil.
func (h *history) open(address netip.Addr) *member.Withdrawal {
	if i := slices.IndexFunc(h.last, func(w member.Withdrawal) bool { return w.Address == address && w.Returned.IsZero() }); i >= 0 {
		return &h.last[i]
	}
	return nil
}

func (h *history) report(w member.Withdrawal) {
	switch {
	case w.Planned:
		h.log.Info("Elastic IP withdrawn", "address", w.Address, "cause", w.Cause)
	case w.LastResort:
		h.log.Warn("Elastic IP announced only as a last resort", "address", w.Address, "cause", w.Cause)
	default:
		h.log.Warn("Elastic IP withdrawn", "address", w.Address, "cause", w.Cause)
	}
}

func (h *history) status() *member.Withdrawals {
	if len(h.last) == 0 {
		return nil
	}
	return &member.Withdrawals{Unplanned: h.unplanned, Last: slices.Clone(h.last)}
}

// logServices logs why each Service address in gone is withdrawn. why is the second result of due.
func (c conditions) logServices(log *slog.Logger, gone []netip.Prefix, why []string) {
	for i, s := range c.plan.Services {
		if why[i] != "" && slices.Contains(gone, s.Prefix) {
			log.Info("Service address withdrawn", "address", s.Prefix.Addr(), "service", s.Service, "cause", why[i])
		}
	}
}
