package keys

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/member"
)

func keysOf(t *Store) Members { return Members{t} }

// talk says whether two members accept each other on the agent port.
func talk(a, b *Store) error {
	return errors.Join(handshake(a.AgentClientConfig(b.self.Inst), b.AgentServerConfig()), handshake(b.AgentClientConfig(a.self.Inst), a.AgentServerConfig()))
}

func handOver(t *testing.T, from, to *Store, controlPlane bool) {
	t.Helper()
	keys, err := keysOf(from).Export(controlPlane)
	if err == nil {
		err = keysOf(to).Import(keys)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// The door closes and the agent CA is replaced twice, with a restart after every step. Members that
// are one step apart talk; afterwards the former CA's key opens nothing.
func TestMemberKeys(t *testing.T) {
	plane, pin := leading(t, t.TempDir(), id("1"))
	worker, sleeper, removed := trustAt(t, t.TempDir(), trustSpec, id("2")), trustAt(t, t.TempDir(), trustSpec, id("3")), trustAt(t, t.TempDir(), trustSpec, id("4"))
	for _, s := range []*Store{worker, sleeper, removed} {
		enrolSelf(t, plane, s, s.self.Inst, pin)
	}
	if ca, err := plane.AgentCA(); err != nil || removed.AdoptAgentCA(ca, pin) != nil {
		t.Fatal("a second control plane does not get the CA", err)
	}
	var gossip [][]byte
	for ca := range 3 {
		for _, step := range []member.KeyStep{member.KeysAccept, member.KeysUse, member.KeysSettled} {
			state := member.KeyState{CA: ca, Serial: uint64(ca + 1), Closed: true, Rotates: ca > 0 && step != member.KeysSettled, Step: step}
			if err := keysOf(plane).Advance(state); err != nil {
				t.Fatal(err)
			}
			if plane = trustAt(t, plane.dir, trustSpec, id("1")); keysOf(plane).Stale() {
				enrolSelf(t, plane, plane, id("1"), pin)
			}
			if err := talk(plane, worker); err != nil {
				t.Fatalf("%+v, the worker a step behind: %v", state, err)
			}
			handOver(t, plane, worker, false)
			if worker = trustAt(t, worker.dir, trustSpec, id("2")); keysOf(worker).Stale() {
				enrolSelf(t, plane, worker, id("2"), pin)
			}
			if err := talk(plane, worker); err != nil || worker.CanSign() || keysOf(worker).State() != state {
				t.Fatalf("%+v: the worker has %+v, signs: %v; %v", state, keysOf(worker).State(), worker.CanSign(), err)
			}
		}
		now := worker.MemberKeys().Gossip
		if len(now) != 1 || len(now[0]) != 32 || slices.ContainsFunc(gossip, func(k []byte) bool { return bytes.Equal(k, now[0]) }) {
			t.Errorf("with CA %d gossip has %d keys, or one that it had", ca, len(now))
		}
		gossip = append(gossip, now...)
	}
	if bytes.Contains(read(t, worker.dir, MemberKeysFile), []byte("caKeys")) || slices.Contains(files(t, plane.dir), AgentCAKeyFile) {
		t.Error("the worker has the key of a CA, or the control plane that of the first")
	}

	if talk(plane, sleeper) == nil || talk(worker, removed) == nil {
		t.Error("a certificate of the first CA is still good")
	}
	enrolSelf(t, plane, sleeper, id("3"), pin)
	if handOver(t, plane, sleeper, false); talk(sleeper, worker) != nil || !bytes.Equal(sleeper.MemberKeys().Gossip[0], gossip[2]) {
		t.Error("the worker that slept is not back")
	}
	// The control plane that was removed leads a member neither back nor aside.
	csr, _ := worker.CSR()
	for ca := range 4 {
		for _, step := range []member.KeyStep{member.KeysAccept, member.KeysUse, member.KeysSettled}[:min(ca, 1)*3] {
			if err := keysOf(removed).Advance(member.KeyState{CA: ca, Serial: 9, Rotates: step != member.KeysSettled, Step: step}); err != nil {
				t.Fatal(err)
			}
		}
		e, err := removed.Sign(agent.Caller{Inst: id("2"), HW: id("b")}, csr)
		if keys, _ := keysOf(removed).Export(false); err != nil || worker.Install(e, pin) == nil || keysOf(worker).Import(keys) == nil && ca > 1 {
			t.Errorf("the worker follows its CA %d (%v)", ca, err)
		}
	}
}
