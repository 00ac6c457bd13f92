package election

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/cluster"
)

// TestReconfigured: a server whose user-data changed after its first promise
// stops voting, learns the decree, and forgets the difference once sealed.
func TestReconfigured(t *testing.T) {
	w := newWorld(t, 4, cluster.QuorumSafe)
	w.bootAll()
	w.step(w.servers[0], Fitness{LeaderFit: true})
	w.meet(w.servers...)
	w.quiet()
	w.wantPhases("leader leader leader leader")
	late := w.servers[3]
	late.up = false
	late.cfg = testConfig(10, cluster.QuorumSafe)
	w.bootUp(late)
	w.meet(w.servers...)
	if got := late.core.Explain(); !strings.Contains(got, "this server first booted with spec.servers.expect: 4") {
		t.Errorf("Explain = %q", got)
	}
	w.step(w.servers[0], Fitness{LeaderFit: true, GoFit: true})
	w.run(time.Minute)
	w.wantPhases("go go go go")
	if diff := cmp.Diff([]string{"cp3 has spec.servers.expect: 10, but this server has 4: the two servers ignore each other's votes; render the user-data once for all servers, and reinstall the server whose user-data differs"},
		w.servers[0].core.Problems()); diff != "" {
		t.Error(diff)
	}
	w.step(w.servers[0], InitDone{})
	w.run(time.Minute)
	w.wantPhases("sealed sealed sealed sealed")
	if diff := cmp.Diff([]string{
		"cp0 has spec.servers.expect: 4, but this server has 10: the two servers ignore each other's votes; render the user-data once for all servers, and reinstall the server whose user-data differs",
		"the spec.servers settings in the user-data (expect, quorum or electors) differ from those used to form the cluster; they are ignored because the cluster is sealed",
	}, late.core.Problems()); diff != "" {
		t.Log(diff) // the wording of strangers depends on who wrote last; the second must be there
		if !strings.Contains(strings.Join(late.core.Problems(), "\n"), "they are ignored because the cluster is sealed") {
			t.Error("the ignored difference is not said")
		}
	}
}

// TestOtherConfigNeverCounts: votes of a server that expects another number are
// refused.
func TestOtherConfigNeverCounts(t *testing.T) {
	w := newWorld(t, 2, cluster.QuorumSafe)
	w.add(testConfig(10, cluster.QuorumSafe))
	w.bootUp(w.servers[0])
	w.bootUp(w.servers[2])
	w.meet(w.servers[0], w.servers[2])
	w.run(time.Hour)
	w.wantPhases("forming off forming")
	if got := w.servers[2].core.Problems(); len(got) != 1 || !strings.HasPrefix(got[0], "cp0 has spec.servers.expect: 2, but this server has 10") {
		t.Errorf("Problems = %q", got)
	}
}

// TestSurplus: one too many is named; too many stop the vote.
func TestSurplus(t *testing.T) {
	w := newWorld(t, 3, cluster.QuorumSafe) // q = 3: up to 5 servers are safe
	for range 3 {
		w.add(testConfig(3, cluster.QuorumSafe))
	}
	w.bootAll()
	w.meet(w.servers...)
	w.run(time.Hour)
	w.wantPhases("forming forming forming forming forming forming")
	want := "6 servers share this user-data, but spec.servers.expect is 3: cp0, cp1, cp2, cp3, cp4, cp5; voting is suspended with more than 5 servers: " +
		"power off the surplus servers, or list the voters in spec.servers.electors"
	if diff := cmp.Diff([]string{want}, w.servers[4].core.Problems()); diff != "" {
		t.Error(diff)
	}
	if got := w.servers[4].core.Explain(); got != "this server cannot vote: "+want {
		t.Errorf("Explain = %q", got)
	}
	w.servers[5].up = false
	w.meet(w.servers[:5]...)
	w.quiet()
	w.wantPhases("go go go go go off")
	if got := w.servers[0].core.Problems(); len(got) != 1 || !strings.HasPrefix(got[0], "5 servers share") {
		t.Errorf("Problems = %q", got)
	}
}

