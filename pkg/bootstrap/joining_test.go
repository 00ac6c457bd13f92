package bootstrap

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/formation"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/units"
)

// joiner adds a server with joining user-data that pins a CA.
func (w *world) joiner(name, ca string) *testServer {
	w.add(name, len(w.servers))
	s := w.named(name)
	s.joinCA = ca
	return s
}

// Servers with joining user-data neither vote nor count while the others form,
// whatever they expect themselves. Afterwards the one that pins the cluster's CA
// joins, the other waits and says so.
func TestJoiningServers(t *testing.T) {
	inWorld(t, 1, 1, func(t *testing.T, w *world) {
		w.joiner("w8", w.named("cp1").caHash()).expect = 7
		w.joiner("w9", "sha256:another")
		w.boot("cp1", "w8", "w9")
		w.pass(time.Hour)
		w.says("cp1", member.RollCall, "no leader yet: 2 of 2 votes needed, 1 present, missing: 1 server that never responded")
		for _, name := range []string{"w8", "w9"} {
			w.says(name, member.RollCall, "this server is joining the cluster with CA "+w.named(name).joinCA+" and is waiting for a server in that cluster to become reachable; check")
		}
		w.wantNoProblem(t, "cp1", "w8", "w9")

		w.boot("w1")
		w.formed(5*time.Minute, "cp1", "w1", "w8")
		w.pass(time.Minute)
		w.says("w9", member.RollCall, "the reachable servers belong to another cluster: cp1, w1, w8: CA "+w.named("cp1").caHash())
		w.wantNoProblem(t, "cp1", "w1", "w8", "w9")
		inits, joins := w.ledger()
		slices.Sort(joins)
		if !slices.Equal(inits, []string{"cp1"}) || !slices.Equal(joins, []string{"w1", "w8"}) {
			t.Errorf("kubeadm init ran on %v, join on %v", inits, joins)
		}
		if s := w.named("w9"); s.Enrolled() {
			t.Error("w9 enrolled with a cluster that its user-data does not pin")
		}

		w.powerOff("w8")
		w.powerOff("cp1")
		w.boot("w8") // nobody has to say again that the cluster exists
		w.formed(time.Minute, "w8")
		if _, again := w.ledger(); len(again) != 2 {
			t.Errorf("after a reboot of w8: joined %v", again)
		}
	})
}

// A joining server that may lead does not, not even alone with a cluster file
// that expects one. It becomes a control plane while fewer than K have the role.
func TestJoiningControlPlanes(t *testing.T) {
	inWorld(t, 3, 1, func(t *testing.T, w *world) {
		first := w.joiner("cp4", w.named("cp1").caHash())
		first.expect = 1
		w.boot("cp4")
		w.pass(time.Hour)
		w.says("cp4", member.RollCall, "this server is joining the cluster with CA "+first.joinCA)
		if first.ownCAs != 0 {
			t.Errorf("cp4 made CAs to lead with, %d times", first.ownCAs)
		}
		w.powerOff("cp4")

		w.boot("cp1", "cp2", "w1")
		w.formed(5*time.Minute, "cp1", "cp2", "w1")
		// Which of the two leads is the election's business.
		first.joinCA = w.status("cp1").Decree.CAHash
		w.joiner("cp5", first.joinCA)
		want := map[string]member.Role{"cp4": member.ControlPlane, "cp5": member.Worker, "cp3": member.Worker}
		boot := func(name string) {
			w.boot(name)
			w.formed(5*time.Minute, name)
			if got := w.status(name).Role; got != want[name] {
				t.Errorf("%s is a %s, expected %s", name, got, want[name])
			}
		}
		boot("cp4")
		boot("cp5")
		// Those that joined are none of the expected ones, and do not know these.
		for on, want := range map[string]string{"cp1": "1 of 4 expected servers never responded", "w1": "1 of 4 expected servers never responded", "cp4": "", "cp5": ""} {
			list := w.named(on).server().Servers(t.Context())
			if last := list[len(list)-1]; (want == "") != (last.Name != "") || !strings.HasPrefix(last.Problem, want) {
				t.Errorf("the last line of status on %s is %+v", on, last)
			}
		}
		boot("cp3") // whose place nobody took
		if inits, joins := w.ledger(); len(inits) != 1 || len(joins) != 5 {
			t.Errorf("kubeadm init ran on %v, join on %v", inits, joins)
		}
	})
}

// wantNoProblem checks that servers have nothing to complain of.
func (w *world) wantNoProblem(t *testing.T, names ...string) {
	t.Helper()
	for _, name := range names {
		if st := w.status(name); strings.TrimSpace(st.Problem) != "" {
			t.Errorf("%s has the problem %q", name, st.Problem)
		}
	}
}

// A server that joined a cluster which is given up afterwards is named by the
// order, stands down, and goes over to the next one when its user-data says so.
func TestJoiningSuperseded(t *testing.T) {
	inWorld(t, 2, 2, func(t *testing.T, w *world) {
		w.boot("cp1", "w1", "w2")
		w.formed(time.Hour, "cp1", "w1", "w2")
		late := w.joiner("w8", w.named("cp1").caHash())
		w.boot("w8")
		w.formed(time.Hour, "w8")
		w.powerOff("cp1")
		w.boot("cp2")
		w.pass(time.Minute)
		order := election.Supersede{Dead: w.named("cp1").state.Hardware.HW}
		if _, err := w.named("cp2").server().Supersede(t.Context(), true, order, "w1,w2,w8"); err != nil {
			t.Fatal(err)
		}
		w.formed(10*time.Minute, "cp2")
		if st := w.status("w8"); st.Phase != member.Stopped || !late.down.Load() || !strings.Contains(st.Problem, "cp2 is the leader of epoch 1") {
			t.Errorf("w8 is in phase %s, stopped its units: %v, says %q", st.Phase, late.down.Load(), st.Problem)
		}

		w.powerOff("w8")
		late.nodeCA = "" // reset, as its sentence says
		w.boot("w8")
		w.pass(time.Minute)
		w.says("w8", member.RollCall, "this server is joining the cluster with CA "+late.joinCA)
		w.powerOff("w8")
		late.joinCA = w.named("cp2").caHash()
		w.boot("w8")
		w.formed(10*time.Minute, "w8")
	})
}

// The unit ends kubeadm and says why; an agent that gave up before would not know it.
func TestAgentWaitsForTheJoinUnit(t *testing.T) {
	unit := string(units.For(func(text string) string { return text })[layout.UnitKubeadmJoin])
	_, rest, _ := strings.Cut(unit, "\nTimeoutStartSec=")
	limit, err := time.ParseDuration(strings.Fields(rest)[0])
	if err != nil || formation.KubeadmJoinTimeout <= limit {
		t.Errorf("the agent waits %s, the unit %s, %v", formation.KubeadmJoinTimeout, limit, err)
	}
}
