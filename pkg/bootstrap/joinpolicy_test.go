package bootstrap

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/formation"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/joinpolicy"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/door"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/invitation"
	"github.com/mustermetal/muster/pkg/member"
)

var inviteKey = base64.StdEncoding.EncodeToString(make([]byte, 32))

// behindDoor runs a test in a cluster that says by: known, once its gossip has the member key.
// Its servers have TPMs unless before takes them. Those that it names stay off.
func behindDoor(t *testing.T, controlPlanes, workers int, before func(w *world) (off []string), test func(t *testing.T, w *world, on []string)) {
	t.Helper()
	inWorld(t, controlPlanes, workers, func(t *testing.T, w *world) {
		public, err := invitation.Public(inviteKey)
		if err != nil {
			t.Fatal(err)
		}
		w.watchEvery, w.cluster.Spec.Servers.Enrol = time.Hour, cluster.Enrol{By: cluster.EnrolKnown, Inviters: []string{public}}
		var on []string
		for _, s := range w.servers {
			s.tpm, on = "TPM of "+s.name, append(on, s.name)
		}
		if before != nil {
			off := before(w)
			on = slices.DeleteFunc(on, func(name string) bool { return slices.Contains(off, name) })
		}
		slices.Sort(on)
		w.boot(on...)
		w.formed(10*time.Minute, on...)
		w.awaitKeys(member.KeyState{Serial: 1, Closed: true}, on...)
		test(t, w, on)
	})
}

func (w *world) awaitKeys(want member.KeyState, names ...string) {
	w.t.Helper()
	w.until(3*time.Minute, fmt.Sprintf("the keys %+v", want), func() error {
		for _, name := range names {
			if got := w.named(name).keys.State(); got != want {
				return fmt.Errorf("%s has %+v", name, got)
			}
		}
		return nil
	})
}

// stranger is one more server with the whole user-data.
func (w *world) stranger(name string) *testServer {
	w.mu.Lock()
	defer w.mu.Unlock()
	own := name
	for _, s := range w.servers {
		if s.name == name { // the test still tells them apart
			own = fmt.Sprint(name, "-", len(w.servers))
		}
	}
	s := w.joiner(own, "")
	s.device.Hostname = name
	return s
}

// invite gives a server joining user-data with an invitation for one.
func (w *world) invite(s *testServer, id byte, valid time.Duration) {
	s.joinCA = w.named(w.inits[0]).caHash()
	i := invitation.Invitation{ID: [8]byte{id}, Until: time.Now().Add(valid).Unix(), Servers: 1}
	text, err := i.Sign(inviteKey, invitation.Cluster{SpecID: w.cluster.Spec.ID, CA: s.joinCA})
	if err != nil {
		w.t.Fatal(err)
	}
	s.invitation = cluster.Secret(text)
}

// awaitKnock waits until a server says that it waits for approval, and a control plane that it does.
func (w *world) awaitKnock(s *testServer, why string) {
	w.t.Helper()
	w.awaitProblem(s.name, why)
	fingerprint := member.Fingerprint(s.key)
	if st := s.agent().session.Board.Read(); !strings.Contains(st.Problem, "is waiting for approval") || !strings.Contains(st.Waiting, fingerprint) || s.Enrolled() {
		w.t.Errorf("%s (enrolled: %v) waits for %q, problem %q", s.name, s.Enrolled(), st.Waiting, st.Problem)
	}
	for _, k := range w.status(w.inits[0]).Door.Knocks {
		if k.Fingerprint == fingerprint && k.Address == s.address && k.HW == s.state.Hardware.HW && !k.Since.IsZero() {
			return
		}
	}
	if w.named(w.inits[0]).running {
		w.t.Errorf("the control plane does not list %s: %+v", fingerprint, w.status(w.inits[0]).Door)
	}
}