// TestElectors: only those named vote; a server pasted twice changes nothing.
func TestElectors(t *testing.T) {
	cfg := FromSpec(cluster.Spec{ID: testSpec, Servers: cluster.Servers{Expect: 6, Electors: []string{"hw03", "hw02", "hw01"}}})
	w := &world{t: t, goHeld: map[string]bool{}}
	for range 8 {
		w.add(cfg)
	}
	w.bootUp(w.servers[0])
	w.bootUp(w.servers[7])
	w.bootUp(w.servers[1])
	w.meet(w.servers[0], w.servers[7], w.servers[1])
	w.run(time.Minute)
	w.wantPhases("forming forming off off off off off forming")
	if got := w.servers[0].core.Explain(); !strings.Contains(got, "not in spec.servers.electors and is waiting for the electors: 3 of 3 votes needed, 1 present, missing: hardware hw02, hardware hw03 (present: cp1);") {
		t.Errorf("Explain = %q", got)
	}
	w.bootAll()
	w.meet(w.servers...)
	w.run(5 * time.Second)
	w.wantPhases("go go go go go go go go")
	if l := w.servers[0].core.Decree().Leader; l.Name != "cp1" {
		t.Errorf("leader is %s, expected cp1, the lowest elector", l.Name)
	}
}

// TestDoubledHardware: two live instances of one hardware id do not vote.
func TestDoubledHardware(t *testing.T) {
	w := newWorld(t, 4, cluster.QuorumSafe)
	w.servers[3].hw = "hw02"
	w.bootAll()
	w.meet(w.servers...)
	w.run(time.Hour)
	w.wantPhases("forming forming forming forming")
	if d := w.servers[0].core.Decree(); d.Votes != 2 {
		t.Errorf("%d votes, expected 2", d.Votes)
	}
	if got := w.servers[3].core.Explain(); !strings.HasPrefix(got, "this server cannot vote: two running instances have the hardware ID hw02") {
		t.Errorf("Explain = %q", got)
	}
}

// TestTwin: one instance at two addresses stops.
func TestTwin(t *testing.T) {
	w := newWorld(t, 1, cluster.QuorumSafe)
	w.add(testConfig(1, cluster.QuorumSafe))
	w.bootUp(w.servers[0])
	w.wantPhases("go off")
	if !w.servers[0].core.Decree().GoConfirmed {
		t.Fatal("GO does not stand")
	}
	s := w.servers[0]
	w.step(s, View{Peers: []Peer{{Inst: s.disk.Inst, HW: s.hw, Name: "cp0", Address: w.servers[1].self.Address}}})
	if s.core.Decree().GoConfirmed {
		t.Error("GO stands though a copy of this disk runs elsewhere")
	}
	if got := s.core.Problems(); len(got) != 1 || !strings.Contains(got[0], "is also running at 10.0.0.2") {
		t.Errorf("Problems = %q", got)
	}
}

// TestEvidence: traces of a cluster without a decree forbid the vote.
func TestEvidence(t *testing.T) {
	w := newWorld(t, 1, cluster.QuorumSafe)
	s := w.servers[0]
	s.core, s.up = New(s.cfg, s.self, State{SpecID: testSpec, Config: s.cfg.Hash(), N: 1, Hardware: Hardware{HW: s.hw}, Inst: "i1"}), true
	w.step(s, Evidence{What: "there is etcd data in /var/lib/etcd"})
	w.step(s, Candidate{Leader{HW: s.hw, Inst: "i1", Name: "cp0", Address: s.self.Address, CAHash: "c", AgentCAHash: "a"}})
	w.step(s, Fitness{LeaderFit: true, GoFit: true})
	w.step(s, Start{Boot: "b"})
	w.run(time.Hour)
	w.wantPhases("forming")
	if got := s.core.Explain(); !strings.Contains(got, "no decree found on this disk, but there is etcd data in /var/lib/etcd: this server cannot vote") {
		t.Errorf("Explain = %q", got)
	}
}

