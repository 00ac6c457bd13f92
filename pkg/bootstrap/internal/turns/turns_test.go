package turns

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

const (
	upgrade = member.TaskUpgrade
	reboot  = member.TaskReboot
)

type change func(*Server)

func in(task member.Task, state string) change {
	return func(s *Server) { s.Upkeep.Task, s.Upkeep.State = task, state }
}
func waits(task member.Task) change   { return in(task, member.UpkeepWaiting) }
func claims(task member.Task) change  { return in(task, member.UpkeepNext) }
func listed(task member.Task) change  { return func(s *Server) { s.Hold.Task = task } }
func silent(d time.Duration) change   { return func(s *Server) { s.Unreachable, s.For = true, d } }
func notReady(d time.Duration) change { return func(s *Server) { s.Ready, s.For = false, d } }
func lasting(d time.Duration) change  { return func(s *Server) { s.For = d } }
func deferred(s *Server)              { s.Upkeep.Deferred = true }
func secondRelease(s *Server)         { s.Upkeep.Coordinated = false }
func firstRelease(s *Server)          { s.Upkeep, s.For = member.UpkeepStatus{}, time.Hour }
func agentIs(state string) change     { return func(s *Server) { s.Agent.State, s.For = state, time.Hour } }
func rolledBackInLedger(s *Server)    { s.Hold = Hold{Task: upgrade, RolledBack: true} }

func TestDecide(t *testing.T) {
	type cast map[string][]change
	// w5 asks, in a cluster of cp1 and w1 to w8, which tolerates two unavailable workers.
	for _, c := range []struct {
		name    string
		task    member.Task
		slots   int
		servers cast
		why     string
		yield   bool
	}{
		{"all is well", upgrade, 1, nil, "", false},
		{"an earlier worker waits", upgrade, 1, cast{"w1": {waits(upgrade)}}, "waiting for w1, which is ahead", true},
		{"a later worker waits", upgrade, 1, cast{"w6": {waits(upgrade)}}, "", false},
		{"an earlier worker is deferred", upgrade, 1, cast{"w1": {waits(upgrade), deferred}}, "", false},
		{"a granted turn is kept from a latecomer", upgrade, 1, cast{"w1": {waits(upgrade)}, "w5": {claims(upgrade), listed(upgrade)}}, "", false},
		{"no kubelet overtakes an API server", upgrade, 5, cast{"cp1": {waits(upgrade), deferred}}, "waiting for cp1, which is ahead", true},
		{"an earlier claim wins", reboot, 1, cast{"w1": {claims(member.TaskRenewCA)}}, "waiting for w1 (ca-renewal in progress)", true},
		{"a later claim has to yield", reboot, 1, cast{"w6": {claims(reboot)}}, "waiting for w6 (reboot in progress)", false},
		{"one slot of three is left", reboot, 3, cast{"w1": {claims(reboot)}, "w2": {waits(reboot)}}, "", false},
		{"the last slot is reserved", reboot, 2, cast{"w6": {claims(reboot)}, "w2": {waits(reboot)}}, "waiting for w2, which is ahead", false},
		{"all slots are taken", reboot, 2, cast{"w1": {claims(reboot)}, "w2": {claims(reboot)}}, "w1 and 1 more", true},
		{"tasks never overlap", reboot, 5, cast{"w6": {claims(upgrade)}}, "waiting for w6 (upgrade in progress)", false},
		{"a control plane is alone", reboot, 5, cast{"cp1": {claims(reboot)}}, "waiting for cp1 (reboot in progress)", true},
		{"CAs are renewed one by one", member.TaskRenewCA, 5, cast{"w1": {claims(member.TaskRenewCA)}}, "waiting for w1 (ca-renewal in progress)", true},
		{"an agent is in its trial period", reboot, 5, cast{"w6": {agentIs(member.AgentTrial)}}, "(agent-upgrade in progress)", false},
		{"an agent is upgraded first", reboot, 1, cast{"w6": {agentIs(member.AgentWaits)}}, "waiting for the agent upgrade on w6", true},
		{"an agent waits for a reboot", member.TaskAgent, 1, cast{"w6": {in(reboot, member.UpkeepRunning)}}, "(reboot in progress)", true},
		{"also for its own", member.TaskAgent, 1, cast{"w5": {listed(reboot)}}, "waiting for this server's reboot to finish", true},
		{"workers do not delay a defragmentation", member.TaskDefrag, 1, cast{"w1": {firstRelease}, "w2": {secondRelease, silent(0)}}, "", false},
		{"a claim yields to a dead holder", reboot, 2, cast{"w1": {claims(reboot)}, "w8": {listed(reboot), silent(time.Hour)}}, "w8 holds the upkeep turn but has been unreachable", true},
		{"a dead worker delays no defragmentation", member.TaskDefrag, 1, cast{"w8": {listed(reboot), silent(time.Hour)}}, "", false},
		{"and no agent upgrade", member.TaskAgent, 1, cast{"w8": {listed(reboot), silent(time.Hour)}}, "", false},
		{"a deferred worker goes last", reboot, 1, cast{"w5": {waits(reboot), deferred}, "w8": {waits(reboot)}}, "waiting for w8, which is ahead", true},
		{"but 6396cf5 waits for it", reboot, 1, cast{"w5": {waits(reboot), deferred}, "w8": {waits(reboot), secondRelease}}, "", false},
		{"a dead holder keeps its slot", upgrade, 1, cast{"w6": {listed(upgrade), silent(time.Hour)}}, "w6 holds the upkeep turn but has been unreachable", true},
		{"a rollback stops all", reboot, 5, cast{"w6": {in(upgrade, member.UpkeepRolledBack)}}, "w6 rolled", true},
		{"also when that server is off", upgrade, 5, cast{"w6": {rolledBackInLedger, silent(time.Hour)}}, "w6 rolled", true},
		{"but not an agent upgrade", member.TaskAgent, 1, cast{"w6": {rolledBackInLedger}}, "", false},
		{"two unavailable workers are skipped", reboot, 1, cast{"w1": {waits(reboot), notReady(time.Hour)}, "w2": {silent(0)}}, "", false},
		{"a third pauses", reboot, 1, cast{"w1": {notReady(time.Hour)}, "w2": {notReady(time.Hour)}, "w3": {silent(0)}}, "3 of 8 workers are unavailable (upkeep tolerates 2)", false},
		{"and ends a drain if it lasts", reboot, 1, cast{"w1": {notReady(time.Hour)}, "w2": {notReady(time.Hour)}, "w3": {silent(time.Hour)}}, "3 of 8", true},
		{"a slow control plane pauses", upgrade, 1, cast{"cp1": {silent(0)}}, "cp1 is unreachable", false},
		{"a dead one ends a drain", upgrade, 1, cast{"cp1": {silent(time.Hour)}}, "bootstrap replace cp1", true},
		{"a slow 6396cf5 may have claimed", upgrade, 1, cast{"w6": {secondRelease, silent(0)}}, "will be skipped after 10m0s", false},
		{"45a8af9 takes no turns", reboot, 1, cast{"w6": {firstRelease}}, "earlier release", true},
		{"all fetch first", upgrade, 1, cast{"w6": {in(upgrade, member.UpkeepFetching)}}, "w6 has not downloaded v2 yet", false},
		{"but a stuck worker is skipped", upgrade, 1, cast{"w1": {in(upgrade, member.UpkeepFetching), lasting(SkipAfter)}}, "", false},
	} {
		var servers []Server
		for _, name := range strings.Fields("cp1 w1 w2 w3 w4 w5 w6 w7 w8") {
			s := Server{Inst: name, Name: name, ControlPlane: name == "cp1", Ready: true, Upkeep: member.UpkeepStatus{Kubelet: "v1", Ordered: "v2", Coordinated: true}}
			s.Agent.SHA256 = "v2"
			for _, change := range c.servers[name] {
				change(&s)
			}
			servers = append(servers, s)
		}
		self := servers[slices.IndexFunc(servers, func(s Server) bool { return s.Name == "w5" })]
		v := Decide(Request{Self: self, Task: c.task, Ordered: "v2", Claimed: self.Claim() != "", MaxUnavailable: c.slots}, servers)
		if v.Granted != (c.why == "") || !strings.Contains(v.Why, c.why) || v.Yield != c.yield {
			t.Errorf("%s: %+v, expected %q and yield %t", c.name, v, c.why, c.yield)
		}
	}
}

