package bootstrap

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/door"
	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/member"
)

// keysOf are those with which the API servers run, by server.
func (w *world) keysOf() map[string]string {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.book.vault.look(w)
	keys := map[string]string{}
	for name, k := range w.book.vault.on {
		keys[name] = k.runs.String()
	}
	return keys
}

// fill has each API server write some Secrets.
func (w *world) fill() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.book.vault.secrets = map[string]string{}
	for i := range 5 {
		for _, k := range w.book.vault.on {
			w.book.vault.secrets[fmt.Sprint("secret-", i)] = k.runs.Writes()
		}
	}
}

// wantOneKey checks that all API servers have the same key, that every Secret is encrypted
// with it, and returns its name.
func (w *world) wantOneKey(t *testing.T, planes int) string {
	t.Helper()
	keys := w.keysOf()
	one := ""
	for _, k := range keys {
		one = strings.Trim(k, "[]")
	}
	for name, k := range keys {
		if k != "["+one+"]" || one == "" || len(keys) != planes {
			t.Errorf("%s has %s, all: %v", name, k, keys)
		}
	}
	for name, key := range w.book.vault.secrets {
		if key != one {
			t.Errorf("the Secret %s is encrypted with %q, the API servers have %q", name, key, one)
		}
	}
	return one
}

// rotateKeys does what the command does, on one server after the other.
func (w *world) rotateKeys(t *testing.T, begin bool, on ...string) (last Rotation, err error) {
	t.Helper()
	for i := range 300 {
		last, err = w.named(on[i%len(on)]).server().RotateEncryption(t.Context(), true, begin)
		if begin = begin && last.Step == ""; err != nil || last.Done {
			return last, err
		}
		w.pass(2 * time.Second)
	}
	t.Fatalf("the rotation does not end: %+v", last)
	return last, nil
}

// The first control plane makes the key, and the others get it before they join: also one
// that comes later, and one that was reinstalled. A cluster without the key has none.
func TestControlPlanesGetTheKeysOfSecrets(t *testing.T) {
	inWorld(t, 3, 1, func(t *testing.T, w *world) {
		w.book.vault.encrypts = true
		w.form()
		w.fill()
		first := w.wantOneKey(t, 3)
		w.powerOff("cp3")
		w.boot("cp3")
		w.formed(5*time.Minute, "cp3")
		if now := w.wantOneKey(t, 3); now != first {
			t.Errorf("after a reboot the key is %s, before %s", now, first)
		}
		w.powerOff("cp3")
		w.reborn("cp3")
		delete(w.book.vault.on, "cp3") // with its disk
		w.boot("cp3")
		w.formed(door.ReplaceAfter+5*time.Minute, "cp3")
		if now := w.wantOneKey(t, 3); now != first {
			t.Errorf("after it was reinstalled the key is %s, before %s", now, first)
		}
		// Nobody but control planes gets it.
		worker := w.named("w1").agent().session.Self
		reply, err := w.named("cp1").server().Encryption(t.Context(), agent.Caller{Inst: worker.Inst, HW: worker.HW}, agent.EncryptionRequest{PublicKey: []byte("w1")})
		if !errors.Is(err, agent.ErrRefused) || len(reply.Sealed) > 0 {
			t.Errorf("a worker got %+v, %v", reply, err)
		}
		if err := w.named("cp1").server().SetEncryption(t.Context(), agent.Caller{Inst: worker.Inst, HW: worker.HW}, agent.NewEncryption{}); !errors.Is(err, agent.ErrRefused) {
			t.Errorf("a worker gives keys: %v", err)
		}
	})
	inCluster(t, 3, 1, func(t *testing.T, w *world, _ []string) {
		for name, keys := range w.keysOf() {
			if keys != "[]" {
				t.Errorf("%s has the keys %s", name, keys)
			}
		}
	})
}

