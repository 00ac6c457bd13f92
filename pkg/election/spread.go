package election

import (
	"cmp"
	"slices"
)

// seal records that the GO holder's control plane runs.
func (s *step) seal(e InitDone) {
	if s.state.IsSealed() {
		return
	}
	if !s.state.HoldsGo() {
		s.note("not sealing the cluster: kubeadm init was reported as complete, but this server does not hold GO")
		return
	}
	l, epoch, _ := s.state.Leader()
	s.settleSealed(Sealed{Epoch: epoch, CAHash: l.CAHash, Endpoint: e.Endpoint})
	s.spread.on, s.spread.tries, s.spreadNow = true, 0, true
}

// close records that etcd has become the authority. Each start of a control
// plane's agent repeats it, so that nobody misses it.
func (s *step) close() {
	if !s.state.IsSealed() {
		s.note("ignoring a report of a second voting etcd member: the cluster is not sealed")
		return
	}
	if !s.state.Sealed.Closed {
		s.state.Sealed.Closed, s.dirty = true, true
	}
	s.spread.on, s.spread.tries, s.spreadNow = true, 0, true
}

// sealLevel is how far a cluster is, as one server knows it: 0 not sealed in this
// epoch, 1 sealed, 2 closed.
func (s *step) sealLevel(x Sealed) int {
	_, epoch, _ := s.state.Leader()
	switch {
	case x == Sealed{} || x.Epoch < epoch:
		return 0
	case x.Closed:
		return 2
	}
	return 1
}

// acknowledge records how much a server knows.
func (s *step) acknowledge(inst string, m Message) {
	if !s.spread.on || !s.roll.has(inst) {
		return
	}
	now := ack{inst: inst, known: len(m.Decided), sealLevel: s.sealLevel(m.Sealed)}
	at, found := slices.BinarySearchFunc(s.spread.acks, inst, func(a ack, inst string) int { return cmp.Compare(a.inst, inst) })
	if found && (s.spread.acks[at] == now || now.known < s.spread.acks[at].known) {
		return // nothing new, or a message that was overtaken
	}
	acks := slices.Clone(s.spread.acks)
	if found {
		now.sealLevel = max(now.sealLevel, acks[at].sealLevel)
		acks[at] = now
	} else {
		acks = slices.Insert(acks, at, now)
	}
	s.spread.acks = acks
}

// behind says whether a server lacks decisions that this one spreads.
func (s *step) behind(inst string) bool {
	if !s.spread.on || s.reconfigured() {
		return false
	}
	var a ack
	at, found := slices.BinarySearchFunc(s.spread.acks, inst, func(a ack, inst string) int { return cmp.Compare(a.inst, inst) })
	if found {
		a = s.spread.acks[at]
	}
	return a.sealLevel < s.sealLevel(s.state.Sealed) || a.sealLevel == 0 && a.known < s.state.known()
}

// spreadDecided sends the decisions to every server that is behind and gets no
// other message in this step, and repeats that until none is behind.
func (s *step) spreadDecided() {
	reached := map[string]bool{}
	for _, m := range s.sends {
		reached[m.To] = true
	}
	any := false
	for _, p := range s.roll.peers {
		if !s.behind(p.Inst) {
			continue
		}
		any = true
		if !reached[p.Inst] {
			s.send(p.Inst, Message{Kind: MsgDecided})
		}
	}
	s.spread.armed = any
	if any {
		s.set(TimerSpread, backoff(spreadBase, spreadMax, s.spread.tries))
		s.spread.tries++
	}
}

// askFew is how many servers are asked at a time beside the leader.
const askFew = 3

// askDecided asks others what is decided, until the cluster is sealed. The GO
// holder does not ask, as the next decision is its own.
func (s *step) askDecided() {
	if s.ask.armed || s.state.IsSealed() || s.state.HoldsGo() || len(s.roll.peers) == 0 {
		return
	}
	leader, _, led := s.state.Leader()
	peers := s.roll.peers
	asked := make([]string, 0, askFew+1)
	if led && s.roll.has(leader.Inst) {
		asked = append(asked, leader.Inst)
	}
	// Servers start at different places of the same list.
	start := int(s.jitter(1<<30)) + s.ask.tries*askFew
	for i := range min(askFew, len(peers)) {
		asked = append(asked, peers[(start+i)%len(peers)].Inst)
	}
	if len(s.claims) > 0 {
		for _, p := range peers { // a majority must be heard, so all are asked
			if !slices.ContainsFunc(s.claims, func(c claim) bool { return c.hw == p.HW }) {
				asked = append(asked, p.Inst)
			}
		}
	}
	slices.Sort(asked)
	for _, inst := range slices.Compact(asked) {
		s.send(inst, Message{Kind: MsgAsk})
	}
	s.ask.armed = true
	s.set(TimerAsk, backoff(askBase, askMax, s.ask.tries))
	s.ask.tries++
}