// TestForeign: a state of another cluster is not touched.
func TestForeign(t *testing.T) {
	w := newWorld(t, 1, cluster.QuorumSafe)
	s := w.servers[0]
	w.bootUp(s)
	before := s.disk
	s.cfg.SpecID = "another"
	w.bootUp(s)
	w.run(time.Hour)
	if diff := cmp.Diff(before, s.disk, addresses); diff != "" {
		t.Errorf("the state was written: %s", diff)
	}
	if got := s.core.Problems(); len(got) != 1 || !strings.Contains(got[0], "no changes were made; to use this server in this cluster") {
		t.Errorf("Problems = %q", got)
	}
}

// TestWipedMeetsSealed: a server without memory believes a majority only.
func TestWipedMeetsSealed(t *testing.T) {
	w := formed(t, 5)
	w.step(w.servers[0], InitDone{Endpoint: "e:6443"})
	w.quiet()
	s := w.servers[4]
	s.wipe()
	w.bootUp(s)
	w.meet(w.servers[0], w.servers[1], s)
	w.run(time.Hour)
	w.wantPhases("sealed sealed sealed sealed forming")
	if got := s.core.Explain(); !strings.Contains(got, "will join once 3 servers confirm the cluster (2 so far)") {
		t.Errorf("Explain = %q", got)
	}
	w.meet(w.servers...)
	w.run(20 * time.Second)
	w.wantPhases("sealed sealed sealed sealed sealed")
	if d := s.core.Decree(); d.Leader.Name != "cp0" || d.Mine {
		t.Errorf("decree %+v", d)
	}
	if len(w.goHeld) != 1 {
		t.Errorf("GO was held by %v", w.goHeld)
	}
}

// TestSealedMustMatch: sealed with another CA than the decree's is a
// contradiction, not news.
func TestSealedMustMatch(t *testing.T) {
	w := formed(t, 2)
	s := w.servers[1]
	m := s.core.headerForTest(Message{Kind: MsgTell})
	m.Sealed = Sealed{CAHash: "sha256:other"}
	w.step(s, Received{From: Sender{Inst: w.servers[0].disk.Inst, HW: "hw00"}, Message: m})
	w.wantPhases("go go")
	if got := s.core.Problems(); len(got) != 1 || !strings.Contains(got[0], "is sealed with CA sha256:other, but the decree for epoch 0 has CA sha256:ca-inst001") {
		t.Errorf("Problems = %q", got)
	}
}

// TestInitDoneNeedsGo: only the GO holder seals.
func TestInitDoneNeedsGo(t *testing.T) {
	w := formed(t, 2)
	w.step(w.servers[1], InitDone{Endpoint: "e:6443"})
	w.quiet()
	w.wantPhases("go go")
	if diff := cmp.Diff([]string{"not sealing the cluster: kubeadm init was reported as complete, but this server does not hold GO"}, w.servers[1].notes); diff != "" {
		t.Error(diff)
	}
}

// TestVotesOfDoubledHardware: a vote that did not count while its hardware lived
// twice counts when the double is gone, without being asked for again.
func TestVotesOfDoubledHardware(t *testing.T) {
	w := newWorld(t, 3, cluster.QuorumSafe)
	twin := w.add(testConfig(3, cluster.QuorumSafe))
	twin.hw = w.servers[2].hw
	w.bootAll()
	w.meet(w.servers[:3]...)
	w.step(w.servers[0], w.view(w.servers[0], w.servers))
	w.quiet()
	w.wantPhases("forming forming forming forming")
	twin.up = false
	w.meet(w.servers...)
	w.quiet()
	w.wantPhases("go go go off")
}
