package directory

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/door"
	"github.com/mustermetal/muster/pkg/member"
)

func TestAdmissionExpiry(t *testing.T) {
	h := form(t, 1)[0]
	admit := func(a member.Admission, key string) {
		t.Helper()
		if err := h.client.Admit(deadline(t), a, key, 0); err != nil {
			t.Fatal(err)
		}
	}
	stored := func(a member.Admission) member.Admission {
		t.Helper()
		all, err := h.client.Admissions(deadline(t))
		for _, found := range all {
			if found.Fingerprint == a.Fingerprint {
				return found
			}
		}
		t.Fatalf("no admission for %s in %+v, %v", a.Fingerprint, all, err)
		return a
	}
	expect := func(what string, want member.Admission) {
		t.Helper()
		if diff := cmp.Diff(want, stored(want)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", what, diff)
		}
	}
	of := func(n int, digit string, by member.Entry) member.Admission {
		return member.Admission{Fingerprint: member.Fingerprint(key(digit)), By: by, Inst: inst(n), HW: inst(1000 + n)}
	}
	until := time.Date(2027, 1, 2, 0, 0, 0, 0, time.UTC)

	invited := of(10, "a", member.ByInvitation)
	invited.Of, invited.Until, invited.Inviter = "0011223344556677", until, "first key"
	admit(invited, key("a"))
	expect("an invitation", invited)
	invited.Of, invited.Until, invited.Inviter, invited.Worker = "8899aabbccddeeff", until.Add(time.Hour), "second key", true
	admit(invited, key("a"))
	expect("a second invitation for the same server", invited)

	approved := of(11, "b", member.ByApproval)
	approved.Until = until
	admit(approved, key("b"))
	approved.Until = until.Add(time.Hour)
	admit(member.Admission{Fingerprint: approved.Fingerprint, By: member.ByApproval, Until: approved.Until}, "")
	expect("an approval that was given again", approved)

	// Without Until, Admit writes the same rows as release 6396cf5.
	old, listed := of(12, "c", member.ByInvitation), of(13, "d", member.ByHardware)
	listed.Of = listed.HW
	admit(old, key("c"))
	admit(listed, key("d"))
	expect("an admission of 6396cf5", old)
	h.stop(t)
	earliest := time.Now().Add(door.AdmissionTime).Truncate(time.Second)
	h.run(t)
	if old.Until = stored(old).Until; old.Until.Before(earliest) || old.Until.After(time.Now().Add(door.AdmissionTime)) {
		t.Errorf("an admission of 6396cf5 expires at %s, want about %s", old.Until, earliest)
	}
	for _, a := range []member.Admission{invited, approved, old, listed} {
		expect("after a restart", a)
	}
}
