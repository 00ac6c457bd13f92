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

// causes are the possible reasons for a withdrawal.
type causes struct {
	probe   string                          // the problem that the last probe found
	agent   string                          // why the agent withholds addresses; empty if that is planned
	session func(address netip.Addr) string // why no router can receive the route; empty if one can
}

// note takes the routes that are now handed to the sessions.
func (h *history) note(c conditions, announced []netip.Prefix, why causes) {
	now := c.now.UTC().Truncate(time.Millisecond)
	routed := func(p netip.Prefix) bool { return slices.Contains(announced, p) && why.session(p.Addr()) == "" }
	var preferred []netip.Prefix
	for _, p := range c.plan.Prefixes {
		switch open := h.open(p.Addr()); {
		case routed(p) && !c.slow:
			preferred = append(preferred, p)
			if open != nil {
				open.Returned = now
				h.log.Info("Elastic IP announced again", "address", p.Addr(), "after", now.Sub(open.Time), "cause", open.Cause)
			}
		case !routed(p) && open != nil && open.LastResort:
			open.LastResort = false
			open.Cause, _ = why.of(c, p)
			h.report(*open)
		}
	}
	for _, p := range missing(h.preferred, preferred) {
		w := member.Withdrawal{Address: p.Addr(), Time: now, LastResort: routed(p)}
		w.Cause, w.Planned = why.of(c, p)
		h.add(w)
	}
	for i, w := range h.last { // a removed address never returns, so status would report it indefinitely
		if p := netip.PrefixFrom(w.Address, w.Address.BitLen()); w.Returned.IsZero() && !slices.Contains(c.plan.Prefixes, p) {
			h.last[i].Cause, h.last[i].Planned = why.of(c, p)
		}
	}
	h.preferred = preferred
}

// of returns why p has no normal route.
func (why causes) of(c conditions, p netip.Prefix) (cause string, planned bool) {
	switch {
	case !slices.Contains(c.plan.Prefixes, p):
		return "the address was removed from the cluster file", true
	case c.withheld[p]:
		return cmp.Or(why.agent, "withheld by the agent"), why.agent == ""
	case !c.healthy:
		return why.probe, false
	case !c.onLo[p]:
		return "the address was removed from lo", false
	}
	return cmp.Or(why.session(p.Addr()), why.probe), false
}

// stop records that the speaker has closed its sessions.
func (h *history) stop(now time.Time) {
	for _, p := range h.preferred {
		const cause = "the speaker is stopping, or its BGP sessions were reconfigured"
		h.add(member.Withdrawal{Address: p.Addr(), Time: now.UTC().Truncate(time.Millisecond), Cause: cause, Planned: true})
	}
	h.preferred = nil
}

func (h *history) add(w member.Withdrawal) {
	if !w.Planned {
		h.unplanned++
	}
	h.last = append(h.last[max(0, len(h.last)+1-keptWithdrawals):], w)
	h.report(w)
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
