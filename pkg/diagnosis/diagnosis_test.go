package diagnosis

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

func TestOf(t *testing.T) {
	now := time.Date(2027, 1, 3, 2, 10, 0, 0, time.UTC)
	type servers = []member.Status
	off := func(s servers) {
		for i := range s {
			s[i] = member.Status{Member: s[i].Member, SilentSince: now}
		}
	}
	alone := func(s servers) { off(s[1:3]); s[0].Health.Etcd.Leader = false }
	voters := func(s servers) {
		for i := range s {
			s[i].Address = netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)})
			s[0].Health.Etcd.Voters = append(s[0].Health.Etcd.Voters, member.EtcdVoter{Address: s[i].Address})
		}
	}
	down := func(s servers) { voters(s[:3]); *s[1].Health.Etcd = member.EtcdStatus{Down: true} }
	fails := func(s servers, checks ...string) {
		for i := range s {
			s[i].Health = cmp.Or(s[i].Health, &member.Health{})
			for _, c := range checks {
				s[i].Health.Failed = append(s[i].Health.Failed, member.Check{Name: c, Text: c + " fails", Remedy: "Fix it.", Since: now.Add(-time.Minute)})
			}
		}
	}
	sessions := func(s servers, one, two string) {
		for i := range s {
			s[i].Network.Peers = []member.PeerStatus{{Address: netip.MustParseAddr("169.254.255.1"), State: one}, {Address: netip.MustParseAddr("169.254.255.2"), State: two}}
		}
	}
	for _, row := range []struct {
		name         string
		change       func(servers)
		listed       bool
		kinds, first string // kind/code where the two differ
	}{
		{"healthy", func(servers) {}, true, "[]", ""},
		{"one is off, and was asked for the members", func(s servers) { off(s[:1]) }, false, "[silent]", "cp1 is unreachable (first seen Jan 3 02:10:00 UTC). It is powered off"},
		{"an election", func(s servers) { off(s[:1]); s[1].Health.Etcd.Leader, s[2].Health.Etcd.Leader = false, false }, true, "[silent]", "cp1"},
		{"earlier agents", func(s servers) { s[0].Health, s[1].Health, s[2].Health = nil, nil, nil }, true, "[]", ""},
		{"two agents are stopped", func(s servers) { voters(s[:3]); off(s[1:3]); s[1].AgentStopped, s[2].AgentStopped = true, true }, true, "[agent-stopped]", "cp2, cp3: the server is up"},
		{"an agent is slow", func(s servers) { off(s[3:4]); s[3].AgentSlow = true }, true, "[silent/agent]", "the server is up, but its agent is not responding"},
		{"two are off", alone, false, "[etcd-no-majority directory/directory-no-majority]", "etcd has 1 of 3 members and needs 2, so the Kubernetes API is unavailable: cp2 is unreachable (first seen Jan 3 02:10:00 UTC), cp3"},
		{"one is off, one etcd is down", func(s servers) {
			off(s[2:3])
			*s[0].Health.Etcd, *s[1].Health.Etcd = member.EtcdStatus{}, member.EtcdStatus{Down: true}
		}, true, "[etcd-no-majority]", "etcd is not running on cp2"},
		{"all are off", func(s servers) { off(s[:3]) }, false, "[no-control-plane]", "Power them on first"},
		{"a restore", func(s servers) { alone(s); s[0].Restore = "it restores" }, false, "[restore]", "cp1: it restores"},
		{"after a restore", func(s servers) { voters(s[:1]); off(s[1:3]) }, true, "[etcd-degraded]", "at most 1 of 3 control planes have a healthy member. cp2 is unreachable (first seen Jan 3 02:10:00 UTC): power it on, or run bootstrap replace cp2."},
		{"an earlier agent is back", func(s servers) { voters(s[:2]); s[2].Health, s[2].Phase = nil, member.Ready }, true, "[etcd-degraded]", "cp3 is running but is not an etcd member"},
		{"one is on its way in", func(s servers) { voters(s[:2]); s[2].Phase = member.Joining }, true, "[]", ""},
		{"one etcd is down", down, true, "[etcd-degraded]", "etcd is not running on cp2"},
		{"one is rejoining", func(s servers) { down(s); s[1].Etcd = "a learner" }, true, "[etcd-degraded]", "cp2 is rejoining"},
		{"one is being upgraded", func(s servers) { down(s); s[1].Upkeep.State = member.UpkeepRunning }, true, "[]", ""},
		{"the directory alone", func(servers) {}, false, "[directory/directory-unavailable]", "Kubernetes is not affected"},
		{"etcd is full", func(s servers) { s[1].Health.Etcd.Full = true }, true, "[etcd-full]", "out of space"},
		{"a disk is full", func(s servers) { alone(s); s[0].Health.FullDisk = "/var/lib/etcd" }, true, "[disk-full etcd-no-majority]", "cp1: the disk is full at /var/lib/etcd"},
		{"containerd, and what follows", func(s servers) { down(s); fails(s[1:2], "containerd", "kubelet", "api-server", "scheduler") }, true, "[containerd]", "cp2: containerd fails (first seen Jan 3 02:09:00 UTC). Fix it."},
		{"the same on all", func(s servers) { fails(s, "certificates", "api-server") }, true, "[certificates certificates]", "cp1, cp2, cp3: "},
		{"etcd before a worker", func(s servers) { alone(s); fails(s[:1], "api-server"); fails(s[3:], "kubelet", "endpoint") }, true, "[etcd-no-majority kubelet]", ""},
		{"during its upgrade", func(s servers) { fails(s[:1], "api-server"); s[0].Upkeep.State = member.UpkeepRunning }, true, "[]", ""},
		{"one etcd hears no other", func(s servers) { fails(s[2:3], "api-server"); s[2].Health.Etcd.Leader = false }, true, "[etcd-no-leader]", "port 2380"},
		{"the only etcd hangs", func(s servers) {
			s[1].Role, s[2].Role, s[0].Health.Etcd.Leader = member.Worker, member.Worker, false
			fails(s[:1], "api-server")
		}, true, "[etcd-no-leader]", "a slow disk"},
		{"no DNS server", func(s servers) { fails(s, "pod-dns") }, true, "[pod-dns]", "cp1, cp2, cp3, w1: "},
		{"no policy enforcer", func(s servers) { fails(s, "network-policy") }, true, "[network-policy]", "cp1, cp2, cp3, w1: "},
		{"no carrier", func(s servers) { off(s[:3]); fails(s[3:], "link", "endpoint") }, false, "[link]", "w1: "},
		{"nobody else", func(s servers) { off(s[1:]); s[0].Health.Etcd.Leader = false }, false, "[alone]", "cp1 cannot reach any of the 3"},
		{"one address twice", func(s servers) {
			voters(s)
			off(s[3:])
			s[0].Health.Addresses = []netip.Addr{s[0].Address, s[3].Address}
		}, true, "[double-address]", "cp1 also has 10.0.0.4, which belongs to w1"},
		{"both routers", func(s servers) { sessions(s, "active", "active"); fails(s[3:], "endpoint") }, true, "[routers/all-routers-down]", "All BGP sessions to all routers"},
		{"one router", func(s servers) { sessions(s, "established", "active") }, true, "[routers/router-down]", "All BGP sessions to router 169.254.255.2 have"},
		{"one server's sessions", func(s servers) { sessions(s, "established", "established"); sessions(s[3:], "active", "active") }, true, "[routers/router-sessions]", "w1: a BGP session has been down"},
		{"sessions before their first attempt", func(s servers) { s[3].Network.Peers = []member.PeerStatus{{State: "active", Pending: true}} }, true, "[]", ""},
		{"a check with its own code", func(s servers) { fails(s[3:], "certificates"); s[3].Health.Failed[0].Code = "certificate-invalid" }, true, "[certificates/certificate-invalid]", "w1: "},
		{"a restore, reported as a value", func(s servers) { alone(s); s[0].Reported.Restoring = true }, false, "[restore]", "cp1: "},
		{"a rejoin, reported as a value", func(s servers) { down(s); s[1].Reported.EtcdRejoining = true }, true, "[etcd-degraded]", "cp2 is rejoining"},
		{"the directory's processes", func(s servers) { fails(s[1:3], "directory") }, false, "[directory]", "cp2, cp3: "},
		{"only the endpoint", func(s servers) { s[0].Phase = member.Ready; fails(s[3:], "endpoint", "dns") }, true, "[endpoint]", ""},
		{"no entries in /etc/hosts", func(s servers) { s[0].Phase = member.Ready; fails(s[3:], "endpoint", "endpoint-hosts") }, true, "[endpoint-hosts]", "w1: "},
		{"no balancer", func(s servers) { fails(s[3:], "endpoint-balancer") }, true, "[endpoint-balancer]", "w1: "},
		{"a backend that is off", func(s servers) { off(s[:1]); fails(s[3:], "endpoint-backends") }, true, "[silent]", "cp1"},
		{"a backend that one worker cannot reach", func(s servers) {
			s[0].Phase, s[1].Phase, s[2].Phase = member.Ready, member.Ready, member.Ready
			fails(s[3:], "endpoint-backends")
		}, true, "[endpoint-backends]", "w1: "},
		{"stopped permanently", func(s servers) { s[3].Phase, s[3].Problem = member.Stopped, "why" }, true, "[stuck/stopped]", ": why"},
		{"a clock", func(s servers) { s[3].Time = now.Add(-time.Hour) }, true, "[clock/clock-skew]", "w1 is 1h0m0s behind cp"},
	} {
		var all servers
		for _, name := range []string{"cp1", "cp2", "cp3"} {
			all = append(all, member.Status{Member: member.Member{Name: name, Role: member.ControlPlane}, Time: now, Since: now, Health: &member.Health{Directory: true, Etcd: &member.EtcdStatus{Leader: true}}})
		}
		all = append(all, member.Status{Member: member.Member{Name: "w1", Role: member.Worker}, Time: now, Since: now})
		row.change(all)
		causes, kinds := Of(all, row.listed), []string{}
		for _, c := range causes {
			kinds = append(kinds, strings.Join(slices.Compact([]string{string(c.Kind), string(c.Code)}), "/"))
			if c.Runbook != "docs/runbook.md#"+string(c.Code) {
				t.Errorf("%s: code %q refers to %q", row.name, c.Code, c.Runbook)
			}
		}
		if fmt.Sprint(kinds) != row.kinds || len(causes) > 0 && !strings.Contains(causes[0].Text, row.first) {
			t.Errorf("%s: %v; expected %s, with %q", row.name, causes, row.kinds, row.first)
		}
	}
}
