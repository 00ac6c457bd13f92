package bootstrap

import (
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/joinpolicy"
	"github.com/mustermetal/muster/pkg/door"
	"github.com/mustermetal/muster/pkg/member"
)

// An approval is listed until it expires or its server joins.
func TestUnusedApprovalExpires(t *testing.T) {
	behindDoor(t, 1, 0, func(w *world) []string { w.book.founded = time.Now().Add(-door.FoundingTime); return nil }, func(t *testing.T, w *world, on []string) {
		late := w.stranger("w2")
		w.powerOn(late)
		w.awaitKnock(late, "the server has no invitation")
		w.powerOff(late.name)
		fingerprint := member.Fingerprint(late.key)
		approve := func() {
			t.Helper()
			if _, err := w.named(on[0]).server().ApproveKey(t.Context(), true, fingerprint); err != nil {
				t.Fatal(err)
			}
		}
		open := func() []member.Admission { return w.status(on[0]).Door.Admissions }
		approve()
		if got := open(); len(got) != 1 || got[0].Fingerprint != fingerprint || !got[0].Until.Equal(time.Now().Add(door.AdmissionTime)) {
			t.Fatalf("after the approval, status lists %+v", got)
		}

		w.mu.Lock()
		w.book.admissions[0].Until = time.Now().Add(time.Minute) // two days of agents take too long
		w.mu.Unlock()
		if w.pass(2 * joinpolicy.KeySyncInterval); len(open()) > 0 {
			t.Errorf("after it has expired, status lists %+v", open())
		}
		w.powerOn(late)
		w.awaitKnock(late, "admission by approval expired")

		approve()
		w.formed(2*time.Minute, late.name)
		if w.pass(2 * joinpolicy.KeySyncInterval); len(open()) > 0 {
			t.Errorf("after the server has joined, status lists %+v", open())
		}
	})
}
