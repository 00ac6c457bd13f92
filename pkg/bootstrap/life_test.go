package bootstrap

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/election"
)

// The simulation runs real agents through random operations and faults in virtual time. This file has the
// driver, lifesteps_test.go the operations and faults, and liferules_test.go what must hold.

var (
	lifeSeeds = flag.Int("seeds", 6, "the number of schedules that TestLife runs")
	shrinks   = flag.Bool("shrink", true, "shrink the first schedule that fails")
	firstSeed = flag.Int("seed", 1, "the first seed of TestLife")
)

func TestLife(t *testing.T) {
	var shrunk atomic.Bool // only the first failure, because shrinking takes many runs
	for seed := *firstSeed; seed < *firstSeed+*lifeSeeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			s := newSchedule(uint64(seed))
			if t.Run("all", s.run) {
				return
			}
			if *shrinks && !shrunk.Swap(true) {
				s = s.shrink(t)
			}
			t.Errorf("to repeat: go test ./pkg/bootstrap -run TestLife -seed %d -seeds 1\n%s", seed, s)
		})
	}
}

// schedule is everything that a seed determines. The order in which goroutines run is not part of it.
type schedule struct {
	endpoint   string
	newWorkers bool // the workers were installed with a newer runc than the control planes
	steps      []lifeStep
}

type lifeStep struct {
	operation
	choice uint64        // seeds the operation's own choices, so that removing a step changes no other
	then   time.Duration // until the next step
}

func newSchedule(seed uint64) schedule {
	r := rand.New(rand.NewPCG(seed, 0))
	s := schedule{endpoint: []string{"bgp", "link", "local"}[seed%3], newWorkers: r.IntN(2) == 0}
	var weighted []operation
	for _, o := range operations {
		weighted = append(weighted, slices.Repeat([]operation{o}, o.weight)...)
	}
	for range 4 + r.IntN(5) {
		limit := pick(r, 10*time.Second, time.Minute, 3*time.Minute, 6*time.Minute)
		s.steps = append(s.steps, lifeStep{pick(r, weighted...), r.Uint64(), time.Duration(r.Int64N(int64(limit))).Round(time.Second)})
	}
	return s
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

func (s schedule) String() string {
	text := s.endpoint + " endpoint"
	for _, step := range s.steps {
		text += fmt.Sprintf("; %s, then %s", step.name, step.then)
	}
	return text
}

// shrink removes every step without which the schedule still fails.
func (s schedule) shrink(t *testing.T) schedule {
	for i := len(s.steps) - 1; i >= 0; i-- {
		shorter := s
		if shorter.steps = slices.Delete(slices.Clone(s.steps), i, i+1); !t.Run("shrinking", shorter.run) {
			s = shorter
		}
	}
	return s
}

// life is a cluster with its operator.
type life struct {
	*keptCluster
	endpoint string
	rand     *rand.Rand
	history  []string // logged on failure

	earlier  []cluster.Cluster // the files that were applied before the current one
	revision uint64            // the latest
	applied  time.Time         // when the operator last applied a file
	snapshot *lifeSnapshot
	faults   []activeFault
	calm     time.Time // since when no fault or disaster has been in effect
	mistakes mistakes
}

type activeFault struct {
	server string
	until  time.Time
	end    func()
}

const foundingVersion = "v1.36.8"

func (s schedule) run(t *testing.T) {
	inLife(t, s, func(_ *testing.T, l *life) {
		for _, step := range s.steps {
			l.rand = rand.New(rand.NewPCG(step.choice, 0))
			l.log("%s", step.name)
			step.do(l)
			l.live(step.then)
		}
	})
}

// inLife forms a cluster, runs events, and requires that a good file then reaches every server.
func inLife(t *testing.T, s schedule, events func(*testing.T, *life)) {
	inWorld(t, 3, 2, func(t *testing.T, w *world) {
		l := newLife(w, s)
		defer func() {
			if t.Failed() {
				t.Log(strings.Join(l.history, "\n"))
			}
		}()
		events(t, l)
		l.converge()
	})
}

func newLife(w *world, s schedule) *life {
	text := strings.NewReplacer("expect: 1, controlPlanes: 1", "expect: 5, controlPlanes: 3", "v1.37.0", foundingVersion).Replace(growing)
	text = strings.Replace(text, "  network: {", `  network: {firewall: {mode: "on"}, `, 1)
	switch s.endpoint {
	case "link":
		text = strings.Replace(text, "on: control-planes", "on: control-planes, via: link", 1)
	case "local":
		text = strings.NewReplacer(`"203.0.113.10:6443"`, `{address: "api.lab.internal:6443", local: true}`, ", elasticIPs: [{address: 203.0.113.10/32, on: control-planes}]", "").Replace(text)
	}
	c, err := rollout.ParseSpec("the founding file", text)
	if err != nil {
		w.t.Fatal(err)
	}
	l := &life{keptCluster: &keptCluster{w, c}, endpoint: s.endpoint}
	w.cluster, w.watchEvery, w.onStart, w.onJoin = c, time.Hour, l.agentStarts, l.controlPlaneJoins
	w.turns.allowed, w.joinTurnLasts = 2, 3*time.Minute
	w.book.vault.encrypts, w.book.configMaps = true, map[string]versioned{}
	for _, server := range w.servers {
		server.state, _, _ = election.Settle(nil, election.FromSpec(c.Spec), server.state.Hardware, server.inst)
		if l.install(server); s.newWorkers && server.name[0] == 'w' {
			server.upkept.runc.version = goodRunc
		}
	}
	w.form()
	l.on("cp1", func(*upkept) { w.recordVersion(foundingVersion) })
	w.pass(30 * time.Second)
	w.fill()
	l.calm = time.Now()
	return l
}

func (l *life) log(format string, args ...any) {
	l.history = append(l.history, time.Now().UTC().Format(time.TimeOnly)+" "+fmt.Sprintf(format, args...))
}

// live lets time pass, ends the faults that are due, and checks the rules.
func (l *life) live(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		l.pass(min(3*time.Second, time.Until(end)))
		l.endFaults(time.Now())
		if l.checkRules(); l.t.Failed() {
			l.t.FailNow()
		}
	}
}

func (l *life) endFaults(by time.Time) {
	l.faults = slices.DeleteFunc(l.faults, func(f activeFault) bool {
		if l.calm = time.Now(); f.until.After(by) {
			return false
		}
		l.log("the fault on %s ends", f.server)
		f.end()
		return true
	})
}

func (l *life) endAllFaults() { l.endFaults(time.Now().Add(24 * time.Hour)) }

// members returns the names of the servers that have not been told to leave.
func (l *life) members() (names []string) {
	for _, s := range l.servers {
		if !s.Done(StepLeaving) && !s.Done(StepLeft) {
			names = append(names, s.name)
		}
	}
	slices.Sort(names)
	return names
}

// converge ends all faults. The operator then applies a good file and follows the advice in status,
// without logging in to any server.
func (l *life) converge() {
	l.endAllFaults()
	l.live(2 * time.Minute)
	l.checkDifferencesAreReported()

	for round := 0; round == 0 || round < 3 && l.needsOperator(); round++ {
		l.applyGoodFile(round > 0)
		for time.Since(l.applied) < time.Hour && !l.needsOperator() {
			if l.live(15 * time.Second); l.complaints() == "" && l.differences() == nil {
				return
			}
		}
	}
	l.t.Fatalf("the cluster does not converge on revision %d:\n%v\nstatus:\n%s", l.revision, l.differences(), l.complaints())
}
