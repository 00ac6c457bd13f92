package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/internal/etcdsize"
	"github.com/mustermetal/muster/pkg/member"
)

// controlPlane names what is wrong with etcd as a whole.
func (d *diagnosis) controlPlane(planes, silent []member.Status) {
	if len(silent) == len(planes) {
		if !slices.ContainsFunc(silent, func(s member.Status) bool { return !s.AgentStopped }) {
			return // nothing is known of etcd
		}
		d.down = true
		d.add(NoControlPlane, silent, fmt.Sprintf("All control planes are off, or cut off, or their agents are stopped: %s. %s First power them on. If they are gone for good, run bootstrap restore on a new server.", absent(silent), stillWorks))
		return
	}
	text := majority(planes)
	upgrading := len(planes) < 3 && slices.ContainsFunc(planes, func(s member.Status) bool { return s.Upkeep.State == member.UpkeepRunning })
	if d.down = text != ""; d.down && !upgrading { // fewer than three have none while one restarts
		d.add(NoMajority, silent, text)
	}
	if slices.ContainsFunc(planes, func(s member.Status) bool { return etcdOf(s).Full }) {
		d.down = true
		d.add(EtcdFull, nil, `etcd has no space, so Kubernetes accepts no changes. `+stillWorks+` See docs/runbook.md, "etcd is full".`)
	}
	text, named := degraded(planes, func(s member.Status) bool { return d.explained[s.Name] })
	d.add(Degraded, named, text)
	if !d.down {
		d.leaderless(planes)
	}
}

// EtcdNearQuota is the kind of the warning before EtcdFull.
const EtcdNearQuota Kind = "etcd-near-quota"

// quota warns before etcd is full. It comes last and names no server, so that it hides no other cause.
func (d *diagnosis) quota(planes []member.Status) {
	near := where(planes, func(s member.Status) bool { return etcdsize.NearQuota(etcdOf(s).Size, etcdOf(s).Quota) })
	if len(near) == 0 || slices.ContainsFunc(planes, func(s member.Status) bool { return etcdOf(s).Full }) {
		return
	}
	percent := func(s member.Status) int64 { return 100 * etcdOf(s).Size / etcdOf(s).Quota }
	fullest := slices.MaxFunc(near, func(a, b member.Status) int { return cmp.Compare(percent(a), percent(b)) })
	e := etcdOf(fullest)
	remedy := "Delete objects or raise the quota"
	if !etcdsize.NearQuota(e.SizeInUse, e.Quota) {
		remedy = "Defragment it, unless upkeep is about to"
	}
	d.add(EtcdNearQuota, nil, fmt.Sprintf(`%s: etcd's database is at %d %% of its quota (%d of %d MiB, %d MiB in use). At 100 %% Kubernetes accepts no changes. %s: see docs/runbook.md, "etcd is full".`,
		fullest.Name, percent(fullest), e.Size>>20, e.Quota>>20, e.SizeInUse>>20, remedy))
}

// leaderless is for members that run and do not hear each other. An election takes a second or
// two, and the API server notices no sooner.
func (d *diagnosis) leaderless(planes []member.Status) {
	without := where(planes, func(s member.Status) bool {
		c, fails := failing(s, "api-server")
		return fails && s.Time.Sub(c.Since) > 2*time.Second && s.Health.Etcd != nil && !etcdOf(s).Down && !etcdOf(s).Leader && !d.explained[s.Name] && !busy(s)
	})
	remedy := "Open tcp port 2380 between all control planes"
	if len(planes) == 1 {
		remedy = "It is the only member, so look for a slow disk or a busy processor"
	}
	if len(without) > 0 {
		d.add(Leaderless, without, fmt.Sprintf("%s: etcd runs, but has no leader or hangs, so the API server there does not work. %s; crictl logs $(crictl ps -aql --name etcd) says more.", names(without), remedy))
	}
}

const stillWorks = "Pods on the servers that are on keep running, and so do their Services."

func etcdOf(s member.Status) member.EtcdStatus {
	if s.Health == nil || s.Health.Etcd == nil {
		return member.EtcdStatus{}
	}
	return *s.Health.Etcd
}

// majority says that too few members of etcd run, by its own list where one of them answers.
func majority(planes []member.Status) string {
	var newest member.EtcdStatus
	known := false
	for _, s := range planes {
		e := etcdOf(s)
		if e.Leader {
			return ""
		}
		if known = known || s.Health != nil && s.Health.Etcd != nil; e.Index > newest.Index {
			newest = e
		}
	}
	voters := planes
	if len(newest.Voters) > 0 {
		voters = nil
		for _, v := range newest.Voters {
			voters = append(voters, member.Status{Member: member.Member{Name: v.Name}})
			if i := slices.IndexFunc(planes, func(s member.Status) bool { return s.Address == v.Address }); i >= 0 {
				voters[len(voters)-1] = planes[i]
			}
		}
	}
	missing := slices.DeleteFunc(slices.Clone(voters), func(s member.Status) bool { return !s.Time.IsZero() && !etcdOf(s).Down })
	on, need := len(voters)-len(missing), len(voters)/2+1
	if !known || on >= need {
		return ""
	}
	first := fmt.Sprintf("First power %d of them on", need-on)
	if slices.ContainsFunc(missing, func(s member.Status) bool { return etcdOf(s).Down }) {
		first = fmt.Sprintf("First get %d of them to run (crictl ps -a and journalctl -u kubelet say why an etcd does not)", need-on)
	}
	return fmt.Sprintf("etcd has %d of %d members and needs %d, so kubectl gets no answer: %s. %s %s. If they are gone for good, run bootstrap restore on a control plane.", on, len(voters), need, absent(missing), stillWorks, first)
}

// degraded names the control planes that an etcd with a leader does without. A silent one that
// it lists may only have lost its agent.
func degraded(planes []member.Status, explained func(member.Status) bool) (text string, named []member.Status) {
	var newest member.EtcdStatus // one from before a restore may have a leader too
	for _, s := range planes {
		if e := etcdOf(s); e.Leader && len(e.Voters) > 0 && e.Revision >= newest.Revision {
			newest = e
		}
	}
	var missing []string
	for _, s := range planes {
		votes := slices.ContainsFunc(newest.Voters, func(v member.EtcdVoter) bool { return v.Address == s.Address })
		switch {
		case explained(s):
		case s.Time.IsZero() && !votes:
			missing = append(missing, fmt.Sprintf("%s: if it is off, power it on, or run bootstrap replace %s.", absence(s), s.Name))
		case s.Etcd != "":
			missing = append(missing, s.Name+" is joining it anew; if that takes over two minutes, its own line says why.")
		case !votes && s.Phase == member.Ready:
			missing = append(missing, s.Name+` runs, but is no member: see docs/restore.md, "Afterwards".`)
		case votes && etcdOf(s).Down && s.Upkeep.State != member.UpkeepRunning:
			missing = append(missing, "On "+s.Name+" it does not run: unless that server is booting, see crictl ps -a and journalctl -u kubelet there.")
		}
		if len(missing) > len(named) {
			named = append(named, s)
		}
	}
	if !newest.Leader || len(missing) == 0 {
		return "", nil
	}
	return fmt.Sprintf("etcd works, but on at most %d of %d control planes. %s", len(planes)-len(missing), len(planes), strings.Join(missing, " ")), named
}

// directory is for one that did not list the members.
func directory(planes, silent []member.Status) string {
	const meanwhile = "No server can join, and upkeep waits."
	if on := len(planes) - len(silent); on <= len(planes)/2 {
		return fmt.Sprintf("The directory has %d of %d members. %s It comes back with them, or with a restore.", on, len(planes), meanwhile)
	}
	if len(silent) > 0 && slices.ContainsFunc(planes, func(s member.Status) bool { return s.Health != nil && s.Health.Directory }) {
		return "" // a silent one was asked
	}
	return `The directory does not answer. ` + meanwhile + ` Kubernetes does not need it. If this lasts, see docs/runbook.md, "The directory does not answer".`
}

func absent(servers []member.Status) string {
	var all []string
	for _, s := range servers {
		all = append(all, absence(s))
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}

func absence(s member.Status) string {
	switch {
	case !s.Time.IsZero():
		return "the etcd of " + s.Name + " does not run"
	case s.SilentSince.IsZero():
		return s.Name + " does not answer"
	}
	return s.Name + " has been silent since at least " + moment(s.SilentSince)
}
