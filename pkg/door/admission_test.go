package door

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/invitation"
	"github.com/mustermetal/muster/pkg/member"
)

// A server is admitted, and asks for a role only later. That request shows neither invitation nor TPM.
func TestAdmissionsExpire(t *testing.T) {
	key, otherKey := strings.Repeat("A", 43)+"=", strings.Repeat("E", 43)+"="
	inviter, _ := invitation.Public(key)
	other, _ := invitation.Public(otherKey)
	type way func(*Cluster, *Knock)
	invited := func(c *Cluster, k *Knock) {
		signed, _ := invitation.Invitation{Until: c.Now.Add(time.Hour).Unix(), Servers: 5}.Sign(key, invitation.Cluster{CA: c.CA})
		k.Invitation = invitation.Show(signed, k.Key)
	}
	stored := func(a member.Admission) way {
		return func(c *Cluster, k *Knock) {
			a.Fingerprint = member.Fingerprint(k.Key)
			c.Admissions = append(c.Admissions, a)
		}
	}
	approved := stored(member.Admission{By: member.ByApproval, Until: formed().Now.Add(AdmissionTime)})
	invitedBefore := stored(member.Admission{By: member.ByInvitation, Inst: "inst", HW: "hw", Of: "0011223344556677"})
	listed := func(_ *Cluster, k *Knock) { k.TPM, k.Proven = "listed TPM", true }
	reinstalled := func(_ *Cluster, k *Knock) { k.HW, k.TPM, k.Proven = "hw-cp1", "TPM", true }
	founding := func(c *Cluster, k *Knock) { c.Founded, k.Joining = c.Now, false }
	after := func(d time.Duration) way { return func(c *Cluster, _ *Knock) { c.Now = c.Now.Add(d) } }
	inviters := func(keys ...string) way { return func(c *Cluster, _ *Knock) { c.Spec.Servers.Enrol.Inviters = keys } }
	const year = 365 * 24 * time.Hour

	for name, row := range map[string]struct {
		admit, then way
		why         string
	}{
		"an invitation in its last second":   {invited, after(time.Hour - time.Second), ""},
		"an invitation at its end":           {invited, after(time.Hour), "admission by invitation expired on 2027-01-02 01:00 UTC"},
		"its key is withdrawn":               {invited, inviters(other), "no longer in spec.servers.enrol.inviters"},
		"another key is withdrawn":           {invited, inviters(inviter), ""},
		"an approval in its last second":     {approved, after(AdmissionTime - time.Second), ""},
		"an approval at its end":             {approved, after(AdmissionTime), "admission by approval expired"},
		"listed hardware":                    {listed, after(year), ""},
		"hardware is taken off the list":     {listed, func(c *Cluster, _ *Knock) { c.Spec.Servers.Enrol.Hardware = nil }, "no longer listed in spec.servers.enrol.hardware"},
		"a reinstalled member":               {reinstalled, after(time.Hour), ""},
		"a reinstalled member stays away":    {reinstalled, after(AdmissionTime), "admission by hardware expired"},
		"a founding place":                   {founding, after(time.Hour), ""},
		"a founding place at its end":        {founding, after(FoundingTime), "admission of founding servers expired on"},
		"6396cf5 did not record the inviter": {invitedBefore, inviters(other), ""},
		"and then all keys are withdrawn":    {invitedBefore, inviters(), "no longer in spec.servers.enrol.inviters"},
	} {
		t.Run(name, func(t *testing.T) {
			c, k := formed(), Knock{Inst: "inst", HW: "hw", Key: "key", Joining: true}
			c.Spec.Servers.Enrol.Inviters = []string{other, inviter}
			row.admit(&c, &k)
			first := c.Decide(k)
			if c.Admissions = []member.Admission{first.Admission}; first.Why != "" {
				t.Fatal(first.Why)
			}
			k.Invitation, k.TPM, k.Proven = "", "", false
			row.then(&c, &k)
			valid := row.why == ""
			if v := c.Decide(k); (v.Admission.By != "") != valid || (v.Why == "") != valid || !strings.Contains(v.Why, row.why) {
				t.Errorf("got %+v, want %q", v, row.why)
			}
			if open := c.Open(); (len(open) == 1) != valid {
				t.Errorf("open admissions: %+v", open)
			}

			again := c
			again.Admissions = append(slices.Clone(c.Admissions), member.Admission{Fingerprint: first.Admission.Fingerprint, By: member.ByApproval, Until: c.Now.Add(time.Second)})
			if v := again.Decide(k); v.Why != "" {
				t.Errorf("after a new approval: %s", v.Why)
			}
			c.Records = append(c.Records, member.Record{Inst: k.Inst, HW: k.HW, Key: k.Key})
			if v := c.Decide(k); !v.Member || len(c.Open()) > 0 {
				t.Errorf("as a member it gets %+v, and %+v are open", v, c.Open())
			}
		})
	}
}

func TestMemberWithoutKeyKeepsItsAdmission(t *testing.T) {
	c, k := formed(), Knock{Inst: "inst", HW: "hw", Key: "key", Joining: true}
	c.Records = append(c.Records, member.Record{Inst: k.Inst, HW: k.HW})
	c.Admissions = []member.Admission{{Fingerprint: member.Fingerprint(k.Key), By: member.ByApproval, Inst: k.Inst, HW: k.HW, Until: c.Now}}
	if v := c.Decide(k); v.Why != "" {
		t.Error(v.Why)
	}
}
