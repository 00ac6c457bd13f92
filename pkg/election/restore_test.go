package election

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// The vote on restores, as one model for the search and the simulation. Every move is Step,
// Next or MayDecide itself. A message that was sent may arrive at any later time, any number of
// times, or never; so may its reply. An order that stops moving is a proposer that crashed.
// A server that sees a leader only refuses, which is a lost message.

// restoreCase has founding servers 0 to n-1, and one more that joined later.
type restoreCase struct {
	n int
	// orders has two letters each: r or k, for RESTORE or KEEP, and the server. Each operator
	// believes that theirs is the only control plane left.
	orders string
	fault  string // of a mutant
}

// restoreMutants must each be found.
var restoreMutants = []string{"skips the promise", "does not fsync", "reads a torn file as empty", "counts a joined server", "half is a majority",
	"ignores what was accepted", "decides after a later promise", "ends the order of a silent server", "does not stop etcd"}

type restoreWorld struct {
	disk   [8]RestoreState
	torn   [8]bool
	orders [5]restoreAttempt
	harmed bool // a write was lost or torn
	broken string
}

type restoreAttempt struct {
	sent     [4]RestoreMessage
	rounds   int
	replies  [8]RestoreReply // to the last round
	promises int
}

// moves calls visit with each way to change a world.
func (c restoreCase) moves(w *restoreWorld, visit func(func(*restoreWorld))) {
	for i := range len(c.orders) / 2 {
		o := &w.orders[i]
		if o.rounds == 0 {
			visit(func(w *restoreWorld) { c.begin(w, i) })
			continue
		}
		visit(func(w *restoreWorld) { c.advance(w, i) })
		for round := range o.rounds {
			for to := range c.servers() {
				visit(func(w *restoreWorld) { c.deliver(w, i, round, to) })
				if o.rounds == 1 && o.replies[to].Inst != "" {
					// It is lost. In later rounds fewer replies could only hold the order up.
					visit(func(w *restoreWorld) { w.orders[i].replies[to] = RestoreReply{} })
				}
			}
		}
	}
	for s := range c.servers() {
		if !w.harmed && w.disk[s] != (RestoreState{}) {
			visit(func(w *restoreWorld) {
				if w.harmed = true; c.fault == "does not fsync" { // the last write is lost
					w.disk[s].Accepted, w.disk[s].Value = Ballot{}, Life{}
					return
				}
				w.disk[s], w.torn[s] = RestoreState{}, c.fault != "reads a torn file as empty"
			})
		}
	}
}

func (c restoreCase) servers() int {
	if strings.Contains(c.orders, strconv.Itoa(c.n)) {
		return c.n + 1
	}
	return c.n
}

func (c restoreCase) begin(w *restoreWorld, i int) {
	inst := c.orders[2*i+1 : 2*i+2]
	s := w.disk[inst[0]-'0']
	m := RestoreMessage{Kind: MsgPrepare, Slot: s.Slot(), Ballot: Ballot{uint64(i + 1), inst, strconv.Itoa(i)}, Value: s.Life, Founders: c.n}
	if c.orders[2*i] == 'r' {
		m.Value = Life{Number: s.Life.Number + 1, Inst: inst, Token: m.Ballot.Run}
	}
	switch c.fault {
	case "skips the promise":
		m.Kind = MsgStop
	case "half is a majority":
		m.Founders -= 2
	}
	w.orders[i].sent[0], w.orders[i].rounds = m, 1
}

func (c restoreCase) deliver(w *restoreWorld, i, round, to int) {
	o := &w.orders[i]
	m := o.sent[round]
	s, agrees := w.disk[to].Step(m, false)
	if !agrees || w.torn[to] {
		return
	}
	if m.Kind == MsgStop && o.promises < m.Quorum() {
		w.broken = "etcd stops before a majority has promised"
	}
	s.Stopped = s.Stopped && strings.Contains(c.orders, "r"+strconv.Itoa(to)) && c.fault != "does not stop etcd" // others have none
	if w.disk[to] = s; round != o.rounds-1 || m.Kind == MsgDecided {
		return
	}
	r := RestoreReply{Inst: strconv.Itoa(to)}
	if to < c.n || c.fault == "counts a joined server" {
		r.HW = r.Inst
	}
	if m.Kind == MsgPrepare && c.fault != "ignores what was accepted" {
		r.Accepted, r.Value = s.Accepted, s.Value
	}
	o.replies[to] = r
}