// A day after the cluster has formed, no way of asking with the whole user-data gets a
// certificate, whether a control plane's place is free or not.
func TestUserDataOpensNothing(t *testing.T) {
	posesAs := func(name string) func(*world, *testServer) {
		return func(w *world, s *testServer) {
			s.device.Hostname = name
			s.state, _, _ = election.Settle(nil, election.FromSpec(w.cluster.Spec), w.named(name).state.Hardware, s.inst)
		}
	}
	ways := []struct {
		name, why string
		ask       func(w *world, s *testServer)
	}{
		{"cp8", "admission of founding servers expired on", nil},
		{"w8", "admission of founding servers expired on", nil},
		{"cp2", "admission of founding servers expired on", nil},
		{"cp2", "the hardware ID belongs to cp2, which is still reachable", posesAs("cp2")},
		{"w1", "the hardware ID belongs to w1, which is still reachable", posesAs("w1")},
		{"cp9", "the server has no invitation", func(w *world, s *testServer) { s.joinCA = w.named(w.inits[0]).caHash() }},
		{"cp10", "the invitation has reached its limit", func(w *world, s *testServer) { w.invite(s, 1, time.Hour) }},
		{"cp11", "the invitation expired", func(w *world, s *testServer) { w.invite(s, 2, -time.Second) }},
		{"cp12", "the invitation is corrupt", func(w *world, s *testServer) { w.invite(s, 3, time.Hour); s.invitation = s.invitation[4:] }},
		{"cp13", "not signed by a key in", func(w *world, s *testServer) { w.invite(s, 4, time.Hour); s.invitation = "Z" + s.invitation[1:] }},
	}
	for _, late := range []string{"cp3", "w2"} {
		t.Run("without "+late, func(t *testing.T) {
			aged := func(w *world) []string { w.book.founded = time.Now().Add(-door.FoundingTime); return []string{late} }
			behindDoor(t, 3, 2, aged, func(t *testing.T, w *world, on []string) {
				invited := w.stranger("w7")
				w.invite(invited, 1, time.Hour)
				w.powerOn(invited)
				w.formed(2*time.Minute, invited.name)
				for _, way := range ways {
					s := w.stranger(way.name)
					if way.ask != nil {
						way.ask(w, s)
					}
					w.powerOn(s)
					w.awaitKnock(s, way.why)
					w.powerOff(s.name)
				}
				if len(w.rows) != len(on)+1 || len(w.bound) != len(on)+1 {
					t.Errorf("the directory has the rows %v and the keys %v", w.rows, w.bound)
				}
			})
		})
	}
}

// A late founding server needs nobody; the one after it an approval, which is for one key.
func TestFoundingPlaceAndApproval(t *testing.T) {
	behindDoor(t, 3, 1, func(*world) []string { return []string{"cp3"} }, func(t *testing.T, w *world, _ []string) {
		if until := w.status("cp1").Door.FoundingUntil; !until.Equal(w.book.founded.Add(door.FoundingTime)) {
			t.Errorf("status says that a place is free until %s", until)
		}
		w.boot("cp3")
		w.formed(2*time.Minute, "cp3")
		meant, other := w.stranger("w2"), w.stranger("w2")
		w.powerOn(meant)
		w.powerOn(other)
		w.awaitKnock(meant, "the server has no invitation")
		server := w.named("cp2").server()
		if _, err := server.ApproveServer(t.Context(), true, meant.state.Hardware.HW); !errors.Is(err, agent.ErrRefused) {
			t.Errorf("an approval by hardware ID: %v", err)
		}
		for _, yes := range []bool{false, true} {
			if _, err := server.ApproveKey(t.Context(), yes, member.Fingerprint(meant.key)); err != nil {
				t.Fatal(err)
			}
			if w.pass(time.Minute); meant.Enrolled() != yes {
				t.Errorf("with yes=%v it is enrolled: %v", yes, meant.Enrolled())
			}
		}
		w.formed(time.Minute, meant.name)
		w.awaitKnock(other, "the server has no invitation")
		if planes, workers := w.roles(); planes != 3 || workers != 2 {
			t.Errorf("%d control planes and %d workers", planes, workers)
		}
	})
}

func TestReinstalledBehindTheDoor(t *testing.T) {
	for _, c := range []struct{ name, had, has, why string }{
		{"w1", "", "", ""},
		{"w1", "TPM", "TPM", ""},
		{"w1", "TPM", "", "did not present the TPM recorded for w1"},
		{"cp", "", "", "no TPM was recorded"},
		{"cp", "TPM", "TPM", ""},
		{"cp", "TPM", "another", "did not present the TPM"},
		{"cp", "TPM", "copy of TPM", "rejected this server's TPM challenge response"},
	} {
		t.Run(fmt.Sprintf("%s had %q has %q", c.name, c.had, c.has), func(t *testing.T) {
			before := func(w *world) []string {
				w.cluster.Spec.Servers.Replace.After = time.Minute
				for _, s := range w.servers {
					s.tpm = c.had
				}
				return nil
			}
			behindDoor(t, 3, 1, before, func(t *testing.T, w *world, on []string) {
				name := on[slices.IndexFunc(on, func(n string) bool { return strings.HasPrefix(n, c.name) && n != w.inits[0] })]
				w.pass(joinpolicy.KeySyncInterval)
				w.powerOff(name)
				w.reborn(name)
				s := w.named(name)
				s.tpm = c.has
				w.boot(name)
				if c.why == "" {
					w.formed(4*time.Minute, on...)
					return
				}
				w.pass(3 * time.Minute)
				if w.awaitProblem(name, c.why); s.Enrolled() {
					t.Error("it has a certificate")
				}
			})
		})
	}
}

