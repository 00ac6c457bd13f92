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
		if !slices.ContainsFunc(silent, func(s member.Status) bool { return !isUp(s) }) {
			return // nothing is known of etcd
		}
		d.down = true
		d.add(NoControlPlane, silent, fmt.Sprintf("No control plane is reachable: %s. They are powered off or disconnected, or their agents are stopped. %s Power them on first. If they are permanently lost, run bootstrap restore on a new server.", absent(silent), stillWorks))
		return
	}
	text, lost := quorumLost(planes)
	upgrading := len(planes) < 3 && slices.ContainsFunc(planes, func(s member.Status) bool { return s.Upkeep.State == member.UpkeepRunning })
	if d.down = lost; d.down && !upgrading { // fewer than three have none while one restarts
		d.add(NoMajority, silent, text)
	}
	if slices.ContainsFunc(planes, func(s member.Status) bool { return etcdOf(s).Full }) {
		d.down = true
		d.add(EtcdFull, nil, `etcd is out of space, so Kubernetes accepts no changes. `+stillWorks+` See docs/runbook.md, "etcd is full".`)
	}
	if text, named := degraded(planes, func(s member.Status) bool { return d.explained[s.Name] }); len(named) > 0 {
		d.add(Degraded, named, text)
	}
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
		remedy = "Defragment the database, unless upkeep has already scheduled a defragmentation"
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
	remedy := "Open TCP port 2380 between all control planes"
	if len(planes) == 1 {
		remedy = "This is the only member, so check for a slow disk or high CPU load"
	}
	if len(without) > 0 {
		d.add(Leaderless, without, fmt.Sprintf("%s: etcd is running but has no leader or is not responding, so the local API server is unavailable. %s, and see crictl logs $(crictl ps -aql --name etcd).", names(without), remedy))
	}
}

const stillWorks = "Running pods and their Services are not affected."

func etcdOf(s member.Status) member.EtcdStatus {
	if s.Health == nil || s.Health.Etcd == nil {
		return member.EtcdStatus{}
	}
	return *s.Health.Etcd
}

// quorumLost reports whether too few etcd members are running. It uses etcd's own member list if
// any member responds.
func quorumLost(planes []member.Status) (text string, lost bool) {
	var newest member.EtcdStatus
	known := false
	for _, s := range planes {
		e := etcdOf(s)
		if e.Leader {
			return "", false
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
		return "", false
	}
	first := fmt.Sprintf("Power on at least %d of these servers", need-on)
	if slices.ContainsFunc(missing, func(s member.Status) bool { return etcdOf(s).Down }) {
		first = fmt.Sprintf("Bring at least %d of these members back online (if etcd does not start, see crictl ps -a and journalctl -u kubelet)", need-on)
	}
	return fmt.Sprintf("etcd has %d of %d members and needs %d, so the Kubernetes API is unavailable: %s. %s %s. If they are permanently lost, run bootstrap restore on a control plane.", on, len(voters), need, absent(missing), stillWorks, first), true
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
			missing = append(missing, fmt.Sprintf("%s: power it on, or run bootstrap replace %s.", absence(s), s.Name))
		case s.States().EtcdRejoining:
			missing = append(missing, s.Name+" is rejoining etcd; if this takes more than two minutes, check its state in bootstrap status.")
		case !votes && s.Phase == member.Ready:
			missing = append(missing, s.Name+` is running but is not an etcd member: see docs/restore.md, "Afterwards".`)
		case votes && etcdOf(s).Down && s.Upkeep.State != member.UpkeepRunning:
			missing = append(missing, "etcd is not running on "+s.Name+": unless the server is still booting, check crictl ps -a and journalctl -u kubelet on it.")
		}
		if len(missing) > len(named) {
			named = append(named, s)
		}
	}
	if !newest.Leader || len(missing) == 0 {
		return "", nil
	}
	return fmt.Sprintf("etcd is degraded: at most %d of %d control planes have a healthy member. %s", len(planes)-len(missing), len(planes), strings.Join(missing, " ")), named
}

// directory explains why the directory did not list the members.
func (d *diagnosis) directory(planes, silent []member.Status) {
	const effect = "Servers cannot join, and upkeep is blocked."
	switch on := len(planes) - len(silent); {
	case on <= len(planes)/2:
		d.addCoded(Directory, codeDirectoryNoMajority, nil, fmt.Sprintf("The directory has only %d of %d members. %s The directory recovers when the control planes are back online, or after a restore.", on, len(planes), effect))
	case len(silent) > 0 && slices.ContainsFunc(planes, func(s member.Status) bool { return s.Health != nil && s.Health.Directory }):
		// The request went to an unreachable control plane.
	default:
		d.addCoded(Directory, codeDirectoryUnavailable, nil, `The directory is unavailable. `+effect+` Kubernetes is not affected. If this persists, see docs/runbook.md, "The directory is unavailable".`)
	}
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
		return "etcd is not running on " + s.Name
	case s.SilentSince.IsZero():
		return s.Name + " is unreachable"
	}
	return s.Name + " is unreachable " + firstSeen(s.SilentSince)
}
