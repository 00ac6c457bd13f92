package follow

import (
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/diagnosis"
	"github.com/mustermetal/muster/pkg/member"
)

var noon = time.Date(2027, 1, 4, 12, 0, 0, 0, time.UTC)

// three returns healthy servers on revision 2, and lets edit change the last one.
func three(edit func(*member.Status)) (s Status) {
	for _, name := range []string{"cp1", "cp2", "cp3"} {
		m := member.Status{Time: noon, Since: noon}
		m.Name, m.Phase, m.Spec.Revision, m.Upkeep.Kubelet, m.Agent.SHA256 = name, member.Ready, 2, "v1.36.3", "abc"
		s.Servers = append(s.Servers, m)
	}
	edit(&s.Servers[2])
	return s
}

func task(kind member.Task, state string) func(*member.Status) {
	return func(m *member.Status) { m.Upkeep.Task, m.Upkeep.State, m.Upkeep.Detail = kind, state, "reason" }
}

func onTrial(revision uint64, state string) func(*member.Status) {
	return func(m *member.Status) {
		task(member.TaskHost, state)(m)
		m.Spec.Revision, m.Upkeep.Revision = 0, revision
	}
}

func silentFor(d time.Duration) func(*member.Status) {
	return func(m *member.Status) { *m = member.Status{Member: m.Member, SilentSince: noon.Add(-d)} }
}

func TestRollout(t *testing.T) {
	for name, c := range map[string]struct {
		edit         func(*member.Status)
		open, closed State
	}{
		"later revision":   {func(m *member.Status) { m.Spec.Revision = 3 }, Complete, Complete},
		"earlier revision": {func(m *member.Status) { m.Spec.Revision = 1 }, Running, Running},
		"agent restarted":  {func(m *member.Status) { m.Upkeep.Kubelet = "" }, Running, Running},
		"not ready":        {func(m *member.Status) { m.Phase = member.Joining }, Running, Running},
		"queued":           {task(member.TaskConfigure, member.UpkeepWaiting), Running, Deferred},
		"started":          {task(member.TaskRuntime, member.UpkeepRunning), Running, Running},
		"unrelated task":   {task(member.TaskReboot, member.UpkeepWaiting), Complete, Complete},
		"rolled back":      {task(member.TaskUpgrade, member.UpkeepRolledBack), RolledBack, RolledBack},
		"earlier rollback": {func(m *member.Status) { task(member.TaskUpgrade, member.UpkeepRolledBack)(m); m.Spec.Revision = 1 }, Running, Running},
		"trial queued":     {onTrial(2, member.UpkeepWaiting), Running, Running},
		"trial failed":     {onTrial(2, member.UpkeepRolledBack), RolledBack, RolledBack},
		"earlier trial":    {onTrial(1, member.UpkeepRolledBack), Running, Running},
		"agent queued":     {func(m *member.Status) { m.Agent.State = member.AgentWaits }, Running, Deferred},
		"agent failed":     {func(m *member.Status) { m.Agent.State = member.AgentReturned }, RolledBack, RolledBack},
		"rebooting":        {silentFor(5 * time.Minute), Running, Running},
		"dead":             {silentFor(time.Hour), Incomplete, Incomplete},
		"joined by hand":   {func(m *member.Status) { silentFor(0)(m); m.HW, m.Role = member.UnknownHW, member.Worker }, Complete, Complete},
	} {
		if got := Rollout(three(c.edit), 2, cluster.Upkeep{}); got.State != c.open {
			t.Errorf("%s: got %+v, want %s", name, got, c.open)
		}
		for _, u := range []cluster.Upkeep{{Paused: true}, {Window: []cluster.Window{{From: "02:00", To: "04:00"}}}} {
			if got := Rollout(three(c.edit), 2, u); got.State != c.closed {
				t.Errorf("%s with %+v: got %+v, want %s", name, u, got, c.closed)
			}
		}
	}
	if got := Rollout(Status{}, 2, cluster.Upkeep{}); got.State != Running {
		t.Errorf("an empty status is %s", got.State)
	}
}

func TestFormation(t *testing.T) {
	healthy := three(func(*member.Status) {})
	if got := Formation(healthy, 3); got.State != Complete {
		t.Errorf("got %+v", got)
	}
	for want, s := range map[string]Status{
		"only 2 of 3":           {Servers: healthy.Servers[:2]},
		"PROBLEM: no DNS":       {Servers: healthy.Servers, Causes: []diagnosis.Cause{{Text: "no DNS"}}},
		"cp3: not responding":   three(silentFor(0)),
		"waiting for kubeadm":   three(func(m *member.Status) { m.Phase, m.Waiting = member.Joining, "kubeadm" }),
		"add-on cni is pending": three(func(m *member.Status) { m.Addons = []member.AddonStatus{{Name: "cni", State: member.AddonPending}} }),
	} {
		if got := Formation(s, 3); got.State != Running || !strings.Contains(got.Pending[0], want) {
			t.Errorf("got %+v, want %q", got, want)
		}
	}
}

func TestEarlyWaitReasonsAreHidden(t *testing.T) {
	for waited, want := range map[time.Duration]string{5 * time.Second: "upgrade (waiting)", time.Minute: "upgrade (waiting): cp1 is unreachable"} {
		m := member.Status{Time: time.Now()}
		m.Upkeep = member.UpkeepStatus{Task: member.TaskUpgrade, State: member.UpkeepWaiting, Since: m.Time.Add(-waited), Detail: "cp1 is unreachable"}
		if got, _ := remaining(m, 0); got != want {
			t.Errorf("after %s: got %q, want %q", waited, got, want)
		}
	}
}
