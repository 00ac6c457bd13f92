package main

import (
	"encoding/json"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/diagnosis"
	"github.com/mustermetal/muster/pkg/member"
)

// healthyCluster is the cluster of docs/guide.md: three control planes and two workers.
func healthyCluster() serverList {
	list := serverList{Version: statusVersion}
	for i, name := range []string{"cp1", "cp2", "cp3", "w1", "w2"} {
		address := netip.AddrFrom4([4]byte{10, 99, 14, byte(9 + 2*i)})
		s := serverStatus(name, address.String(), member.Worker, member.Ready, 5*time.Minute, decreed("sealed"))
		if i < 3 {
			s.Role, s.Network.ElasticIPs = member.ControlPlane, []netip.Prefix{netip.MustParsePrefix("147.75.194.92/32")}
		}
		s.Upkeep.Kubelet, s.Certificates.End = "v1.36.3", s.Time.AddDate(1, 0, 0)
		list.Servers = append(list.Servers, s)
	}
	return list
}

func statusText(t *testing.T, list serverList, flags ...string) string {
	t.Helper()
	socket := agentAt(t, func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(list) })
	code, stdout, stderr := bootstrapRun(t, append([]string{"status", "--socket", socket}, flags...)...)
	if code != 0 || stderr != "" {
		t.Fatalf("exit code %d, %s", code, stderr)
	}
	return stdout
}

func TestStatusOfAFormedCluster(t *testing.T) {
	list := healthyCluster()
	compare(t, "testdata/status-formed.golden", statusText(t, list))
	compare(t, "testdata/status-wide.golden", statusText(t, list, "--wide"))
	if statusText(t, list, "-o", "json", "--wide") != statusText(t, list, "-o", "json") {
		t.Error("--wide changes the JSON output")
	}

	w1, w2 := &list.Servers[3], &list.Servers[4]
	w1.Health = &member.Health{FullDisk: "/var"}
	*w2 = member.Status{Member: w2.Member, SilentSince: w2.Time, Problem: "unreachable"}
	list.Causes = []diagnosis.Cause{
		{Kind: diagnosis.Silent, Text: "w2 is unreachable\ncheck its power."},
		{Kind: diagnosis.DiskFull, Text: "w1: /var is full."},
	}
	compare(t, "testdata/status-problem.golden", statusText(t, list))
}

func TestStatusSaysThatProbesHaveNoResultYet(t *testing.T) {
	list := healthyCluster()
	for i, p := range []member.Probes{
		{State: member.ProbesStarting},
		{State: member.ProbesRunning, Results: []member.Probe{{Path: member.PathClusterIP}, {Path: member.PathPod, Skipped: true}}},
		{State: member.ProbesRunning, Results: []member.Probe{{Path: member.PathPod}}},
		{State: member.ProbesOff},
	} {
		list.Servers[i].Health = &member.Health{Probes: &p}
	}
	if first, _, _ := strings.Cut(statusText(t, list), "\n"); !strings.HasSuffix(first, "The pod network has not been probed yet on 2 servers.") {
		t.Errorf("the first line is %q", first)
	}
}

func TestStatusShowsTheRunbookEntryOfEachProblem(t *testing.T) {
	list := healthyCluster()
	list.Causes = []diagnosis.Cause{
		{Kind: diagnosis.Silent, Text: "w2 is unreachable.", Code: "silent", Runbook: "docs/runbook.md#silent"},
		{Kind: diagnosis.Stuck, Text: "cp3 is stuck."}, // from an agent of an earlier release
		{Kind: diagnosis.DiskFull, Text: "w1: /var is full.", Code: "disk-full", Runbook: "docs/runbook.md#disk-full"},
	}
	const above = "PROBLEM: w2 is unreachable.\n  see docs/runbook.md#silent\nNAME "
	const below = "\nPROBLEM: cp3 is stuck.\nPROBLEM: w1: /var is full.\n  see docs/runbook.md#disk-full\n"
	if text := statusText(t, list); !strings.HasPrefix(text, above) || !strings.HasSuffix(text, below) {
		t.Errorf("want %q before the table and %q after it:\n%s", above, below, text)
	}
}

