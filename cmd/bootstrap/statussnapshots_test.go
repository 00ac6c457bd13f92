package main

import (
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

func TestStatusOfSnapshots(t *testing.T) {
	now := time.Date(2035, 3, 1, 12, 0, 0, 0, time.UTC)
	cp1 := member.Status{Member: member.Member{Name: "cp1"}, Time: now, Snapshots: member.SnapshotStatus{
		Newest: member.Snapshot{Time: now.AddDate(0, 0, -3), SHA256: "old"}, Saving: true, UploadFailingSince: now.Add(-5 * time.Hour)}}
	w1 := member.Status{Member: member.Member{Name: "w1"}, Time: now, Snapshots: member.SnapshotStatus{Newest: member.Snapshot{Time: now.AddDate(1, 0, 0), SHA256: "future"}}}
	var out strings.Builder
	if err := writeStatus(&out, serverList{Servers: []member.Status{cp1, w1}}, false); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"snapshot: 3 days old", "cp1: saving an etcd snapshot\n", "cp1: snapshot uploads to S3 have been failing for 5 h\n"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in:\n%s", want, &out)
		}
	}
}
