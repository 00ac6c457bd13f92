package door

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/invitation"
	"github.com/mustermetal/muster/pkg/member"
)

// formed has a control plane with a TPM, one without, a worker, one that was removed, and a
// founding place that is not free any more. All have been out of sight for an hour.
func formed() Cluster {
	c := Cluster{CA: "ca", Now: time.Date(2027, 1, 2, 0, 0, 0, 0, time.UTC), Absence: func(string) (time.Duration, bool) { return time.Hour, false }}
	c.Founded, c.Spec.Servers.Expect = c.Now.Add(-FoundingTime), 5
	c.Spec.Servers.Enrol.Hardware = []string{"listed", "listed TPM", "hw-gone", "TPM"}
	for _, r := range []member.Record{{Name: "cp1", Role: member.ControlPlane, TPM: "TPM"}, {Name: "cp2", Role: member.ControlPlane}, {Name: "w1", Role: member.Worker}, {Name: "gone", Removed: true}} {
		r.Inst, r.HW, r.Key, r.Address = "inst-"+r.Name, "hw-"+r.Name, "key-"+r.Name, netip.MustParseAddr("10.0.0.1")
		c.Records = append(c.Records, r)
	}
	return c
}

func TestDecide(t *testing.T) {
	key := strings.Repeat("A", 43) + "="
	invited := func(c *Cluster, k *Knock) {
		public, _ := invitation.Public(key)
		c.Spec.Servers.Enrol.Inviters = []string{public}
		k.Invitation, _ = invitation.Invitation{Until: c.Now.Unix() + 1, Servers: 1, Workers: true}.Sign(key, invitation.Cluster{CA: c.CA})
		k.Invitation = invitation.Show(k.Invitation, k.Key)
	}
	young := func(c *Cluster, _ *Knock) { c.Now = c.Now.Add(-time.Second) }
	given := func(a member.Admission) func(*Cluster, *Knock) {
		return func(c *Cluster, _ *Knock) { c.Admissions = append(c.Admissions, a) }
	}
	own := member.Fingerprint("key")
	type changes = []func(*Cluster, *Knock)
	for _, c := range []struct {
		k      Knock
		change changes
		want   string
	}{
		{Knock{}, nil, "admission of founding servers expired on 2027-01-02 00:00 UTC"},
		{Knock{Joining: true}, changes{young}, "the server has no invitation"},
		{Knock{}, changes{young}, "founding limit=1"},
		{Knock{}, changes{func(c *Cluster, _ *Knock) { c.Founded = time.Time{} }}, "creation time is not available"},
		{Knock{}, changes{young, given(member.Admission{By: member.ByFounding, Inst: "faster", HW: "faster"})}, "the server has no invitation"},
		{Knock{}, changes{young, given(member.Admission{By: member.ByFounding, Inst: "wiped", HW: "hw"})}, "founding limit=2"},
		{Knock{}, changes{young, func(c *Cluster, _ *Knock) { c.Spec.Servers.Expect = 4 }}, "the server has no invitation"},
		{Knock{}, changes{young, given(member.Admission{By: member.ByFounding, Fingerprint: own, Inst: "inst", HW: "hw"})}, "founding written"},
		{Knock{}, changes{given(member.Admission{By: member.ByFounding, Fingerprint: own, Inst: "inst", HW: "hw"})}, "admission of founding servers expired"},
		{Knock{Inst: "inst-w1", HW: "hw-w1", Key: "key-w1"}, nil, "member"},
		{Knock{Inst: "inst-w1", HW: "hw-w1"}, changes{young}, "the server has no invitation"},
		{Knock{Inst: "inst-gone", HW: "hw-gone", Key: "key-gone"}, changes{young}, "has already been used"},

		{Knock{}, changes{given(member.Admission{By: member.ByApproval, Fingerprint: own})}, "approval limit=0"},
		{Knock{}, changes{given(member.Admission{By: member.ByApproval, Fingerprint: own, Inst: "inst", HW: "hw"})}, "approval written"},
		{Knock{}, changes{given(member.Admission{By: member.ByApproval, Fingerprint: own, Inst: "earlier", HW: "hw"})}, "admission of founding servers"},
		{Knock{Name: "cp1"}, changes{given(member.Admission{By: member.ByHardware, Fingerprint: own, Inst: "inst", HW: "hw", Name: "w1"})}, "admission of founding servers"},

		{Knock{}, changes{invited}, "invitation worker limit=1"},
		{Knock{}, changes{invited, func(c *Cluster, _ *Knock) { c.Now = c.Now.Add(time.Second) }}, "the invitation expired"},
		{Knock{}, changes{invited, given(member.Admission{By: member.ByInvitation, Of: "0000000000000000"})}, "has reached its limit"},
		{Knock{}, changes{invited, func(c *Cluster, _ *Knock) { c.Spec.Servers.Enrol.Inviters = nil }}, "not signed by a key"},

		{Knock{HW: "hw-w1", Name: "w1"}, nil, "hardware as w1 worker limit=0"},
		{Knock{HW: "hw-w1"}, nil, "hardware as w1 worker"},
		{Knock{HW: "hw-w1", Name: "cp1"}, nil, "has a different hostname"},
		{Knock{HW: "hw-w1", From: netip.MustParseAddr("10.0.0.3")}, nil, "which had a different address (10.0.0.1)"},
		{Knock{HW: "hw-w1"}, changes{func(c *Cluster, _ *Knock) { c.Spec.Servers.Replace.After = 2 * time.Hour }}, "has been unreachable for 2h"},
		{Knock{HW: "hw-w1"}, changes{func(c *Cluster, _ *Knock) { c.Spec.Servers.Replace.By = cluster.ReplaceOperator }}, `replace.by is "operator"`},
		{Knock{HW: "hw-cp2", TPM: "new", Proven: true}, changes{young}, "no TPM was recorded"},
		{Knock{HW: "hw-cp1"}, nil, "did not present the TPM"},
		{Knock{HW: "hw-cp1", TPM: "TPM"}, nil, "challenge"},
		{Knock{HW: "hw-cp1", TPM: "TPM", Proven: true}, nil, "hardware as cp1 limit=0"},

		{Knock{HW: "listed"}, nil, "hardware worker limit=1"},
		{Knock{HW: "listed"}, changes{given(member.Admission{By: member.ByHardware, Of: "listed"})}, "has already been used"},
		{Knock{TPM: "listed TPM"}, nil, "challenge"},
		{Knock{TPM: "listed TPM", Proven: true}, nil, "hardware limit=1"},
		{Knock{TPM: "TPM", Proven: true}, nil, "has already been used"},
	} {
		known, k := formed(), c.k
		k.Inst, k.HW, k.Key, k.From = cmp.Or(k.Inst, "inst"), cmp.Or(k.HW, "hw"), cmp.Or(k.Key, "key"), cmp.Or(k.From, known.Records[0].Address)
		for _, change := range c.change {
			change(&known, &k)
		}
		if got := describe(known.Decide(k)); !strings.Contains(got, c.want) {
			t.Errorf("%+v: %q, expected %q", c.k, got, c.want)
		}
	}
}