func TestStatusFirstLine(t *testing.T) {
	const healthy = "Cluster is healthy: 5 of 5 servers ready (3 control planes, 2 workers)."
	const forming = "NAME ADDRESS ROLE STATE SINCE DECREE VOTES"
	for name, test := range map[string]struct {
		change func(*serverList)
		want   string
	}{
		"healthy": {func(*serverList) {}, healthy},
		"single server": {func(l *serverList) { l.Servers = l.Servers[:1] },
			"Cluster is healthy: 1 of 1 server ready (1 control plane, 0 workers)."},
		"worker without an agent": {func(l *serverList) {
			l.Servers = append(l.Servers, member.Status{Member: member.Member{Name: "w3", HW: member.UnknownHW, Role: member.Worker}, Problem: "unreachable"})
		}, healthy},
		"expected server missing": {func(l *serverList) { l.Servers = append(l.Servers, member.Status{Problem: "1 is missing"}) },
			healthy + " See the warnings below."},
		"upgrade rolled back": {func(l *serverList) { l.Servers[3].Upkeep.State = member.UpkeepRolledBack },
			healthy + " See the warnings below."},
		"drain blocked": {func(l *serverList) { l.Servers[3].Drain.Since = l.Servers[3].Since },
			healthy + " See the warnings below."},
		"failed check": {func(l *serverList) { l.Servers[3].Health = &member.Health{FullDisk: "/var"} },
			"Cluster is formed: 4 of 5 servers ready. Not ready: w1 (faulty)."},
		"servers joining": {func(l *serverList) {
			for i := 1; i < 5; i++ {
				l.Servers[i].Phase = member.Joining
			}
		}, "Cluster is formed: 1 of 5 servers ready. Not ready: cp2 (joining, 5 min), cp3 (joining, 5 min), w1 (joining, 5 min) and 1 more."},
		"not sealed": {func(l *serverList) {
			for i := range l.Servers {
				l.Servers[i].Decree = decreed("go")
			}
		}, forming},
		"superseded": {func(l *serverList) { l.Servers[1].Decree = member.Decree{State: "leader", Epoch: 1} }, forming},
		"restore on a new server": {func(l *serverList) {
			l.Servers, l.Causes = l.Servers[:1], []diagnosis.Cause{{Kind: diagnosis.Restore, Text: "cp1: restoring etcd"}}
			l.Servers[0].Decree = member.Decree{}
		}, "PROBLEM: cp1: restoring etcd"},
	} {
		list := healthyCluster()
		test.change(&list)
		first, _, _ := strings.Cut(statusText(t, list), "\n")
		if got := strings.Join(strings.Fields(first), " "); got != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}

func TestStatusOmitsAddressesThatDoNotFit(t *testing.T) {
	list := healthyCluster()
	const longest = tableWidth - 73 // the width of the other columns and the gaps
	for length, want := range map[int]bool{longest: true, longest + 1: false} {
		list.Servers[0].Name = strings.Repeat("n", length)
		if text := statusText(t, list); strings.Contains(text, "10.99.14.9") != want {
			t.Errorf("name of %d characters: want the address shown: %t\n%s", length, want, text)
		}
		if text := statusText(t, list, "--wide"); !strings.Contains(text, "10.99.14.9") {
			t.Errorf("--wide omits the address:\n%s", text)
		}
	}
}

func TestStatusShowsMissingServersAsAWarning(t *testing.T) {
	list := healthyCluster()
	list.Servers = append(list.Servers, member.Status{Problem: "1 is missing"})
	if text := statusText(t, list); strings.Contains(text, "?") || !strings.HasSuffix(text, "\nWARNING: 1 is missing\n") {
		t.Error(text)
	}
}
