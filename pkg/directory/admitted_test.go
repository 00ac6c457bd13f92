package directory

import (
	"errors"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/mustermetal/muster/pkg/member"
)

func TestAdmit(t *testing.T) {
	hosts := form(t, 3)
	admit := func(h, n int, k string, by member.Entry, limit int) error {
		a := member.Admission{Fingerprint: member.Fingerprint(k), By: by}
		if n > 0 {
			a.Inst, a.HW = inst(n), inst(1000+n)
		}
		if by == member.ByInvitation {
			a.Of = "0011223344556677"
		}
		return hosts[h].client.Admit(deadline(t), a, k, limit)
	}
	// Six at once, through all control planes, with an invitation for two.
	var won atomic.Int32
	var wg sync.WaitGroup
	for i, digit := range []string{"1", "2", "3", "4", "5", "6"} {
		wg.Go(func() {
			err := admit(i%3, 10+i, key(digit), member.ByInvitation, 2)
			if again := admit(0, 10+i, key(digit), member.ByInvitation, 2); (err == nil) != (again == nil) || err != nil && !errors.Is(err, ErrNotAdmitted) {
				t.Errorf("first %v, then %v", err, again)
			}
			if bound := errors.Is(hosts[1].client.BindKey(deadline(t), inst(10+i), inst(1010+i), key("f")), ErrKeyTaken); bound != (err == nil) {
				t.Errorf("its key is bound: %v, after %v", bound, err)
			} else if bound {
				won.Add(1)
			}
		})
	}
	if wg.Wait(); won.Load() != 2 {
		t.Errorf("an invitation for two admitted %d", won.Load())
	}
	for _, step := range []struct {
		inst int
		key  string
		want error
	}{
		{0, key("a"), nil}, // before it knocks
		{7, key("a"), nil},
		{0, key("a"), nil}, // the operator says it again
		{8, key("a"), ErrNotAdmitted},
		{7, key("b"), ErrNotAdmitted},
		{9, "sha256:00", ErrInvalid},
	} {
		if err := admit(2, step.inst, step.key, member.ByApproval, 0); !errors.Is(err, step.want) {
			t.Errorf("approval of %.12s for %d: %v, want %v", step.key, step.inst, err, step.want)
		}
	}
	all, err := hosts[0].client.Admissions(deadline(t))
	if err != nil || len(all) != 3 || !slices.Contains(all, member.Admission{Fingerprint: member.Fingerprint(key("a")), By: member.ByApproval, Inst: inst(7), HW: inst(1007)}) {
		t.Errorf("%+v, %v", all, err)
	}

	// What Kubernetes keeps of a member brings its TPM and its use of an invitation back.
	saved := member.Record{Inst: inst(30), HW: inst(1030), Name: "w30", Address: netip.MustParseAddr("10.0.0.30"), Role: member.Worker, Key: key("c"), TPM: key("d"), Invitation: "8899aabbccddeeff"}
	c := hosts[1].client
	if err := errors.Join(c.Restore(deadline(t), []member.Record{saved}), c.RecordTPM(deadline(t), inst(30), key("e"))); err != nil {
		t.Fatal(err)
	}
	if records, err := c.Records(deadline(t)); err != nil || !slices.Contains(records, saved) {
		t.Errorf("%+v, %v", records, err)
	}
	if err := c.RecordTPM(deadline(t), inst(31), key("e")); err == nil {
		t.Error("the TPM of no member was recorded")
	}
}