// An agent of an earlier release hears what is wrong before it takes the turn to join, and
// nobody waits for it. Where Secrets are not encrypted it joins.
func TestAgentThatDoesNotKnowKeysOfSecrets(t *testing.T) {
	inWorld(t, 3, 1, func(t *testing.T, w *world) {
		w.book.vault.encrypts = true
		w.book.vault.unaware = "cp3"
		w.boot("cp1", "cp2", "w1")
		w.formed(10*time.Minute, "cp1", "cp2", "w1")
		w.boot("cp3")
		w.pass(5 * time.Minute)
		st := w.named("cp3").agent().session.Board.Read()
		const want = "this cluster encrypts Secrets, but the agent on cp3 is too old"
		if st.Phase == member.Ready || !strings.Contains(st.Problem, want) {
			t.Errorf("phase %s, waits for %q, problem %q", st.Phase, st.Waiting, st.Problem)
		}
		if w.holder != "" {
			t.Errorf("%s holds the turn to join", w.holder)
		}
		w.powerOff("cp3")
		w.book.vault.unaware = "" // with new user-data
		w.boot("cp3")
		w.formed(5*time.Minute, "cp3")
		w.wantOneKey(t, 3)
	})
	inWorld(t, 3, 0, func(_ *testing.T, w *world) {
		w.book.vault.unaware = "cp3"
		w.form()
	})
}

// Whoever is asked goes on with a rotation, and finishes it.
func TestRotateTheKeyOfSecrets(t *testing.T) {
	for _, encrypted := range []bool{true, false} {
		t.Run(fmt.Sprintf("encrypted before: %t", encrypted), func(t *testing.T) {
			inWorld(t, 3, 1, func(t *testing.T, w *world) {
				w.book.vault.encrypts = encrypted
				w.form()
				w.fill()
				before := w.keysOf()["cp1"]
				look, err := w.named("cp2").server().RotateEncryption(t.Context(), false, true)
				if err != nil || look.Done || look.Step != "" || w.keysOf()["cp1"] != before {
					t.Errorf("only looking: %+v, %v", look, err)
				}
				w.book.vault.fails = 1
				if _, err := w.rotateKeys(t, true, "cp1"); err == nil || !strings.Contains(err.Error(), "request timed out") {
					t.Errorf("a page of Secrets that cannot be written: %v", err)
				}
				last, err := w.rotateKeys(t, false, "cp2", "cp3")
				if err != nil || last.Step != encryption.Settled {
					t.Errorf("%+v, %v", last, err)
				}
				if now := w.wantOneKey(t, 3); "["+now+"]" == before || !strings.Contains(last.State, now) {
					t.Errorf("the key was %s, is %s; %+v", before, now, last)
				}
				if w.holder != "" {
					t.Errorf("%s still holds the turn", w.holder)
				}
			})
		})
	}
}

// Nothing changes while a control plane does not take part, and it is named. One that has
// not joined gets the keys when it does.
func TestRotationNeedsEveryControlPlane(t *testing.T) {
	inWorld(t, 3, 0, func(t *testing.T, w *world) {
		w.book.vault.encrypts = true
		w.form()
		w.fill()
		before := w.keysOf()
		w.powerOff("cp3")
		_, err := w.rotateKeys(t, true, "cp1")
		if !errors.Is(err, agent.ErrNotReady) || !strings.Contains(err.Error(), "these are unavailable: cp3 (") || fmt.Sprint(w.keysOf()) != fmt.Sprint(before) {
			t.Errorf("%v, the keys are %v", err, w.keysOf())
		}
		w.boot("cp3")
		w.formed(5*time.Minute, "cp3")
		// It goes again in the middle.
		if r, err := w.named("cp1").server().RotateEncryption(t.Context(), true, true); err != nil || r.Step != encryption.Spread {
			t.Fatalf("%+v, %v", r, err)
		}
		w.powerOff("cp3")
		if _, err := w.rotateKeys(t, true, "cp2"); err == nil || !strings.Contains(err.Error(), "cp3") {
			t.Errorf("%v", err)
		}
		w.boot("cp3")
		w.formed(5*time.Minute, "cp3")
		if _, err := w.rotateKeys(t, true, "cp3"); err != nil {
			t.Error(err)
		}
		w.wantOneKey(t, 3)
	})
}

