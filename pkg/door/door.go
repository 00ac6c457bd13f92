// Package door decides who may join a formed cluster whose file says enrol.by: known, and when
// the keys that members use with each other change. docs/joining.md has the rules for people.
//
// Floor 1, for muster's own programs.
package door

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/invitation"
	"github.com/mustermetal/muster/pkg/member"
)

// FoundingTime is how long after the cluster was made a founding place stays free.
const FoundingTime = 24 * time.Hour

// ReplaceAfter is how long a former instance must be out of sight before a reinstalled server
// takes its place, unless the cluster file says otherwise. A server with much memory reboots in less.
const ReplaceAfter = 10 * time.Minute

// Knock is a server that asks. It has proved its key and its address, and, where Proven says
// so, its TPM. The rest is its word.
type Knock struct {
	Inst, HW, Key string
	From          netip.Addr
	Name          string // empty where an agent of an earlier release asks for its certificate
	Joining       bool
	Invitation    string
	TPM           string
	Proven        bool
}

// Cluster is what a control plane knows.
type Cluster struct {
	Spec       cluster.Spec
	CA         string
	Now        time.Time
	Founded    time.Time // zero: Kubernetes does not say
	Records    []member.Record
	Admissions []member.Admission
	Absence    func(inst string) (silent time.Duration, inSight bool)
}

// Verdict is one of: a member, an admission, a challenge, or why not.
type Verdict struct {
	Member    bool
	Admission member.Admission
	// Write says that the admission is not in the directory yet. That takes it only while it has
	// fewer than Limit of the same kind, unless Limit is 0.
	Write bool
	Limit int
	// Challenge says that the server gets in if it proves its TPM.
	Challenge bool
	Why       string
}

// Decide tries the ways in, those first that use nothing up.
func (c Cluster) Decide(k Knock) Verdict {
	if slices.ContainsFunc(c.Records, func(r member.Record) bool { return r.Inst == k.Inst && r.Key == k.Key && !r.Removed }) {
		return Verdict{Member: true}
	}
	var whys []string
	for _, way := range []func(Knock) Verdict{c.admitted, c.former, c.founding, c.invited, c.listed} {
		v := way(k)
		if v.Admission.By != "" {
			v.Admission.Fingerprint, v.Admission.Inst, v.Admission.HW = member.Fingerprint(k.Key), k.Inst, k.HW
			return v
		}
		if v.Challenge {
			return v
		}
		if v.Why != "" {
			whys = append(whys, v.Why)
		}
	}
	return Verdict{Why: cmp.Or(strings.Join(whys, "; "), "the server has no invitation and its hardware is unknown")}
}

func no(format string, args ...any) Verdict { return Verdict{Why: fmt.Sprintf(format, args...)} }

// former is for the hardware of a member, which was reinstalled. It gets that member's name, and
// no higher role. One that was removed is not known any more: it may be hostile, or sold.
func (c Cluster) former(k Knock) Verdict {
	var old member.Record
	for _, r := range c.Records {
		if r.HW == k.HW && !r.Removed && r.Inst != k.Inst && (old.Inst == "" || r.Name == k.Name) {
			old = r
		}
	}
	if old.Inst == "" {
		return Verdict{}
	}
	silent, inSight := c.Absence(old.Inst)
	in := Verdict{Write: true, Admission: member.Admission{By: member.ByHardware, Name: old.Name, Worker: old.Role == member.Worker, Until: c.Now.Add(AdmissionTime)}}
	replace := c.Spec.Servers.Replace
	switch after := cmp.Or(replace.After, ReplaceAfter); {
	case inSight:
		return no("the hardware ID belongs to %s, which is still reachable", old.Name)
	case k.Name != "" && k.Name != old.Name:
		return no("the hardware ID belongs to %s, but the joining server has a different hostname", old.Name)
	case old.TPM != "" && k.TPM != old.TPM:
		return no("the hardware ID belongs to %s, but the server did not present the TPM recorded for %[1]s", old.Name)
	case old.TPM != "" && !k.Proven:
		return Verdict{Challenge: true}
	case old.TPM != "":
	case old.Role != member.Worker:
		return no("the hardware ID belongs to control plane %s, and no TPM was recorded to verify it", old.Name)
	case k.From != old.Address:
		return no("the hardware ID belongs to %s, which had a different address (%s)", old.Name, old.Address)
	case replace.By == cluster.ReplaceOperator:
		return no("the hardware ID belongs to %s, and spec.servers.replace.by is \"operator\"", old.Name)
	case silent < after:
		return no("the server will replace %s automatically once that member has been unreachable for %s", old.Name, after)
	}
	return in
}

