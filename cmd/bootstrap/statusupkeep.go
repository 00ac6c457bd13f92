package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/member"
)

// writeClusterUpkeep says what concerns all servers: the newest snapshot, a rollback, and the end of the CAs.
func writeClusterUpkeep(w io.Writer, servers []member.Status) {
	const caWarning = 2 * 365 * 24 * time.Hour
	var caEnd time.Time
	var reported []member.Snapshot
	on, clocks := map[string][]member.Snapshot{}, map[string]time.Time{}
	for _, s := range servers {
		if one := s.Snapshots.Newest; one.SHA256 != "" && !one.InFuture(s.Time) {
			on[s.Name], clocks[s.Name], reported = []member.Snapshot{one}, s.Time, append(reported, one)
		}
		if end := s.Certificates.CAEnd; !end.IsZero() && end.Sub(s.Time) < caWarning && s.Upkeep.Task != member.TaskRenewCA {
			caEnd = end
		}
	}
	if all := bootstrap.MergeSnapshots(on); len(all) > 0 {
		// A server whose clock is ahead does not see that its snapshot is misdated.
		order := member.SnapshotOrder(reported, slices.MinFunc(slices.Collect(maps.Values(clocks)), time.Time.Compare))
		one := slices.MinFunc(all, func(a, b bootstrap.KeptSnapshot) int { return order(a.Snapshot, b.Snapshot) })
		now, tested := clocks[one.Servers[0]], "no test restore yet"
		if !one.Restored.IsZero() {
			tested = "last test restore " + roughly(now.Sub(one.Restored)) + " ago"
		}
		fmt.Fprintf(w, "snapshot: %s old, etcd revision %d, %s, on %s; %s\n", roughly(now.Sub(one.Time)), one.Revision, megabytes(one.Size), places(one), tested)
		if one.Recipients == 0 {
			fmt.Fprintln(w, "WARNING: only the control planes can decrypt this snapshot, so it is unusable if they are all lost: set spec.upkeep.snapshots.recipients")
		}
	}
	for _, s := range servers {
		if s.Upkeep.State == member.UpkeepRolledBack {
			task := cmp.Or(s.Upkeep.Task, member.TaskUpgrade)
			what := "rolled back " + cmp.Or(task.Traits().Rollout, "a change")
			if task == member.TaskUpgrade {
				what = "rolled back the upgrade to Kubernetes " + s.Upkeep.Ordered
			}
			fmt.Fprintf(w, "WARNING: %s %s. Upgrades and reboots are stopped on all servers; see docs/runbook.md, \"Upkeep is stuck\".\n", s.Name, what)
		}
	}
	if !caEnd.IsZero() {
		fmt.Fprintf(w, "WARNING: the cluster's CAs expire on %s: run bootstrap rotate ca on a control plane\n", caEnd.UTC().Format(time.DateOnly))
	}
}

// writeUpkeep says how the upkeep of one server stands.
func writeUpkeep(w io.Writer, name string, s member.Status) {
	u := s.Upkeep
	what := cmp.Or(string(u.Task), "upkeep")
	if u.Task == member.TaskUpgrade {
		what += " to Kubernetes " + u.Ordered
	}
	if u.State != "" {
		what += fmt.Sprintf(" (%s, %s)", u.State, roughly(s.Time.Sub(u.Since)))
	}
	if u.Detail != "" {
		what += ": " + oneLine(u.Detail)
	}
	if u.Task != "" || u.Detail != "" {
		fmt.Fprintf(w, "%s: %s\n", name, what)
	}
	if s.States().EtcdRejoining {
		fmt.Fprintf(w, "%s: %s\n", name, oneLine(s.Etcd))
	}
	if s.Snapshots.Saving {
		fmt.Fprintf(w, "%s: saving an etcd snapshot\n", name)
	}
	if since := s.Snapshots.UploadFailingSince; !since.IsZero() {
		fmt.Fprintf(w, "%s: snapshot uploads to S3 have been failing for %s\n", name, roughly(s.Time.Sub(since)))
	}
	if s.Snapshots.Problem != "" {
		fmt.Fprintf(w, "%s: snapshots: %s\n", name, oneLine(s.Snapshots.Problem))
	}
}

// roughly is a time in one unit.
func roughly(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%d s", d/time.Second)
	case d < 2*time.Hour:
		return fmt.Sprintf("%d min", d/time.Minute)
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h", d/time.Hour)
	}
	return fmt.Sprintf("%d days", d/(24*time.Hour))
}
