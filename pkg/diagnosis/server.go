package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// machines names what is wrong with a server itself, from the bottom up.
func (d *diagnosis) machines(servers []member.Status) {
	d.checks(servers, "writable")
	for _, s := range servers {
		if s.Health != nil && s.Health.FullDisk != "" && !d.explained[s.Name] {
			d.add(DiskFull, []member.Status{s}, fmt.Sprintf("%s: the disk is full at %s. Writes are failing, and pods may be evicted. Free up disk space.", s.Name, s.Health.FullDisk))
		}
	}
	d.checks(servers, "free-memory", "ca-certificates", "certificates", "containerd", "swap-on", "kubelet")
}

func failing(s member.Status, check string) (member.Check, bool) {
	if s.Health != nil {
		if i := slices.IndexFunc(s.Health.Failed, func(c member.Check) bool { return c.Name == check }); i >= 0 {
			return s.Health.Failed[i], true
		}
	}
	return member.Check{}, false
}

// busy servers stop and start their parts on purpose.
func busy(s member.Status) bool {
	return s.Upkeep.State == member.UpkeepRunning || s.States().Restoring || s.States().EtcdRejoining || s.Agent.State == member.AgentTrial || s.Certificates.Renewing
}

// checks makes one cause of each, for all servers on which it fails. The first of them has the word.
func (d *diagnosis) checks(servers []member.Status, checks ...string) {
	for _, name := range checks {
		hit := where(servers, func(s member.Status) bool {
			_, fails := failing(s, name)
			return fails && !d.explained[s.Name] && (!busy(s) || name == "writable" || name == "link")
		})
		if len(hit) > 0 {
			c, _ := failing(hit[0], name)
			d.addCoded(Kind(name), c.WithCode().Code, hit, fmt.Sprintf("%s: %s %s. %s", names(hit), c.Text, firstSeen(c.Since), c.Remedy))
		}
	}
}

// rest is what does not stop the cluster today, and servers that do not get on without a known cause.
func (d *diagnosis) rest(servers []member.Status) {
	d.checks(servers, "network-policy", "pod-dns", "dns", "metadata")
	if hit := where(servers, func(s member.Status) bool { return s.Network.Firewall.State == member.FirewallFailed }); len(hit) > 0 {
		d.add(Firewall, hit, fmt.Sprintf("%s: the firewall configuration could not be applied: %s.", names(hit), hit[0].Network.Firewall.Reason))
	}
	stuck := where(servers, func(s member.Status) bool {
		lasts := s.Role != member.NoRole && s.Phase != member.Ready && s.Phase != member.Left && s.Time.Sub(s.Since) > 10*time.Minute
		return answers(s) && (s.Phase == member.Stopped || lasts && len(d.causes) == 0) && !d.explained[s.Name]
	})
	if len(stuck) > 0 {
		s, code := stuck[0], member.Code(Stuck)
		if s.Phase == member.Stopped {
			code = codeStopped
		}
		d.addCoded(Stuck, code, stuck, fmt.Sprintf("%s: not ready since %s: %s", names(stuck), moment(s.Since), cmp.Or(s.Problem, "waiting for "+s.Waiting)))
	}
}

// clocks names the servers that are more than a minute from the median. All answered within seconds.
func (d *diagnosis) clocks(servers []member.Status) {
	asked := slices.DeleteFunc(slices.Clone(servers), func(s member.Status) bool { return s.Time.IsZero() })
	slices.SortFunc(asked, func(a, b member.Status) int { return a.Time.Compare(b.Time) })
	var wrong []string
	for _, s := range asked {
		median := asked[len(asked)/2]
		if off := s.Time.Sub(median.Time); off.Abs() > time.Minute {
			wrong = append(wrong, fmt.Sprintf("%s is %s %s %s", s.Name, off.Abs().Round(time.Minute), map[bool]string{true: "ahead of", false: "behind"}[off > 0], median.Name))
		}
	}
	if len(wrong) > 0 {
		d.addCoded(Clock, codeClockSkew, nil, "Clock skew detected: "+strings.Join(wrong, ", ")+". Certificates and tokens may be rejected. Check timedatectl on the affected servers, and configure NTP.")
	}
}
