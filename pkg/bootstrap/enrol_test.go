package bootstrap

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
)

// Whoever has the user-data can call in any server's name; only the key that the
// server enrolled with first gets certificates, whichever control plane is asked.
func TestEnrolmentBindsTheKey(t *testing.T) {
	inWorld(t, 2, 1, func(t *testing.T, w *world) {
		all := []string{"cp1", "cp2", "w1"}
		w.named("w1").installFails = 2 // enrols again with the key that is bound
		w.boot(all...)
		w.formed(5*time.Minute, all...)
		leader := w.inits[0]
		for _, signer := range all[:2] {
			for _, victim := range all {
				s := w.named(victim)
				from := agent.Caller{Inst: s.inst, HW: s.state.Hardware.HW, Address: s.address}
				enrol := func(key string) error {
					_, err := w.named(signer).server().Enrol(t.Context(), from, agent.EnrolRequest{CSR: []byte(s.inst + "/" + key)})
					return err
				}
				if err := enrol("key of a liar"); !errors.Is(err, agent.ErrRefused) || !strings.Contains(err.Error(), "is impersonating it") {
					t.Errorf("%s signed for %s with another key: %v", signer, victim, err)
				}
				if err := enrol(s.key); (err == nil) != (victim != leader) {
					t.Errorf("%s enrolled at %s again with its own key: %v; only GO's holder, which signs for itself, is refused", victim, signer, err)
				}
			}
		}
		if got := w.bound[w.named(leader).inst]; got != "key-of-"+leader {
			t.Errorf("GO's holder is bound to %q, expected its own key", got)
		}
	})
}

// Without the directory nobody knows which key an instance enrolled with.
func TestEnrolmentWaitsForTheDirectory(t *testing.T) {
	inWorld(t, 1, 1, func(t *testing.T, w *world) {
		w.named("cp1").directoryFails = true
		w.boot("cp1", "w1")
		w.pass(time.Minute)
		if s := w.named("w1"); s.Enrolled() || !strings.Contains(s.agent().session.Board.Read().Problem, "the directory on this server is unavailable") {
			t.Errorf("enrolled %v with no directory, problem %q", s.Enrolled(), s.agent().session.Board.Read().Problem)
		}
		w.mu.Lock()
		w.named("cp1").directoryFails = false
		w.mu.Unlock()
		w.formed(5*time.Minute, "cp1", "w1")
	})
}
