package claim

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

const (
	// A new holder sends a burst of announcements. The gap is longer than the second in which some
	// hosts ignore further changes of a cache entry.
	burst, burstGap = 5, 1100 * time.Millisecond
	// refresh is the interval of the later announcements, which keep the MAC address in the switches'
	// tables, and of the holder's probes for foreign hosts.
	refresh = 30 * time.Second
)

// PacketKind is the type of an ARP or neighbour discovery packet.
type PacketKind int

// Values of Packet.Kind. Some hosts accept only one form of gratuitous ARP, so the forms alternate.
const (
	Probe PacketKind = iota
	AnnounceRequest
	AnnounceReply
)

// Packet is a probe or an announcement to broadcast.
type Packet struct {
	Kind PacketKind
	Addr netip.Addr
	Mark Mark
}

// priority orders the packets that wait to be sent.
type priority int

const (
	forElasticIP priority = iota
	forTakeover
	forProbe
	forRefresh
)

// perSecond is how many ARP packets may have been sent in the last second, including one of the given
// priority. Switches with ARP inspection shut a port down at 15. Lower priorities leave room for
// higher ones.
var perSecond = [...]int{forElasticIP: 9, forTakeover: 8, forProbe: 8, forRefresh: 5}

// ipv6Factor raises the limits for neighbour discovery, for which switches have no such default.
const ipv6Factor = 10

func (h *hold) restartAnnouncements(now time.Time) {
	h.announceAt, h.announcements, h.pressing = now, 0, true
}

// defend schedules an announcement, at least gap after the previous one.
func (h *hold) defend(gap time.Duration, now time.Time) {
	h.announceAt, h.pressing = earliest(h.announceAt, latest(now, h.announced.Add(gap))), true
}

// silent reports whether a is being taken from a silent holder, and nobody has answered for it.
func (a *address) silent() bool {
	t := a.attempt
	return t != nil && t.cause == member.MoveSilent && !t.direct && t.blocked.IsZero() && t.notBefore.IsZero()
}

// shareProbes lets one unanswered probe stand for all Service addresses of a silent holder, which
// leaves the packet budget to the announcements.
func (m *Machine) shareProbes(now time.Time) {
	for _, a := range m.list {
		if !a.silent() || !a.attempt.probed || a.attempt.probes > 0 || a.attempt.next.After(now) {
			continue
		}
		for _, b := range m.list {
			if b.silent() && !b.Elastic && !b.attempt.probed && b.holder.Instance == a.holder.Instance {
				b.attempt.probes = 0
			}
		}
	}
}

// waiting is a packet that is due.
type waiting struct {
	a        *address
	probe    bool
	priority priority
	due      time.Time
}

// queue returns the packets that are due, the most important first.
func (m *Machine) queue(now time.Time) (queue []waiting) {
	add := func(a *address, probe bool, p priority, due time.Time) {
		if a.Elastic {
			p = forElasticIP
		}
		if m.due(due, now) {
			queue = append(queue, waiting{a, probe, p, due})
		}
	}
	for _, a := range m.list {
		switch h, t := a.hold, a.attempt; {
		case h != nil && h.pressing:
			add(a, false, forTakeover, h.announceAt)
		case h != nil:
			add(a, false, forRefresh, h.announceAt)
			add(a, true, forRefresh, h.probeAt)
		case t == nil || t.probes == 0:
		case t.blocked.IsZero():
			add(a, true, forProbe, t.next)
		default:
			add(a, true, forRefresh, t.next)
		}
	}
	slices.SortStableFunc(queue, func(a, b waiting) int { return cmp.Or(cmp.Compare(a.priority, b.priority), a.due.Compare(b.due)) })
	return queue
}