// FreePlaces counts the founding servers that have not come.
func (c Cluster) FreePlaces() int { return c.Spec.Servers.Expect - len(c.founders()) }

// founders is the hardware that has a founding place, and whether it has a row yet.
func (c Cluster) founders() map[string]bool {
	taken, recorded := map[string]bool{}, map[string]bool{}
	for _, r := range c.Records {
		if recorded[r.Inst] = true; !r.Extra { // one that was removed frees no place
			taken[r.HW] = true
		}
	}
	for _, a := range c.Admissions {
		if a.By == member.ByFounding && !recorded[a.Inst] && !taken[a.HW] {
			taken[a.HW] = false
		}
	}
	return taken
}

func (c Cluster) founding(k Knock) Verdict {
	free := c.FreePlaces()
	if _, admitted := c.founders()[k.HW]; admitted {
		free++ // it was wiped on its way in
	}
	switch end := c.Founded.Add(FoundingTime); {
	case k.Joining || free <= 0 || c.had(k.HW):
		return Verdict{}
	case c.Founded.IsZero():
		return no("cannot admit founding servers at the moment: the cluster's creation time is not available from Kubernetes")
	case !c.Now.Before(end):
		return no("admission of founding servers expired on %s", day(end))
	}
	return Verdict{Write: true, Limit: c.used(member.ByFounding, "") + free, Admission: member.Admission{By: member.ByFounding}}
}

func (c Cluster) invited(k Knock) Verdict {
	if k.Invitation == "" {
		return Verdict{}
	}
	inviters, of := c.Spec.Servers.Enrol.Inviters, invitation.Cluster{SpecID: c.Spec.ID, CA: c.CA}
	i, err := invitation.Verify(k.Invitation, k.Key, inviters, of)
	switch {
	case err != nil:
		return no("%v", err)
	case !c.Now.Before(i.End()):
		return no("the invitation expired on %s", day(i.End()))
	case c.used(member.ByInvitation, i.Name()) >= int(i.Servers):
		return no("the invitation has reached its limit (%d of %[1]d servers)", i.Servers)
	}
	a := member.Admission{By: member.ByInvitation, Of: i.Name(), Worker: i.Workers, Until: i.End()}
	for _, inviter := range inviters {
		if _, err := invitation.Verify(k.Invitation, k.Key, []string{inviter}, of); err == nil {
			a.Inviter = inviter
		}
	}
	return Verdict{Write: true, Limit: int(i.Servers), Admission: a}
}

// listed is for hardware in the cluster file that comes for the first time. Later it is a
// member's, or was removed.
func (c Cluster) listed(k Knock) Verdict {
	list, entry := c.Spec.Servers.Enrol.Hardware, k.HW
	proves := k.TPM != "" && slices.Contains(list, k.TPM)
	if proves {
		entry = k.TPM
	}
	switch {
	case !slices.Contains(list, entry):
		return Verdict{}
	case c.had(k.HW) || c.used(member.ByHardware, entry) > 0 || proves && slices.ContainsFunc(c.Records, func(r member.Record) bool { return r.TPM == entry }):
		return no("the server's entry in spec.servers.enrol.hardware has already been used")
	case proves && !k.Proven:
		return Verdict{Challenge: true}
	}
	return Verdict{Write: true, Limit: 1, Admission: member.Admission{By: member.ByHardware, Of: entry, Worker: !proves}}
}

// had says that a member has or had this hardware.
func (c Cluster) had(hw string) bool {
	return slices.ContainsFunc(c.Records, func(r member.Record) bool { return r.HW == hw })
}

func (c Cluster) used(by member.Entry, of string) (n int) {
	for _, a := range c.Admissions {
		if a.By == by && a.Of == of {
			n++
		}
	}
	return n
}

func day(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }
