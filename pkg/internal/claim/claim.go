// Package claim decides which server holds an address with `via: link`. It is a pure state machine:
// the caller passes in the time and the packets that arrive, and carries out what Tick returns.
//
// A holder broadcasts a beat every 500 ms. When the beats stop, or the holder releases or offers the
// address, the fit servers bid for it. The best bidder probes the address and then takes it. Of two
// holders that hear each other, the one with the higher rank stays. There is no list of members, so
// the result is one holder per connected segment. docs/layer2.md describes the behaviour.
package claim

import (
	"net/netip"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

const (
	// Period is the interval between beats.
	Period = 500 * time.Millisecond
	// Lifetime is how long the kernel keeps an Elastic IP after its last renewal.
	Lifetime = 2 * time.Second

	// silence is how long a holder may send no beats before other servers bid.
	silence = 3 * Period
	// expiry is when a successor takes an address for which the silent holder's kernel still answers.
	// It is just before that kernel removes the address, so that clients see no gap. It is no earlier,
	// because the kernel can be almost a Period late, and both servers answer until then.
	expiry = Lifetime - 40*time.Millisecond
	// spread staggers the bids by score, so that few servers in a large cluster send one.
	spread = 20 * time.Millisecond
	// bidWait is how long a bidder waits for a better bid or for the holder's objection.
	bidWait = 30 * time.Millisecond
	// yieldWait is how much later a yielding server bids.
	yieldWait = 100 * time.Millisecond
	// outbid is how long a server stays quiet after a better bid, which is repeated with every beat.
	outbid = 2*Period + 100*time.Millisecond
	// probeWait is how long a probe waits for an answer.
	probeWait = 60 * time.Millisecond
	// blockedPeriod is the interval between probes of an address for which another host answers.
	blockedPeriod = time.Second
	// linger is how long an Elastic IP stays on the former holder after a handover, for the packets
	// and responses that are already on their way.
	linger = 200 * time.Millisecond
	// echo is when an urgent beat is repeated, in case it was lost.
	echo = 100 * time.Millisecond
	// replyGap limits the rate of beats that other servers can trigger.
	replyGap = 10 * time.Millisecond
	// settling is how long a hold is Provisional. It covers servers that boot at different speeds.
	settling = 10 * time.Minute
	// late is the delay of a Tick from which this server assumes that it was stalled.
	late = 250 * time.Millisecond
)

// Want is an address that this server may hold.
type Want struct {
	Addr    netip.Addr
	Elastic bool // the address is added to the interface; otherwise it belongs to a Service
	Fit     bool // the health checks pass
	Pending bool // the health checks have no result yet: keep an adopted address, but do not take one
	Slow    bool // the health checks time out: keep the address until a fit server takes it, but do not take it
	Alone   bool // no other server can hold the address, so there are no beats to wait for
}

// address is the state of one Want.
type address struct {
	Want
	score uint64

	holder   Server    // the current or last holder; zero if unknown
	rank     rank      // the rank of another holder
	heard    time.Time // the holder's last sign of life, or when this server started to listen
	since    time.Time // when holder changed
	released member.MoveCause
	quiet    time.Time // no bids until then

	attempt *attempt // set while this server is bidding or probing
	hold    *hold    // set while this server is the holder
	moves   int

	removeAt  time.Time // when a lingering Elastic IP is removed
	handingTo bool      // the successor has not announced the address yet
}

// attempt is an attempt to take an address.
type attempt struct {
	cause     member.MoveCause
	direct    bool      // the holder has agreed, so no probe is needed
	probes    int       // unanswered probes that are still needed
	probed    bool      // a probe has been sent
	next      time.Time // the next probe, or the takeover
	notBefore time.Time // set if the silent holder's kernel has answered
	blocker   MAC
	blocked   time.Time
}

// hold is the state of an address on its holder.
type hold struct {
	cause    member.MoveCause
	former   Server
	doubtful time.Time // until then

	announceAt, announced time.Time
	announcements         int
	pressing              bool // neighbours have the wrong MAC address until the next announcement
	probeAt               time.Time

	conflict   MAC
	conflicted time.Time
}

// farewell is a release that is repeated in the next beats.
type farewell struct {
	entry Entry
	until time.Time
}

// Machine is one server's state for the addresses of one family on one interface.
type Machine struct {
	self     Server
	carrier  bool
	yielding bool
	list     []*address
	byAddr   map[netip.Addr]*address

	farewells        []farewell
	beatAt, lastBeat time.Time
	urgent           bool // the next beat reports a change
	echoing          bool // the next beat repeats a change
	sent             []time.Time
	wake             time.Time
	out              Output
}

// Output is what the caller must do, in the order of the fields.
type Output struct {
	Taken   []netip.Addr // addresses that this server has just taken
	Renew   []netip.Addr // Elastic IPs to add to the interface, or to renew for Lifetime
	Beat    Beat         // to broadcast if it has entries
	Packets []Packet
	Remove  []netip.Addr // Elastic IPs to remove from the interface
	Changed bool         // this server has taken or released an address, or is blocked
	Wake    time.Time    // the latest time for the next Tick; zero if there is none
}

// New returns a Machine without addresses or carrier. Call Tick after any other method that changes it.
func New(self Server) *Machine { return &Machine{self: self} }

// SetLink reports the interface's MAC address and carrier.
func (m *Machine) SetLink(mac MAC, carrier bool, now time.Time) {
	moved, returned := mac != m.self.MAC, carrier && !m.carrier
	m.self.MAC, m.carrier = mac, carrier
	for _, a := range m.list {
		switch {
		case a.hold != nil && moved:
			a.holder = m.self
			a.hold.restartAnnouncements(now)
			m.beatNow(now)
		case a.hold == nil && returned:
			a.holder, a.released, a.heard, a.attempt = Server{}, "", now, nil
		}
	}
}

// SetWants replaces the addresses. Those that remain keep their state.
func (m *Machine) SetWants(wants []Want, now time.Time) {
	old, oldList := m.byAddr, m.list
	m.list, m.byAddr = make([]*address, 0, len(wants)), make(map[netip.Addr]*address, len(wants))
	for _, w := range wants {
		a := old[w.Addr]
		if a == nil || a.Elastic != w.Elastic {
			a = &address{score: score(m.self.Instance, w.Addr), heard: now}
		}
		if a.hold != nil && a.Slow != w.Slow {
			m.beatNow(now)
		}
		a.Want = w
		m.list, m.byAddr[w.Addr] = append(m.list, a), a
	}
	for _, a := range oldList {
		switch {
		case m.byAddr[a.Addr] == a:
		case a.hold != nil:
			m.release(a, Left, now)
		case !a.removeAt.IsZero():
			m.out.Remove = append(m.out.Remove, a.Addr)
		}
	}
}

// Adopt continues to hold an Elastic IP that a previous process left on the interface.
func (m *Machine) Adopt(addr netip.Addr, now time.Time) {
	if a := m.byAddr[addr]; a != nil && a.hold == nil {
		m.take(a, member.MoveAdopted, now)
		a.hold.doubtful = now.Add(silence)
	}
}

// SetYield starts or ends a planned handover of all addresses.
func (m *Machine) SetYield(yield bool, now time.Time) {
	if yield == m.yielding {
		return
	}
	m.yielding = yield
	m.beatNow(now)
	for _, a := range m.list {
		a.attempt = nil
	}
}

// Serving reports whether clients may still depend on this server for any address.
func (m *Machine) Serving() bool {
	return slices.ContainsFunc(m.list, func(a *address) bool { return a.hold != nil || a.handingTo || !a.removeAt.IsZero() })
}

// Tick advances the Machine to now. Pass in all packets that have arrived first.
func (m *Machine) Tick(now time.Time) Output {
	m.noticeStall(now)
	m.shareProbes(now)
	for _, a := range m.list {
		m.step(a, now)
	}
	m.pace(now)
	m.beat(now)
	out := m.out
	m.out, m.wake = Output{}, out.Wake
	return out
}

// due reports whether t has come, and otherwise schedules a Tick for it.
func (m *Machine) due(t, now time.Time) bool {
	if t.After(now) && (m.out.Wake.IsZero() || t.Before(m.out.Wake)) {
		m.out.Wake = t
	}
	return !t.After(now)
}

// noticeStall handles a process that did not run for a while. Other servers may have replaced it, and
// the silence that it observed may be its own.
func (m *Machine) noticeStall(now time.Time) {
	if m.wake.IsZero() || now.Sub(m.wake) < late {
		return
	}
	m.wake = time.Time{}
	for _, a := range m.list {
		switch {
		case a.hold != nil && now.Sub(m.lastBeat) >= silence:
			a.hold.doubtful = now.Add(silence)
			a.hold.restartAnnouncements(now)
			m.beatNow(now)
		case a.hold == nil && (a.attempt == nil || a.attempt.blocked.IsZero()):
			a.attempt, a.quiet = nil, latest(a.quiet, now.Add(echo))
		}
	}
}

func (m *Machine) step(a *address, now time.Time) {
	if !a.removeAt.IsZero() && m.due(a.removeAt, now) {
		a.removeAt = time.Time{}
		m.out.Remove = append(m.out.Remove, a.Addr)
		m.sayFarewell(a.Addr, Lost, now)
	}
	switch {
	case a.hold != nil:
		if !m.carrier || !a.Fit && !a.Pending && !a.Slow {
			m.release(a, Unhealthy, now)
		}
		return
	case !m.carrier || !a.Fit:
		a.attempt = nil
		return
	case a.attempt == nil && m.due(m.bidAt(a), now):
		m.bid(a, now)
	}
	if t := a.attempt; t != nil && t.probes == 0 && m.due(latest(t.next, t.notBefore), now) {
		m.take(a, t.cause, now)
	}
}

func (m *Machine) bid(a *address, now time.Time) {
	t := &attempt{next: now.Add(bidWait), direct: m.invited(a) && now.Sub(a.heard) < silence && a.holder.Instance != m.self.Instance}
	switch {
	case a.released != "":
		t.cause = a.released
	case a.holder == Server{}:
		t.cause = member.MoveFirst
	case !t.direct:
		t.cause = member.MoveSilent
	default:
		t.cause = offerCause(a.rank.level)
	}
	switch {
	case t.direct:
	case a.Elastic:
		t.probes = 2
	default:
		t.probes = 1
	}
	a.attempt = t
	m.beatNow(now)
}

func (m *Machine) take(a *address, cause member.MoveCause, now time.Time) {
	if a.holder.Instance != m.self.Instance {
		a.moves++
	}
	a.hold = &hold{cause: cause, former: a.holder, probeAt: now.Add(refresh)}
	a.hold.restartAnnouncements(now)
	a.holder, a.since, a.released, a.attempt, a.removeAt, a.handingTo = m.self, now, "", nil, time.Time{}, false
	m.farewells = slices.DeleteFunc(m.farewells, func(f farewell) bool { return f.entry.Addr == a.Addr })
	m.out.Remove = slices.DeleteFunc(m.out.Remove, func(r netip.Addr) bool { return r == a.Addr })
	m.out.Taken, m.out.Changed = append(m.out.Taken, a.Addr), true
	m.beatNow(now)
}

func (m *Machine) release(a *address, why Kind, now time.Time) {
	a.hold, a.heard, a.since, a.released, m.out.Changed = nil, now, now, causeOf(why), true
	if a.Elastic {
		m.out.Remove = append(m.out.Remove, a.Addr)
	}
	m.sayFarewell(a.Addr, why, now)
}

func causeOf(release Kind) member.MoveCause {
	switch release {
	case Unhealthy:
		return member.MoveUnhealthy
	case Left:
		return member.MoveHandover
	}
	return ""
}

func (m *Machine) sayFarewell(addr netip.Addr, why Kind, now time.Time) {
	m.farewells = append(m.farewells, farewell{Entry{Kind: why, Addr: addr}, now.Add(Period)})
	m.beatNow(now)
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func earliest(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