// pace sends the probes and announcements that are due, as far as the packet budget allows.
func (m *Machine) pace(now time.Time) {
	m.sent = slices.DeleteFunc(m.sent, func(t time.Time) bool { return now.Sub(t) >= time.Second })
	probing := map[ID]bool{} // silent holders with an unanswered probe
	reserved := 0            // for the probes and the announcement of Elastic IPs that are being taken
	for _, a := range m.list {
		if a.silent() && a.attempt.probed {
			probing[a.holder.Instance] = true
		}
		if t := a.attempt; a.Elastic && t != nil && t.blocked.IsZero() {
			reserved += t.probes + 1
		}
	}
	for _, w := range m.queue(now) {
		a, limit := w.a, perSecond[w.priority]
		if !a.Elastic {
			limit = max(1, min(limit, perSecond[forElasticIP]-reserved))
		}
		if a.Addr.Is6() {
			limit *= ipv6Factor
		}
		if a.silent() && !a.Elastic && probing[a.holder.Instance] {
			continue
		}
		if len(m.sent) >= limit {
			m.due(m.sent[len(m.sent)-limit].Add(time.Second), now)
			continue
		}
		p := Packet{Probe, a.Addr, markOf(m.self.Cluster, m.ownRank(a, now))}
		switch h, t := a.hold, a.attempt; {
		case h == nil:
			t.probes, t.probed, t.next = t.probes-1, true, now.Add(probeWait)
			probing[a.holder.Instance] = probing[a.holder.Instance] || a.silent()
			m.due(t.next, now)
		case w.probe:
			h.probeAt = now.Add(refresh)
		default:
			p.Kind = AnnounceRequest + PacketKind(h.announcements%2)
			h.announcements++
			h.announced, h.announceAt, h.pressing = now, now.Add(refresh), false
			if h.announcements < burst {
				h.announceAt = now.Add(burstGap)
			}
			m.due(h.announceAt, now)
		}
		m.sent, m.out.Packets = append(m.sent, now), append(m.out.Packets, p)
	}
}

// Unsent reports a packet that the kernel could not send. An unsent probe proves nothing: a bond has a
// carrier while LACP is still negotiating, and passes no traffic until then. The pause is longer than
// outbid, so that other servers get their turn.
func (m *Machine) Unsent(p Packet, now time.Time) {
	if a := m.byAddr[p.Addr]; a != nil && a.attempt != nil {
		a.attempt, a.quiet = nil, now.Add(silence)
	}
}

// beatNow reports a change of this server's state in the next Tick.
func (m *Machine) beatNow(now time.Time) { m.beatAt, m.urgent = now, true }

// beatSoon answers another server.
func (m *Machine) beatSoon(now time.Time) {
	m.beatAt, m.urgent = earliest(m.beatAt, latest(now, m.lastBeat.Add(replyGap))), true
}

func (m *Machine) beat(now time.Time) {
	m.farewells = slices.DeleteFunc(m.farewells, func(f farewell) bool { return now.After(f.until) })
	if len(m.farewells) == 0 && !slices.ContainsFunc(m.list, func(a *address) bool { return a.hold != nil || a.attempt != nil }) {
		return
	}
	if !m.due(m.beatAt, now) {
		return
	}
	b := Beat{Server: m.self, Urgent: m.urgent || m.echoing || m.yielding}
	for _, a := range m.list {
		switch level := m.ownRank(a, now).level; {
		case a.hold != nil:
			b.Entries = append(b.Entries, Entry{Hold, level, a.Addr})
			if a.Elastic {
				m.out.Renew = append(m.out.Renew, a.Addr)
			}
		case a.attempt != nil:
			b.Entries = append(b.Entries, Entry{Bid, level, a.Addr})
		}
	}
	for _, f := range m.farewells {
		b.Entries = append(b.Entries, f.entry)
	}
	m.out.Beat, m.lastBeat, m.beatAt = b, now, now.Add(Period)
	if m.urgent {
		m.beatAt = now.Add(echo)
	}
	m.urgent, m.echoing = false, m.urgent
	m.due(m.beatAt, now)
}
