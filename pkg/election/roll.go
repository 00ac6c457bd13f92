package election

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// roll is what a View means for the fence, worked out once.
type roll struct {
	peers      []Peer   // without this instance, by hw and inst
	insts      []string // of peers, sorted
	hardware   []string // distinct hw here, this server's among them, sorted
	duplicates []string // hw that two live instances share, sorted
	voters     []string // hw that may vote, sorted
	eligible   []string // voters that may lead, sorted
	clone      string   // this very instance at another address: a sentence
	seen       []Peer   // as the View had it
	past       []Peer   // the last known peer of every hw, by hw: names for who is missing
}

// pastLimit bounds the memory of servers that went away.
const pastLimit = 4096

func (s *step) updateRoll(v View) {
	before := s.roll
	s.roll = s.callRoll(v.Peers)
	s.check = true
	s.otherConfig = slices.DeleteFunc(slices.Clone(s.otherConfig), func(x remark) bool { return !s.roll.has(x.inst) })
	s.spread.acks = slices.DeleteFunc(slices.Clone(s.spread.acks), func(a ack) bool { return !s.roll.has(a.inst) })
	if !s.started || s.foreign() {
		return
	}
	for _, p := range s.roll.peers {
		if before.has(p.Inst) {
			continue
		}
		if !s.resendTo(p) && s.behind(p.Inst) {
			s.send(p.Inst, Message{Kind: MsgDecided})
		}
		if s.confirm.armed {
			s.send(p.Inst, s.confirmRequest())
		}
	}
	if s.attempt.running() {
		s.tally() // votes of hardware that no longer lives twice count again
	}
	if s.spread.on && !s.spread.armed && slices.ContainsFunc(s.roll.peers, func(p Peer) bool { return s.behind(p.Inst) }) {
		s.spread.armed, s.spread.tries = true, 0
		s.set(TimerSpread, spreadBase)
	}
}

// callRoll works out who may vote among the servers in sight.
func (c *Core) callRoll(seen []Peer) roll {
	r := roll{seen: seen, past: c.roll.past}
	self := Peer{Inst: c.state.Inst, HW: c.state.Hardware.HW, Name: c.self.Name, Address: c.self.Address, Eligible: c.self.Eligible, Joining: c.cfg.Joining}
	last := c.state.known() - 1 // after GO its holder still counts, until it is superseded
	for _, p := range seen {
		switch {
		case p.Inst != self.Inst:
			r.peers = append(r.peers, p)
		case p.Address.IsValid() && p.Address != self.Address:
			r.clone = fmt.Sprintf("this server's instance %s is also running at %s: two servers booted from copies of the same disk, and both have "+
				"stopped; power off one, remove /var/lib/muster on it and boot it again; the other server will then continue automatically; if you leave the first server powered off, run systemctl restart muster on the other server", p.Inst, p.Address)
		}
	}
	slices.SortFunc(r.peers, func(a, b Peer) int {
		return cmp.Or(cmp.Compare(a.HW, b.HW), cmp.Compare(a.Inst, b.Inst), a.Address.Compare(b.Address))
	})
	r.peers = slices.CompactFunc(r.peers, func(a, b Peer) bool { return a == b })
	for _, p := range r.peers {
		r.insts = append(r.insts, p.Inst)
	}
	slices.Sort(r.insts)
	lives := slices.DeleteFunc(append(slices.Clone(r.peers), self), func(p Peer) bool { return p.Joining })
	slices.SortStableFunc(lives, func(a, b Peer) int { return cmp.Compare(a.HW, b.HW) })
	for i := 0; i < len(lives); {
		j := i + 1
		for j < len(lives) && lives[j].HW == lives[i].HW {
			j++
		}
		hw := lives[i].HW
		if j-i == 1 && c.hasOtherConfig(lives[i].Inst) {
			i = j // with another config it is no elector here
			continue
		}
		r.hardware = append(r.hardware, hw)
		switch {
		case j-i > 1:
			r.duplicates = append(r.duplicates, hw)
		case c.hasVote(last, hw):
			r.voters = append(r.voters, hw)
			if lives[i].Eligible {
				r.eligible = append(r.eligible, hw)
			}
		}
		i = j
	}
	r.remember()
	return r
}

// hasOtherConfig says whether a server is known to run with another config. Once
// the cluster is sealed that no longer matters.
func (c *Core) hasOtherConfig(inst string) bool {
	return !c.state.IsSealed() && slices.ContainsFunc(c.otherConfig, func(x remark) bool { return x.inst == inst })
}

// remember adds those here to the memory of names.
func (r *roll) remember() {
	past := slices.Clone(r.past)
	for _, p := range r.peers {
		at, found := slices.BinarySearchFunc(past, p.HW, func(q Peer, hw string) int { return cmp.Compare(q.HW, hw) })
		switch {
		case found:
			// Gossip may not carry names; the one a message brought is kept.
			p.Name = cmp.Or(p.Name, past[at].Name)
			past[at] = p
		case len(past) < pastLimit:
			past = slices.Insert(past, at, p)
		}
	}
	r.past = past
}

func (r *roll) has(inst string) bool {
	_, found := slices.BinarySearch(r.insts, inst)
	return found
}

// learnName records the name that a server gave itself in a message.
func (r *roll) learnName(hw, name string) {
	at, found := slices.BinarySearchFunc(r.past, hw, func(q Peer, hw string) int { return cmp.Compare(q.HW, hw) })
	if found && r.past[at].Name == "" && name != "" {
		r.past = slices.Clone(r.past)
		r.past[at].Name = name
	}
}

// name is how a person knows a server.
func (r *roll) name(hw string) string {
	at, found := slices.BinarySearchFunc(r.past, hw, func(q Peer, hw string) int { return cmp.Compare(q.HW, hw) })
	if found && r.past[at].Name != "" {
		return r.past[at].Name
	}
	return "hardware " + hw
}

// rank is this server's place in the order of proposers: those who led and gave
// up come last, then the order of the hardware id.
func (c *Core) rank(among []string, hw string) int {
	led := func(hw string) (n int) {
		for i := 0; i < len(c.state.Slots); i += 2 {
			if c.state.Slots[i].Decided.Leader.HW == hw {
				n++
			}
		}
		return n
	}
	mine, rank := led(hw), 0
	for _, other := range among {
		if l := led(other); l < mine || l == mine && other < hw {
			rank++
		}
	}
	return rank
}

// surplus is how many servers are here beyond those expected. Named electors
// make it meaningless.
func (c *Core) surplus() int {
	if len(c.cfg.Electors) > 0 {
		return 0
	}
	return len(c.roll.hardware) - c.cfg.N
}

// validVotes is the number of votes that count: one per hardware id, none from an
// id that two live instances share.
func (c *Core) validVotes(votes []string) int {
	n := len(votes)
	for _, hw := range c.roll.duplicates {
		if _, found := slices.BinarySearch(votes, hw); found {
			n--
		}
	}
	return n
}

// with returns a sorted set with one more member, leaving the old as it was.
func with(set []string, x string) []string {
	at, found := slices.BinarySearch(set, x)
	if found {
		return set
	}
	out := make([]string, 0, len(set)+1)
	return append(append(append(out, set[:at]...), x), set[at:]...)
}

func (c *Core) names(hardware []string) string {
	var out []string
	for _, hw := range hardware {
		if hw == c.state.Hardware.HW {
			out = append(out, c.self.Name)
		} else {
			out = append(out, c.roll.name(hw))
		}
	}
	slices.Sort(out)
	return strings.Join(out, ", ")
}