// What else this server does in its turn to join is not cut short.
func TestRotationWaitsForOwnTurn(t *testing.T) {
	inWorld(t, 2, 0, func(t *testing.T, w *world) {
		w.book.vault.encrypts = true
		w.form()
		server := w.named("cp1").server()
		directory := w.named("cp1").agent().session.Directory
		turn, err := directory.AcquireTurn(t.Context(), "certificates")
		if err != nil || !turn.Granted {
			t.Fatalf("%+v, %v", turn, err)
		}
		r, err := server.RotateEncryption(t.Context(), true, true)
		if err != nil || r.Step != "" || !strings.HasPrefix(r.State, "Waiting for cp1,") || w.holder == "" {
			t.Errorf("%+v, %v; the turn has %q", r, err, w.holder)
		}
		directory.ReleaseTurn(t.Context(), turn)
		if _, err := w.rotateKeys(t, true, "cp1"); err != nil {
			t.Error(err)
		}
	})
}

// Keys that come too late, or lack the one in use, are not taken.
func TestKeysOfSecretsAreCompared(t *testing.T) {
	inWorld(t, 2, 0, func(t *testing.T, w *world) {
		w.book.vault.encrypts = true
		w.form()
		server := w.named("cp1").server()
		from := agent.Caller{Inst: w.named("cp2").inst, HW: w.named("cp2").state.Hardware.HW}
		stands, err := server.Encryption(t.Context(), from, agent.EncryptionRequest{PublicKey: []byte("cp2")})
		if err != nil || !stands.Serves || !stands.Loaded || len(stands.Sealed) == 0 {
			t.Fatalf("%+v, %v", stands, err)
		}
		other, _ := encryption.New().Configuration()
		before := w.keysOf()["cp1"]
		for _, row := range []struct {
			r    agent.NewEncryption
			want string
		}{
			{agent.NewEncryption{Sealed: stands.Sealed, Was: "another"}, "were changed concurrently"},
			{agent.NewEncryption{Sealed: other, Was: stands.Sum}, "which is missing from the new keys"},
			{agent.NewEncryption{Sealed: []byte("kind: Pod"), Was: stands.Sum}, "parsing the Secrets encryption keys from another control plane"},
		} {
			if err := server.SetEncryption(t.Context(), from, row.r); err == nil || !strings.Contains(err.Error(), row.want) || w.keysOf()["cp1"] != before {
				t.Errorf("%v, want %q", err, row.want)
			}
		}
	})
}

// A control plane whose disk went back to before the switch encrypts with the former key
// again: what it wrote is encrypted anew before that key goes.
func TestRotationAfterAnOldFileCameBack(t *testing.T) {
	inWorld(t, 3, 0, func(t *testing.T, w *world) {
		w.book.vault.encrypts = true
		w.form()
		w.fill()
		server := w.named("cp1").server()
		var former encryption.Keys
		for begin, rewritten := true, false; !rewritten; begin = false {
			r, err := server.RotateEncryption(t.Context(), true, begin)
			rewritten = allRewritten(r)
			if err != nil {
				t.Fatal(err)
			}
			if r.Step == encryption.Switch && former.None() {
				former = w.book.vault.on["cp3"].runs // which loads the next ones later
			}
			w.pass(2 * time.Second)
		}
		cp3 := w.book.vault.on["cp3"]
		cp3.file, cp3.runs, cp3.reads = former, former, time.Time{}
		w.book.vault.secrets["secret-0"] = former.Writes()
		// Another one has all of them switch, and stops.
		for r := (Rotation{}); r.Step != encryption.Switch; w.pass(2 * time.Second) {
			var err error
			if r, err = w.named("cp2").server().RotateEncryption(t.Context(), true, false); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := w.rotateKeys(t, false, "cp1"); err != nil {
			t.Error(err)
		}
		if now := w.wantOneKey(t, 3); now == former.Writes() {
			t.Errorf("the key is still %s", now)
		}
	})
}

// allRewritten reports whether a step of a rotation has re-encrypted the last Secret.
func allRewritten(r Rotation) bool {
	return r.Step == encryption.Rewrite && strings.HasSuffix(r.State, " 0 remaining.")
}