// Nobody is needed after a power cut, and a member that slept through the closing follows.
func TestCloseAndOpenByApply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newGrowing(t)
		defer w.shutdown()
		sleeper := w.joiner("w1", w.named("cp1").caHash())
		w.boot("w1")
		w.formed(2*time.Minute, "w1")
		w.powerOff("w1")
		r, err := w.apply("cp1", true, nil, "servers: {", "servers: {enrol: {by: known}, ")
		if err != nil || !strings.Contains(strings.Join(r.Next, " "), "This closes the join policy") {
			t.Fatalf("%+v, %v", r, err)
		}
		closed := member.KeyState{Serial: 1, Closed: true, Revision: 1}
		w.awaitKeys(closed, "cp1")
		w.powerOff("cp1")
		w.boot("w1", "cp1")
		w.formed(3*time.Minute, "cp1", sleeper.name)
		w.awaitKeys(closed, "w1")

		late := w.joiner("w2", sleeper.joinCA)
		w.boot("w2")
		w.awaitKnock(late, "the server has no invitation")
		if r, err = w.apply("cp1", true, nil); err != nil || !strings.Contains(strings.Join(r.Next, " "), "DANGER: this opens the join policy") {
			t.Fatalf("%+v, %v", r, err)
		}
		w.formed(3*time.Minute, "w2")
		w.awaitKeys(member.KeyState{Serial: 2, Revision: 2}, "cp1", "w1", "w2")
	})
}

// 5,000 knocks from 250 addresses write nothing, and read what one does.
func TestKnocksCostNothing(t *testing.T) {
	behindDoor(t, 1, 0, nil, func(t *testing.T, w *world, _ []string) {
		w.pass(time.Minute)
		before := w.book.reads
		for i := range 5000 {
			from := agent.Caller{Inst: fmt.Sprintf("%032x", 5000+i), HW: fmt.Sprintf("%032x", 9000+i), Address: netip.AddrFrom4([4]byte{10, 9, 9, byte(i % 250)})}
			request := agent.EnrolRequest{CSR: fmt.Appendf(nil, "%s/key %d", from.Inst, i), Knock: agent.Knock{Name: "\x1b[2J"}}
			if _, err := w.named("cp1").server().Enrol(t.Context(), from, request); !errors.Is(err, agent.ErrUnapproved) {
				t.Fatal(err)
			}
		}
		knocks := w.status("cp1").Door.Knocks
		if reads := w.book.reads - before; reads > 1 || len(w.bound) != 1 || len(knocks) != joinpolicy.MaxJoinRequests || strings.Contains(knocks[0].Name, "\x1b") {
			t.Errorf("%d reads, %d keys, %d knocks, the first %q", reads, len(w.bound), len(knocks), knocks[0].Name)
		}
		if w.pass(2 * joinpolicy.RequestTTL); len(w.status("cp1").Door.Knocks) > 0 {
			t.Error("those that have gone are still listed")
		}
	})
}

// The secret gets no vote, no list of problems and no keys.
func TestWhatTheSecretStillOpens(t *testing.T) {
	behindDoor(t, 1, 1, nil, func(t *testing.T, w *world, _ []string) {
		cp1, w1 := w.named("cp1"), w.named("w1")
		if st := cp1.server().StatusForAnybody(t.Context()); st.Health != nil || st.Door.By != "" || st.Decree != cp1.agent().session.Board.Read().Decree {
			t.Errorf("status for anybody: %+v", st)
		}
		if _, err := cp1.server().Supersede(t.Context(), false, election.Supersede{}, ""); !errors.Is(err, agent.ErrRefused) {
			t.Errorf("supersede: %v", err)
		}
		if _, err := cp1.server().Keys(t.Context(), agent.Caller{Inst: w1.inst, Key: "another"}, agent.KeysRequest{}); !errors.Is(err, agent.ErrRefused) {
			t.Errorf("the keys for a member's name with another key: %v", err)
		}
		sender, m := formation.FenceQuestion(election.Message{Kind: election.MsgTell, Name: "cp1"})
		if sender.Inst == w1.inst || m.Kind != election.MsgAsk || m.Name != "" {
			t.Errorf("the fence hears %+v of %+v", m, sender)
		}
	})
}

