package probe

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

const (
	copies = 4  // of each packet in an attempt; enough to tell a dead path from a lossy one
	window = 10 // attempts over which partial loss is measured
)

// Attempt is one burst of packets from Track.Packets, and what became of them.
type Attempt struct {
	Start, End time.Time
	Packets    []Packet
	Replies    []Reply
	// Asked is set if the target's agent said which echoes it had answered. These are in Arrived.
	Asked   bool
	Arrived []uint64
}

// Track follows one path from a lost packet until it works again.
type Track struct {
	Target
	since    time.Time // of the first loss
	recent   []tally
	clean    int // consecutive attempts without loss
	pattern  member.Affected
	run      int // consecutive attempts that lost all packets of the pattern
	runSince time.Time
	search   search
	largest  int
	slowDNS  bool
	result   member.Probe
}

// NewTrack starts to follow a path whose first packet was lost at since.
func NewTrack(t Target, since time.Time) *Track {
	return &Track{Target: t, since: since, result: t.Undecided("a packet was lost, and the path is being probed again")}
}

// Result returns the verdict so far. It is Skipped until the path has recovered or a failure is confirmed.
func (t *Track) Result() member.Probe { return t.result }

// Recovered reports whether the path works.
func (t *Track) Recovered() bool { return t.clean >= 2 }

// Losing reports whether the latest attempt lost packets.
func (t *Track) Losing() bool { return len(t.recent) > 0 && t.clean == 0 }

// Packets returns the packets of the next attempt. The caller sets their IDs.
func (t *Track) Packets() (packets []Packet) {
	switch t.Path {
	case member.PathPod:
		if t.search.started() {
			for _, size := range t.search.sizes() {
				packets = append(packets, t.echo(size))
			}
		}
		for _, p := range []Packet{t.syn(), t.echo(t.Size), t.echo(0)} {
			packets = append(packets, slices.Repeat([]Packet{p}, copies)...)
		}
		return packets
	case member.PathDNS:
		return slices.Repeat([]Packet{t.query(), t.syn()}, 2*copies)
	}
	return slices.Repeat([]Packet{t.syn()}, 2*copies)
}

// Wait is how long to wait for a Service's replies. If its kernel answers but the DNS server does not,
// the server may only be busy, and gets as long as a pod's resolver would give it.
func (t *Track) Wait(pressure float64) time.Duration {
	if t.slowDNS {
		return Patient(5*time.Second, pressure)
	}
	return time.Second
}

// Responsive reports whether the agent behind the target answered every small echo. Those are sent
// last, so the agent has then also answered every other echo that arrived.
func Responsive(packets []Packet, replies []Reply) bool {
	for i, p := range packets {
		if p.Kind == Echo && p.Size == 0 && replies[i].Outcome != Answered {
			return false
		}
	}
	return true
}

// Observe updates the verdict. If path MTU discovery works, it lowers Size instead.
func (t *Track) Observe(a Attempt) {
	if t.search.started() {
		n := len(t.search.sizes())
		t.search = t.search.next(a.Replies[:n], t.Size)
		a.Packets, a.Replies = a.Packets[n:], a.Replies[n:]
	}
	now := t.tally(a)
	t.recent = append(t.recent[max(0, len(t.recent)+1-window):], now)
	if now.lost == 0 {
		t.run, t.search = 0, search{}
		if t.clean++; t.Recovered() {
			t.result = t.Works(a.Replies)
		}
		return
	}
	t.clean = 0
	t.slowDNS = t.slowDNS || t.Path == member.PathDNS && now.queries.silent > 0 && now.syns.lost == 0
	pattern := now.pattern()
	if pattern != t.pattern || t.run == 0 {
		t.pattern, t.run, t.runSince = pattern, 0, a.Start
		if len(t.recent) == 1 {
			t.runSince = t.since
		}
	}
	t.run++
	switch {
	case pattern != member.OnlyLarge:
		t.search, t.largest = search{}, 0
	case !t.search.started():
		t.search = search{passes: smallPacket, fails: t.Size}
	case t.search.done() && t.search.tooBig:
		t.Size = t.search.passes
		*t = *NewTrack(t.Target, a.End)
		return
	case t.search.done():
		t.largest = t.search.passes
	}
	t.judge(a.End, now)
}

