package main

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/member"
)

func TestStatusOfUpkeep(t *testing.T) {
	now := time.Date(2035, 3, 1, 12, 0, 0, 0, time.UTC)
	one := member.Snapshot{Time: now.Add(-3 * time.Hour), By: "cp1", Revision: 184233, Size: 41e6, SHA256: "abc"}
	w1 := member.Status{Member: member.Member{Name: "w1"}, Time: now, Cordoned: true, Snapshots: member.SnapshotStatus{Newest: one}, Upkeep: member.UpkeepStatus{
		Kubelet: "v1.36.3", Ordered: "v1.36.8", Task: member.TaskUpgrade, State: member.UpkeepNext, Since: now.Add(-40 * time.Second), Detail: "draining the node"}}
	one.Restored, one.Uploaded = now.AddDate(0, 0, -6), true
	cp1 := member.Status{Member: member.Member{Name: "cp1"}, Time: now, Etcd: "this member was added as a learner", Snapshots: member.SnapshotStatus{Newest: one, Problem: "no\nroom"}}
	cp1.Certificates.CAEnd = now.AddDate(1, 11, 0)
	var out strings.Builder
	if err := writeStatus(&out, serverList{Servers: []member.Status{cp1, w1}}, false); err != nil {
		t.Fatal(err)
	}
	const want = `snapshot: 3 h old, etcd revision 184233, 41.0 MB, on cp1, w1, S3; last test restore 6 days ago
WARNING: only the control planes can decrypt this snapshot, so it is unusable if they are all lost: set spec.upkeep.snapshots.recipients
WARNING: the cluster's CAs expire on 2037-02-01: run bootstrap rotate ca on a control plane
cp1: this member was added as a learner
cp1: snapshots: no; room
w1: upgrade to Kubernetes v1.36.8 (next, 40 s): draining the node
`
	if diff := cmp.Diff(want, strings.SplitN(out.String(), "\n", 4)[3]); diff != "" {
		t.Error(diff)
	}
}

func TestStatusWarnsOfARollback(t *testing.T) {
	var out strings.Builder
	writeClusterUpkeep(&out, []member.Status{{Member: member.Member{Name: "w7"}, Upkeep: member.UpkeepStatus{Ordered: "v1.36.8", State: member.UpkeepRolledBack}}})
	if want := "WARNING: w7 rolled back the upgrade to Kubernetes v1.36.8. Upgrades and reboots are stopped"; !strings.HasPrefix(out.String(), want) {
		t.Errorf("got %q", out.String())
	}
}

// An agent of 6396cf5 saves snapshots although its clock is wrong.
func TestStatusSkipsAMisdatedSnapshot(t *testing.T) {
	now := time.Date(2035, 3, 1, 12, 0, 0, 0, time.UTC)
	ahead := now.AddDate(1, 0, 0)
	var out strings.Builder
	writeClusterUpkeep(&out, []member.Status{
		{Member: member.Member{Name: "cp1"}, Time: ahead, Snapshots: member.SnapshotStatus{Newest: member.Snapshot{Time: ahead.Add(-9 * time.Hour), Revision: 1, SHA256: "a"}}},
		{Member: member.Member{Name: "cp2"}, Time: now, Snapshots: member.SnapshotStatus{Newest: member.Snapshot{Time: now.Add(-3 * time.Hour), Revision: 2, SHA256: "b"}}},
	})
	if !strings.HasPrefix(out.String(), "snapshot: 3 h old, etcd revision 2,") {
		t.Errorf("got %q", out.String())
	}
}
