package door

import (
	"cmp"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// AdmissionTime is how long an approval, or the admission of a reinstalled member, waits for its
// server to join.
const AdmissionTime = 48 * time.Hour

// admitted finds an approval, or an admission that this key was given before and that is still valid.
func (c Cluster) admitted(k Knock) (v Verdict) {
	own := member.Fingerprint(k.Key)
	// A record that was rebuilt from Kubernetes may lack the key by which Decide knows a member.
	joined := slices.ContainsFunc(c.Records, func(r member.Record) bool { return r.Inst == k.Inst && !r.Removed })
	for _, a := range c.Admissions {
		if a.Fingerprint != own || a.Inst != "" && (a.Inst != k.Inst || a.HW != k.HW) || c.placeGone(a) {
			continue
		}
		switch why := c.expired(a); {
		case why != "" && !joined:
			v.Why = why
		case a.By == member.ByApproval:
			return Verdict{Admission: a, Write: a.Inst == ""}
		case a.Name == "" || k.Name == "" || a.Name == k.Name:
			v.Admission = a
		}
	}
	if v.Admission.By != "" {
		v.Why = ""
	}
	return v
}

// placeGone reports whether an admission is for a founding place that is no longer free.
func (c Cluster) placeGone(a member.Admission) bool {
	return a.By == member.ByFounding && (!c.Now.Before(c.Founded.Add(FoundingTime)) || c.had(a.HW))
}

// expired says why an admission is no longer valid, or returns "".
func (c Cluster) expired(a member.Admission) string {
	enrol := c.Spec.Servers.Enrol
	switch {
	case !a.Until.IsZero() && !c.Now.Before(a.Until):
		return "admission by " + string(a.By) + " expired on " + day(a.Until)
	case a.By == member.ByInvitation && (len(enrol.Inviters) == 0 || a.Inviter != "" && !slices.Contains(enrol.Inviters, a.Inviter)):
		return "the key that signed the invitation is no longer in spec.servers.enrol.inviters"
	case a.By == member.ByHardware && a.Of != "" && !slices.Contains(enrol.Hardware, a.Of):
		return "the server is no longer listed in spec.servers.enrol.hardware"
	}
	return ""
}

// Open returns the valid admissions of servers that have not joined, those that expire last first.
func (c Cluster) Open() (open []member.Admission) {
	joined := map[string]bool{} // by instance and by fingerprint; removed members cannot return
	for _, r := range c.Records {
		joined[r.Inst], joined[member.Fingerprint(r.Key)] = true, true
	}
	for _, a := range c.Admissions {
		// A rebuilt directory counts the uses of an invitation in rows without a fingerprint.
		if joined[a.Inst] || joined[a.Fingerprint] || !member.IsFingerprint(a.Fingerprint) || c.placeGone(a) || c.expired(a) != "" {
			continue
		}
		if a.By == member.ByFounding {
			a.Until = c.Founded.Add(FoundingTime)
		}
		open = append(open, a)
	}
	end := func(a member.Admission) time.Time { return cmp.Or(a.Until, time.Unix(1<<40, 0)) }
	slices.SortFunc(open, func(a, b member.Admission) int {
		return cmp.Or(end(b).Compare(end(a)), cmp.Compare(a.Fingerprint, b.Fingerprint), cmp.Compare(a.By, b.By))
	})
	return open
}
