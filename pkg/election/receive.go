package election

import (
	"cmp"
	"fmt"
	"slices"
)

// receive handles a message.
func (s *step) receive(from Sender, m Message) {
	if !s.started || s.foreign() || m.SpecID != s.cfg.SpecID || from.Inst == s.state.Inst {
		return
	}
	s.roll.learnName(from.HW, m.Name)
	s.acknowledge(from.Inst, m)
	if m.Config != s.state.Config || m.Joining || s.cfg.Joining {
		if !m.Joining && !s.cfg.Joining {
			s.noteOtherConfig(from, m)
		}
		if !m.Joining && s.continues(m.Decided) {
			s.learn(from, m) // this server's cluster was superseded
		}
		s.learnSealed(from, m)
		if m.Kind == MsgAsk || m.Kind == MsgDecided {
			s.send(from.Inst, Message{Kind: MsgTell})
		}
		return
	}
	s.forgetOtherConfig(from.Inst)
	if len(s.state.Slots) > 0 || m.Sealed == (Sealed{}) {
		s.learn(from, m)
	}
	s.learnSealed(from, m)
	if m.Lowered && !s.state.Lowered {
		s.state.Lowered, s.dirty, s.check = true, true, true
	}
	switch m.Kind {
	case MsgPrepare, MsgAccept:
		s.vote(from, m)
	case MsgPromise, MsgAccepted, MsgNack:
		s.count(from, m)
	case MsgAsk, MsgDecided:
		s.send(from.Inst, Message{Kind: MsgTell})
	case MsgConfirm:
		s.send(from.Inst, Message{Kind: MsgConfirmResp, Nonce: m.Nonce, Confirmed: s.confirms(from, m), Challenged: s.state.challenged()})
	case MsgConfirmResp:
		s.countConfirmation(from, m)
	case MsgTell:
		s.noteRefusal(from, m)
	}
}

// noteOtherConfig records that a server runs with another config.
func (s *step) noteOtherConfig(from Sender, m Message) {
	text := fmt.Sprintf("%s has spec.servers.expect: %d, but this server has %d", m.Name, m.N, s.cfg.N)
	if m.N == s.cfg.N {
		text = fmt.Sprintf("%s has a different quorum rule or different electors than this server", m.Name)
	}
	if s.state.IsSealed() {
		text += "; this has no effect because the cluster is sealed"
	} else {
		text += ": the two servers ignore each other's votes; render the user-data once for all servers, and reinstall the server whose user-data differs"
	}
	at, found := slices.BinarySearchFunc(s.otherConfig, from.Inst, func(x remark, inst string) int { return cmp.Compare(x.inst, inst) })
	if found && s.otherConfig[at].text == text || len(s.otherConfig) >= pastLimit {
		return
	}
	s.check = true
	if found {
		s.otherConfig = slices.Clone(s.otherConfig)
		s.otherConfig[at].text = text
		return
	}
	s.otherConfig = slices.Insert(slices.Clone(s.otherConfig), at, remark{inst: from.Inst, text: text})
	s.roll = s.callRoll(s.roll.seen)
}

// forgetOtherConfig drops that record once a server has the same config.
func (s *step) forgetOtherConfig(inst string) {
	if !slices.ContainsFunc(s.otherConfig, func(x remark) bool { return x.inst == inst }) {
		return
	}
	s.otherConfig = slices.DeleteFunc(slices.Clone(s.otherConfig), func(x remark) bool { return x.inst == inst })
	s.roll, s.check = s.callRoll(s.roll.seen), true
}

// continues says whether decisions are those that this server knows, GO among
// them, and more. Who shares them belongs to the same cluster, whatever numbers
// its user-data has.
func (s *step) continues(decided []Value) bool {
	known := s.state.known()
	if !s.state.goEverDecided() || len(decided) <= known {
		return false
	}
	for i, v := range decided[:known] {
		if s.state.Slots[i].Decided != v {
			return false
		}
	}
	return true
}

// learn takes over decisions that this server did not know.
func (s *step) learn(from Sender, m Message) {
	known := s.state.known()
	for i, v := range m.Decided {
		if i < known && s.state.Slots[i].Decided != v {
			s.contradiction(fmt.Sprintf("%s reports that slot %d decided %s, but this server recorded %s", m.Name, i, v.describe(), s.state.Slots[i].Decided.describe()))
			return
		}
	}
	if len(m.Decided) <= known || checkPrefix(m.Decided) != nil {
		return
	}
	for i := known; i < len(m.Decided); i++ {
		s.decide(i, m.Decided[i])
	}
}

// decide writes a decision down. With GO for this very instance comes the
// marker, in the same write, and with the decree that supersedes it the marker
// goes.
func (s *step) decide(slot int, v Value) {
	was := s.peek(slot)
	*s.slot(slot) = Slot{Decided: v, Voted: was.Accepted != (Ballot{}) && was.Value == v}
	if v.Supersedes != "" {
		s.state.Sealed, s.confirm, s.spread.acks = Sealed{}, confirmation{}, nil
		s.superseding, s.refusals = Supersede{}, nil
		s.claims = slices.DeleteFunc(slices.Clone(s.claims), func(c claim) bool { return s.outdated(c.sealed) })
		s.roll = s.callRoll(s.roll.seen)
		s.set(TimerConfirm, 0)
	}
	l, _, ok := s.state.Leader()
	s.state.GoMarker = ok && s.state.GoDecided() && l.Inst == s.state.Inst
	s.ask.tries, s.check = 0, true
}

func (v Value) describe() string {
	if v.Kind == Lead {
		return fmt.Sprintf("%s %s (%s)", v.Kind, v.Leader.Name, v.Leader.Inst)
	}
	return string(v.Kind)
}

// contradiction stops this server: two decrees exist, which the fence excludes
// while no more servers were wiped or added than it tolerates.
func (s *step) contradiction(text string) {
	if s.conflict == "" {
		s.conflict = text + ": more servers were wiped or added than the quorum tolerates, so this server has stopped; " +
			"identify the servers that belong to the cluster, power off the others, and run systemctl restart muster on the remaining servers"
		s.check = true
	}
}

// learnSealed handles another server's claim that the cluster is sealed. It is
// believed at once when it matches the decree known here, otherwise when a majority
// of hardware, an operator or this server's own user-data confirms it.
func (s *step) learnSealed(from Sender, m Message) {
	known := s.state.Sealed
	pinned := !s.cfg.Joining || m.Sealed.CAHash == s.cfg.JoinCA
	switch l, epoch, _ := s.state.Leader(); {
	case m.Sealed == (Sealed{}) || s.outdated(m.Sealed):
		return
	case s.state.IsSealed() && known.same(m.Sealed):
		if m.Sealed.Closed && !known.Closed {
			s.state.Sealed.Closed, s.dirty = true, true
		}
		return
	case s.state.IsSealed() && m.Sealed.Epoch <= known.Epoch:
		s.contradiction(fmt.Sprintf("%s reports that epoch %d is sealed with CA %s, but this server recorded epoch %d with CA %s",
			m.Name, m.Sealed.Epoch, m.Sealed.CAHash, known.Epoch, known.CAHash))
		return
	case s.state.IsSealed() && s.state.known() > 0:
		return // a decree that supersedes this one; the server that spreads it tells how it came to be
	case pinned && s.state.GoDecided() && m.Sealed.same(Sealed{Epoch: epoch, CAHash: l.CAHash}):
		s.settleSealed(m.Sealed)
		return
	case pinned && s.state.GoDecided() && m.Sealed.Epoch <= epoch:
		s.contradiction(fmt.Sprintf("%s reports that epoch %d is sealed with CA %s, but the decree for epoch %d has CA %s",
			m.Name, m.Sealed.Epoch, m.Sealed.CAHash, epoch, l.CAHash))
		return
	}
	s.claims = slices.DeleteFunc(slices.Clone(s.claims), func(c claim) bool { return c.hw == from.HW })
	s.claims = append(s.claims, claim{hw: from.HW, sealed: m.Sealed, decided: m.Decided})
	s.check = true
	agreeing := 0
	for _, c := range s.claims {
		if c.sealed.same(m.Sealed) {
			agreeing++
		}
	}
	if m.Sealed.CAHash == s.cfg.JoinCA || !s.cfg.Joining && agreeing >= Majority(s.cfg.N) {
		s.adoptClaim(m.Sealed.CAHash)
	}
}

// outdated says that a decree was superseded, as far as this server knows: who
// speaks of it has not heard yet.
func (s *step) outdated(sealed Sealed) bool {
	if s.state.known() == 0 {
		return s.state.IsSealed() && sealed.Epoch < s.state.Sealed.Epoch
	}
	return slices.Contains(s.state.VoidCAs(), sealed.CAHash)
}

// adoptClaim takes over what others claim about the cluster with this CA.
func (s *step) adoptClaim(caHash string) {
	var word *claim
	for i, c := range s.claims {
		if c.sealed.CAHash == caHash && (word == nil || prefixSays(c.decided, c.sealed)) {
			word = &s.claims[i]
		}
	}
	if word == nil {
		return
	}
	sealed := word.sealed
	if s.state.known() == 0 && prefixSays(word.decided, sealed) {
		for i, v := range word.decided {
			s.decide(i, v)
		}
	}
	s.settleSealed(sealed)
}

func (s *step) recovered(from State) {
	if s.started && s.state.known() == 0 && from.SpecID == s.state.SpecID && from.IsSealed() {
		s.claims = []claim{{sealed: from.Sealed, decided: from.Decided()}}
		s.adoptClaim(from.Sealed.CAHash)
	}
}

func (s *step) settleSealed(sealed Sealed) {
	s.state.Sealed, s.claims, s.dirty, s.check = sealed, nil, true, true
}

// prefixSays says whether decisions lead to what is said to be sealed.
func prefixSays(decided []Value, sealed Sealed) bool {
	if checkPrefix(decided) != nil {
		return false
	}
	s := State{Slots: make([]Slot, len(decided))}
	for i, v := range decided {
		s.Slots[i].Decided = v
	}
	l, epoch, ok := s.Leader()
	return ok && s.GoDecided() && epoch == sealed.Epoch && l.CAHash == sealed.CAHash
}

// vote answers MsgPrepare and MsgAccept.
func (s *step) vote(from Sender, m Message) {
	slot := s.state.known()
	if m.Slot < slot {
		s.send(from.Inst, Message{Kind: MsgTell})
		return
	}
	if m.Slot != slot || s.exclusion() != mayVote || !s.hasVote(slot, from.HW) || !s.hasVote(slot, s.state.Hardware.HW) {
		return
	}
	if s.state.GoDecided() {
		if why := s.refuseToSupersede(m.LoseCluster); why != "" {
			s.note("refused a request from " + m.Name + " to supersede the leader: " + why)
			s.send(from.Inst, Message{Kind: MsgTell, Refusal: why})
			return
		}
	}
	mine := s.peek(slot)
	answer := Message{Slot: slot, Ballot: m.Ballot}
	switch {
	case m.Ballot.Less(mine.Promised):
		answer.Kind, answer.Promised = MsgNack, mine.Promised
	case m.Kind == MsgPrepare:
		if mine.Promised != m.Ballot {
			s.slot(slot).Promised = m.Ballot
		}
		answer.Kind, answer.Accepted, answer.Value = MsgPromise, mine.Accepted, mine.Value
	case !s.mayFollow(m.Value):
		return
	default:
		if mine.Accepted != m.Ballot {
			own := s.slot(slot)
			own.Promised, own.Accepted, own.Value = m.Ballot, m.Ballot, m.Value
		}
		answer.Kind = MsgAccepted
	}
	s.send(from.Inst, answer)
}

// mayFollow says whether a value may be decided in the open slot.
func (s *step) mayFollow(v Value) bool {
	return checkPrefix(append(s.state.Decided(), v)) == nil
}

// count takes the answer to a proposal of this server.
func (s *step) count(from Sender, m Message) {
	if !s.attempt.running() || m.Slot != s.attempt.slot || m.Ballot != s.attempt.ballot || !s.hasVote(m.Slot, from.HW) {
		return
	}
	switch {
	case m.Kind == MsgNack:
		s.seen = max(s.seen, min(m.Promised.Round, maxRound))
		s.yield()
		return
	case m.Kind == MsgPromise && !s.attempt.accepting:
		if m.Value != (Value{}) && !s.mayFollow(m.Value) {
			return // who accepted what may not be here counts for nothing
		}
		if s.attempt.best.Less(m.Accepted) {
			s.attempt.best, s.attempt.value = m.Accepted, m.Value
		}
	case m.Kind == MsgAccepted && s.attempt.accepting:
	default:
		return
	}
	s.attempt.votes = with(s.attempt.votes, from.HW)
	s.tally()
}