func TestSeenKeepsTheLastAnswer(t *testing.T) {
	row := member.Status{Member: member.Member{Inst: "a"}}
	answer := row
	answer.Time, answer.Upkeep = time.Unix(1, 0), member.UpkeepStatus{Kubelet: "v1", Task: reboot, State: member.UpkeepRunning}
	s := Server{}.Seen(answer, time.Hour).Seen(answer, time.Minute)
	if s.For != time.Minute {
		t.Errorf("unchanged for %s", s.For)
	}
	if s = s.Seen(row, time.Minute).Seen(row, time.Second); s.For != time.Second || s.Claim() != reboot || s.Released() {
		t.Errorf("while it is silent: %+v", s)
	}
	answer.Upkeep = member.UpkeepStatus{}
	if s = s.Seen(answer, 0); s.Released() {
		t.Error("an agent that has not read its turn yet releases it")
	}
}

func TestSafety(t *testing.T) {
	for _, c := range []struct {
		wanted int
		etcd   string // this server first: Healthy, Down or Learner
		paused bool
		disk   error
		why    string
	}{
		{wanted: 3, etcd: "HHH"}, {wanted: 5, etcd: "HHHHD"}, {wanted: 1, etcd: "H"}, {wanted: 3},
		{wanted: 3, etcd: "HH", why: "needs 2 of its 2 voters"},
		{wanted: 3, etcd: "HHL", why: "needs 2 of its 2 voters"},
		{wanted: 3, etcd: "HHD", why: "needs 2 of its 3 voters (other healthy voters: 1)"},
		{wanted: 5, etcd: "HHHD", why: "needs 3 of its 4 voters"},
		{wanted: 3, etcd: "H", why: "needs 1 of its 1 voters"},
		{wanted: 1, etcd: "HH", why: "needs 2 of its 2 voters"},
		{wanted: 3, paused: true, why: "paused"},
		{wanted: 3, disk: errors.New("no room"), why: "no room"},
	} {
		s := Safety{Self: netip.MustParseAddr("10.0.0.0"), Disk: c.disk, Spec: cluster.Spec{Servers: cluster.Servers{ControlPlanes: c.wanted}, Upkeep: cluster.Upkeep{Paused: c.paused}}}
		for i, state := range c.etcd {
			s.Etcd = append(s.Etcd, plan.EtcdMember{Address: netip.MustParseAddr(fmt.Sprint("10.0.0.", i)), Healthy: state != 'D', Learner: state == 'L'})
		}
		if why := s.Why(); (why == "") != (c.why == "") || !strings.Contains(why, c.why) {
			t.Errorf("%+v: %q", c, why)
		}
	}
}