// A new agent CA needs every control plane, and no worker. Workers hear who was removed.
func TestRotateAgentCA(t *testing.T) {
	behindDoor(t, 3, 2, nil, func(t *testing.T, w *world, on []string) {
		server := w.named("cp1").server()
		w.powerOff("w2")
		w.powerOff("cp3")
		if _, err := server.RotateAgentCA(t.Context(), true); !errors.Is(err, agent.ErrRefused) || !strings.Contains(err.Error(), "cp3") {
			t.Errorf("without cp3: %v", err)
		}
		w.boot("cp3")
		w.formed(2*time.Minute, "cp3")
		if _, err := w.named("w1").server().RotateAgentCA(t.Context(), true); !errors.Is(err, joinpolicy.ErrOnWorker) {
			t.Errorf("on a worker: %v", err)
		}
		for _, want := range []error{nil, agent.ErrRefused} {
			if _, err := server.RotateAgentCA(t.Context(), true); !errors.Is(err, want) {
				t.Fatalf("%v, expected %v", err, want)
			}
		}
		w.awaitKeys(member.KeyState{CA: 1, Serial: 2, Closed: true}, on[:4]...)
		if _, err := server.Replace(t.Context(), true, "w2"); err != nil {
			t.Fatal(err)
		}
		if w.pass(joinpolicy.KeySyncInterval + joinpolicy.MaxViewAge); w.named("w1").keys.refuses() != 1 {
			t.Error("the worker has not heard that w2 was removed")
		}
	})
}

// What a worker's certificate gets on the agents' port, and what not.
func TestWhatAWorkerOpens(t *testing.T) {
	behindDoor(t, 1, 1, nil, func(t *testing.T, w *world, _ []string) {
		ctx, calls, plane := t.Context(), fakeCalls{w, w.named("w1")}, agent.Peer{Address: w.named("cp1").address}
		failed := func(_ any, err error) error { return err }
		for what, err := range map[string]error{
			"status": failed(calls.Status(ctx, plane)), "members": failed(calls.Members(ctx, plane)), "a token": failed(calls.JoinMaterial(ctx, plane)),
			"the members' keys": failed(calls.Keys(ctx, plane, agent.KeysRequest{})),
		} {
			if err != nil {
				t.Errorf("%s: %v", what, err)
			}
		}
		for what, err := range map[string]error{
			"the CAs":              failed(calls.Authorities(ctx, plane, agent.AuthoritiesRequest{Encryption: true})),
			"the key of Secrets":   failed(calls.Encryption(ctx, plane, agent.EncryptionRequest{})),
			"a new key of Secrets": calls.SetEncryption(ctx, plane, agent.NewEncryption{}),
			"the turn to join":     failed(calls.AcquireJoin(ctx, plane)),
			"kubeadm's edits":      failed(calls.Upkeep(ctx, plane, agent.UpkeepRequest{Step: agent.UpkeepEdits})),
			"an approval":          failed(calls.self.server().ApproveKey(ctx, true, member.Fingerprint("key"))),
		} {
			if !errors.Is(err, agent.ErrRefused) {
				t.Errorf("%s: %v", what, err)
			}
		}
		if reply, err := calls.ClaimRole(ctx, plane, agent.RoleRequest{Name: "w1", Address: calls.self.address, Eligible: true}); err != nil || reply.Role != member.Worker {
			t.Errorf("another role: %+v, %v", reply, err)
		}
	})
}

// A worker that got its role, and then slept through the first control plane's end of kubeadm init.
func TestBackBeforeItHeardOfTheSeal(t *testing.T) {
	inWorld(t, 1, 4, func(t *testing.T, w *world) {
		w.cluster.Spec.Servers.Enrol.By = cluster.EnrolKnown
		initEnds := make(chan struct{})
		w.named("cp1").initBlocks = initEnds
		w.boot("cp1", "w1", "w2", "w3", "w4")
		w.until(time.Minute, "all roles", func() error {
			if len(w.rows) < 5 {
				return fmt.Errorf("%d", len(w.rows))
			}
			return nil
		})
		w.powerOff("w4")
		close(initEnds)
		closed := member.KeyState{Serial: 1, Closed: true}
		w.awaitKeys(closed, "cp1")
		if err := w.named("w4").keys.Advance(closed); err != nil { // faster than its fence
			t.Fatal(err)
		}
		w.boot("w4")
		w.formed(2*time.Minute, "w4")
	})
}