func (c restoreCase) advance(w *restoreWorld, i int) {
	o := &w.orders[i]
	last, replies := o.sent[o.rounds-1], slices.Clone(o.replies[:])
	if c.fault == "ends the order of a silent server" && last.Kind == MsgPrepare {
		replies = append(replies, RestoreReply{Inst: "0"})
	}
	own := &w.disk[last.Ballot.Inst[0]-'0']
	m, err := last.Next(replies, []string{last.Ballot.Inst})
	if err != nil || m.Kind == MsgDecided && !own.MayDecide(m) && (c.fault != "decides after a later promise" || own.Slot() != m.Slot || w.harmed) {
		return
	}
	for _, r := range o.replies {
		if last.Kind == MsgPrepare && r.HW != "" {
			o.promises = min(o.promises+1, m.Quorum())
		}
	}
	if m.Kind == MsgDecided {
		if !m.Keeps() && !own.Stopped && !w.harmed {
			w.broken = "a restore is decided while etcd runs"
		}
		for _, d := range w.decisions() {
			if d.Value != m.Value && (d.Slot == m.Slot || d.Value.Number == m.Value.Number) {
				w.broken = fmt.Sprintf("two decisions: %+v and %+v", d, m)
			}
		}
		*own, _ = own.Step(m, false)
	}
	o.sent[o.rounds], o.replies = m, [8]RestoreReply{}
	o.rounds++
}

func (w *restoreWorld) decisions() (all []RestoreMessage) {
	for i := range w.orders {
		if o := &w.orders[i]; o.rounds > 0 && o.sent[o.rounds-1].Kind == MsgDecided {
			all = append(all, o.sent[o.rounds-1])
		}
	}
	return all
}

// search visits every world, by its 64-bit hash, until one is broken.
func (c restoreCase) search() (worlds, decided int, broken string) {
	seed, seen := maphash.MakeSeed(), map[uint64]bool{}
	var from func(w *restoreWorld)
	from = func(w *restoreWorld) {
		decided, broken = max(decided, len(w.decisions())), cmp.Or(broken, w.broken)
		next := new(restoreWorld)
		c.moves(w, func(move func(*restoreWorld)) {
			*next = *w
			if move(next); broken != "" || *next == *w {
				return
			}
			if key := maphash.Comparable(seed, *next); !seen[key] {
				seen[key] = true
				from(next)
			}
		})
	}
	from(&restoreWorld{})
	return len(seen), decided, broken
}

func TestCheckerRestore(t *testing.T) {
	if raced {
		t.Skip("it has one goroutine")
	}
	cases := []restoreCase{{n: 2, orders: "r0r1"}, {n: 3, orders: "r0k0"}, {n: 3, orders: "r0r1"}}
	if *deep {
		cases = append(cases, restoreCase{n: 1, orders: "r0r1k0"}, restoreCase{n: 2, orders: "r0r2"}, restoreCase{n: 3, orders: "r0k1"}, restoreCase{n: 3, orders: "k0r1"}, restoreCase{n: 2, orders: "r0r1k0"}, restoreCase{n: 3, orders: "r0r3"}, restoreCase{n: 4, orders: "r0r1"})
	}
	for _, c := range cases {
		worlds, decided, broken := c.search()
		if t.Logf("N=%d %s: %d states", c.n, c.orders, worlds); broken != "" || decided != len(c.orders)/2 {
			t.Errorf("%d decisions at most; %s", decided, broken)
		}
	}
	for _, fault := range restoreMutants {
		c := restoreCase{3, "r0r1", fault}
		if fault == "counts a joined server" {
			c = restoreCase{1, "r0r1", fault}
		}
		if _, _, broken := c.search(); broken == "" {
			t.Errorf("a server that %s is not found", fault)
		}
	}
}

// Larger clusters and five orders, by random schedules.
func TestSimulationRestore(t *testing.T) {
	if raced {
		t.Skip("it has one goroutine")
	}
	schedules, lives := 100, 0
	if *deep {
		schedules = 5000
	}
	for seed := range uint64(schedules) {
		random := rand.New(rand.NewPCG(seed, 0))
		c, w := restoreCase{n: 1 + random.IntN(7)}, restoreWorld{}
		for range w.orders {
			c.orders += fmt.Sprintf("%c%d", "rrk"[random.IntN(3)], random.IntN(c.n+1))
		}
		var moves []func(*restoreWorld)
		for step := range 1000 {
			begun := c // orders come one after the other, and overlap
			begun.orders, moves = c.orders[:2*min(len(w.orders), 1+step/(20+int(seed%150)))], moves[:0]
			begun.moves(&w, func(move func(*restoreWorld)) { moves = append(moves, move) })
			if moves[random.IntN(len(moves))](&w); w.broken != "" {
				t.Fatalf("seed %d, %+v: %s", seed, c, w.broken)
			}
		}
		if slices.ContainsFunc(w.decisions(), func(m RestoreMessage) bool { return !m.Keeps() }) {
			lives++
		}
	}
	if t.Logf("%d of %d schedules decided a restore", lives, schedules); lives < schedules/4 {
		t.Error("that shows too little")
	}
}