func describe(v Verdict) string {
	text := string(v.Admission.By)
	switch {
	case v.Member:
		return "member"
	case v.Challenge:
		return "challenge"
	case text == "":
		return v.Why
	case v.Admission.Name != "":
		text += " as " + v.Admission.Name
	}
	if v.Admission.Worker {
		text += " worker"
	}
	if !v.Write {
		return text + " written"
	}
	return fmt.Sprintf("%s limit=%d", text, v.Limit)
}

func TestNextKeys(t *testing.T) {
	type state = member.KeyState
	accept, use, closed := state{Serial: 1, Closed: true, Step: member.KeysAccept}, state{Serial: 1, Closed: true, Step: member.KeysUse}, state{Serial: 1, Closed: true}
	rotating := state{CA: 1, Serial: 2, Closed: true, Rotates: true, Step: member.KeysUse}
	other := func(role member.Role, name string, door *member.DoorStatus) []member.Status {
		s := member.Status{Member: member.Member{Name: name, Inst: name, Role: role}, Door: door}
		if name != "off" && name != "mute" {
			s.Time = time.Now()
		}
		return []member.Status{s}
	}
	for _, c := range []struct {
		k     Keys
		want  state
		waits string
	}{
		{Keys{}, state{}, ""},
		{Keys{Known: true, Forming: true}, state{}, "a second control plane"},
		{Keys{Known: true}, accept, ""},
		{Keys{Own: accept, Known: true, Others: other(member.Worker, "w1", &member.DoorStatus{})}, accept, "w1, which polls"},
		{Keys{Own: accept, Known: true, Others: other(member.Worker, "mute", nil)}, accept, "reachable but not responding"},
		{Keys{Own: accept, Known: true, Others: other(member.ControlPlane, "off", nil)}, use, ""},
		{Keys{Own: use, Known: true, Others: other(member.Worker, "older", nil)}, closed, ""},
		{Keys{Own: closed}, closed, ""}, // a spec that is no later opens nothing
		{Keys{Own: state{Revision: 1}, Known: true}, state{Revision: 1}, ""},
		{Keys{Own: closed, Revision: 1}, state{Serial: 2, Revision: 1, Step: member.KeysAccept}, ""},
		{Keys{Others: other(member.Worker, "w1", &member.DoorStatus{Keys: closed})}, state{}, ""},
		{Keys{Restored: true, Others: other(member.Worker, "w1", &member.DoorStatus{Keys: closed})}, accept, ""},
		{Keys{Own: closed, Known: true, Others: other(member.Worker, "w1", &member.DoorStatus{Keys: state{Serial: 2}})}, closed, ""},
		{Keys{Own: rotating, Known: true, Others: other(member.ControlPlane, "off", nil)}, rotating, "power it on"},
		{Keys{Own: rotating, Known: true, Others: other(member.Worker, "older", nil)}, rotating, "older agent"},
		{Keys{Own: rotating, Known: true, Others: other(member.Worker, "off", nil)}, state{CA: 1, Serial: 2, Closed: true}, ""},
	} {
		c.k.InSight = func(inst string) bool { return inst != "off" }
		if got, waits := c.k.Next(); got != c.want || !strings.Contains(waits, c.waits) || (waits == "") != (c.waits == "") {
			t.Errorf("%+v: %+v, waits for %q; expected %+v, %q", c.k, got, waits, c.want, c.waits)
		}
	}
}