func (t *Track) judge(at time.Time, now tally) {
	// A Service has several backends, and it is normal to lose one for a moment.
	total, partial, attempts := 8*time.Second, 12*time.Second, 3
	if t.Path == member.PathPod {
		total, partial, attempts = 5*time.Second, 5*time.Second, 5
	}
	var sent, lost, lossy int
	for _, one := range t.recent {
		sent, lost, lossy = sent+one.sent, lost+one.lost, lossy+min(1, one.lost)
	}
	result := t.Target.result()
	result.Since, result.Only = t.since, t.pattern
	result.Failure, result.Detail = now.failure(t.pattern)
	searching := t.pattern == member.OnlyLarge && t.largest == 0 && t.run < window
	easing := t.result.Failure != "" && len(t.recent) == window
	switch {
	case t.pattern != member.OnlySome && t.run >= 3 && at.Sub(t.runSince) >= total && !searching:
		t.recent = t.recent[len(t.recent)-1:] // so that the recovery does not look like partial loss
		result.Largest = t.largest
		t.result = result
	case t.pattern != member.OnlySome && lossy == len(t.recent):
		// Probably a complete failure that has not lasted long enough yet.
	case lossy >= attempts && at.Sub(t.since) >= partial && lost*4 >= sent, easing && lost*8 >= sent:
		result.Only, result.Detail = member.OnlySome, join(fmt.Sprintf("%d of %d probes failed", lost, sent), result.Detail)
		t.result = result
	case easing:
		t.result = t.Works(nil)
	}
}

// count is what became of the packets of one type.
type count struct {
	sent, lost, silent int
	failures           []member.Failure
	detail             string
}

func (c count) dead() bool { return c.sent > 0 && c.lost == c.sent }

// tally summarises an attempt.
type tally struct {
	small, large, syns, queries count
	sent, lost                  int // of the packets that decide whether the path works
}

func (t *Track) tally(a Attempt) (sum tally) {
	for i, p := range a.Packets {
		c := &sum.small
		switch {
		case p.Kind == SYN:
			c = &sum.syns
		case p.Kind == DNS:
			c = &sum.queries
		case p.Size > 0:
			c = &sum.large
		}
		c.sent++
		r, failure := a.Replies[i], member.NoReply
		switch {
		case r.Outcome == Answered:
			continue
		case r.Outcome == BadAnswer:
			failure = member.BadAnswer
		case r.Outcome != Silence:
			failure = member.Rejected
		case p.Kind != Echo || !a.Asked:
			c.silent++
		case slices.Contains(a.Arrived, p.ID):
			failure = member.ReplyLost
		default:
			failure = member.RequestLost
		}
		c.lost, c.failures, c.detail = c.lost+1, append(c.failures, failure), cmp.Or(c.detail, r.Detail)
	}
	sum.sent, sum.lost = sum.small.sent+sum.large.sent+sum.syns.sent, sum.small.lost+sum.large.lost+sum.syns.lost
	if t.Path == member.PathDNS { // the SYNs only explain why queries fail
		sum.sent, sum.lost = sum.queries.sent, sum.queries.lost
	}
	return sum
}

// pattern returns the part of the traffic that an attempt with losses lost completely.
func (t tally) pattern() member.Affected {
	switch {
	case t.queries.silent == t.sent && t.syns.lost == 0:
		return member.OnlyUDP
	case t.lost == t.sent:
		return ""
	case t.queries.sent > 0:
		return member.OnlySome
	case t.small.dead() && t.large.dead() && t.syns.lost == 0:
		return member.OnlyUDP
	case t.large.dead() && t.small.lost <= 1:
		return member.OnlyLarge
	case t.syns.dead() && t.small.lost+t.large.lost <= 1:
		return member.OnlyTCP
	}
	return member.OnlySome
}

// failure returns how most of the lost packets failed. Echoes are preferred, because they have a direction.
func (t tally) failure(pattern member.Affected) (member.Failure, string) {
	failures, detail := slices.Concat(t.large.failures, t.small.failures, t.queries.failures), cmp.Or(t.large.detail, t.small.detail, t.queries.detail)
	if pattern == member.OnlyTCP || len(failures) == 0 {
		failures, detail = t.syns.failures, t.syns.detail
	}
	seen, most := map[member.Failure]int{}, failures[0]
	for _, f := range failures {
		if seen[f]++; seen[f] > seen[most] {
			most = f
		}
	}
	if t.queries.sent > 0 && most == member.NoReply {
		switch {
		case t.syns.lost == 0:
			detail = "TCP port 53 responds, but queries over UDP time out"
		case t.syns.dead():
			detail = "neither UDP nor TCP port 53 responds"
		}
	}
	return most, detail
}

func join(fact, detail string) string {
	if detail == "" {
		return fact
	}
	return fact + ": " + detail
}
