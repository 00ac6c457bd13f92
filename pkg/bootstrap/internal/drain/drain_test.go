package drain

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/plan"
)

// node is a fake API server with the pods of one node. Evicted pods terminate for 20 s. A pod that
// tolerates the cordon is replaced immediately.
type node struct {
	pods    []plan.Pod
	refuse  func(plan.Pod) error
	latency time.Duration
	calls   int
	evicted []string // UIDs
}

func nodeWith(n int) *node {
	x := &node{latency: 10 * time.Millisecond, refuse: func(plan.Pod) error { return nil }}
	for i := range n {
		x.pods = append(x.pods, plan.Pod{Namespace: "shop", Name: fmt.Sprint("p", i), UID: fmt.Sprint(i), Owner: "ReplicaSet"})
	}
	return x
}

var errBudget = errors.New("the disruption budget web allows none")

func refuseAll(plan.Pod) error { return errBudget }

func (n *node) list() []plan.Pod {
	n.calls += 2 // with the cordon
	n.pods = slices.DeleteFunc(n.pods, func(p plan.Pod) bool { return p.Terminating && time.Since(p.Deleted) > 20*time.Second })
	return slices.Clone(n.pods)
}

func (n *node) Evict(_ context.Context, p plan.Pod) error {
	n.calls++
	time.Sleep(n.latency) // virtual
	if err := n.refuse(p); err != nil {
		return err
	}
	i := slices.Index(n.pods, p)
	n.pods[i].Terminating, n.pods[i].Deleted, n.evicted = true, time.Now(), append(n.evicted, p.UID)
	if p.ToleratesCordon {
		p.Name, p.UID, p.Created = p.Name+"x", p.UID+"+", time.Now()
		n.pods = append(n.pods, p)
	}
	return nil
}

// run runs rounds as the agent does, until the drain is done or limit has passed.
func (n *node) run(t *testing.T, p *Progress, limit time.Duration) {
	for end := time.Now().Add(limit); !p.Done() && time.Now().Before(end); time.Sleep(3 * time.Second) {
		if p.Due(time.Now()) {
			p.Note(Round(t.Context(), n, n.list(), p.Next(time.Now())), time.Now())
		}
	}
}

func TestEachPodIsEvictedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, p := nodeWith(110), &Progress{}
		n.pods[0].ToleratesCordon, n.pods[1].Owner, n.pods[2].Static, n.pods[3].Ended = true, "DaemonSet", true, true
		n.run(t, p, 70*time.Second)
		if !p.Done() || len(n.evicted) != 107 || len(n.pods) != 4 {
			t.Errorf("%d evictions, %d pods on the node, waiting for %q", len(n.evicted), len(n.pods), p.Left())
		}
	})
}

func TestBlockedDrainIsCheap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, p := nodeWith(110), &Progress{}
		n.refuse = refuseAll
		n.run(t, p, 5*time.Minute)
		n.calls = 0
		n.run(t, p, 10*time.Minute)
		perSecond := 50 * n.calls / 600
		if t.Logf("50 blocked nodes make %d calls a second", perSecond); perSecond > 30 {
			t.Error("expected at most 30")
		}
		if left := p.Left(); len(left) != 110 || slices.ContainsFunc(left, func(s string) bool { return !strings.HasSuffix(s, errBudget.Error()) }) {
			t.Errorf("not every pod names its budget: %q", left)
		}
		n.refuse = func(p plan.Pod) error { return map[bool]error{true: errBudget}[p.UID != "77"] }
		if n.run(t, p, 5*time.Minute); !slices.Equal(n.evicted, []string{"77"}) {
			t.Errorf("evicted %q, expected the pod that became free", n.evicted)
		}
	})
}

func TestOverloadEndsARound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, p := nodeWith(20), &Progress{}
		n.refuse = func(plan.Pod) error { return plan.ErrThrottled }
		if n.run(t, p, 12*time.Second); n.calls != 5 {
			t.Errorf("%d calls, expected two lists and one eviction", n.calls)
		}
		n.refuse, n.latency = refuseAll, 10*time.Second
		began := time.Now()
		if Round(t.Context(), n, n.list(), p.Next(began)); time.Since(began) > 15*time.Second {
			t.Errorf("a round with a hanging webhook takes %s", time.Since(began))
		}
	})
}

func TestWhichPodsAreAwaited(t *testing.T) {
	db := agent.DrainPod{PodRef: agent.PodRef{Name: "shop/db-0", UID: "a"}}
	reply := func(change func(*agent.DrainPod)) agent.DrainReply {
		pod := db
		change(&pod)
		return agent.DrainReply{Pods: []agent.DrainPod{pod}}
	}
	same, replaced := reply(func(*agent.DrainPod) {}), reply(func(p *agent.DrainPod) { p.UID = "b" })
	earlier := ParseLines([]string{"shop/db-0: ends"})
	for name, c := range map[string]struct {
		replies []agent.DrainReply
		done    bool
	}{
		"still there":                        {[]agent.DrainReply{same, same}, false},
		"replaced under its name":            {[]agent.DrainReply{same, replaced}, true},
		"completed":                          {[]agent.DrainReply{same, reply(func(p *agent.DrainPod) { p.Ended = true })}, true},
		"stopped, but not deleted":           {[]agent.DrainReply{same, reply(func(p *agent.DrainPod) { p.Ended, p.Terminating = true, true })}, false},
		"an earlier control plane takes on":  {[]agent.DrainReply{same, earlier}, false},
		"the UID outlasts an earlier one":    {[]agent.DrainReply{same, earlier, replaced}, true},
		"an earlier control plane listed":    {[]agent.DrainReply{earlier, same}, false},
		"an earlier one names a replacement": {[]agent.DrainReply{earlier, ParseLines([]string{"shop/other: ends"})}, true},
	} {
		var p Progress
		for _, r := range c.replies {
			p.Note(r, time.Now())
		}
		if p.Done() != c.done {
			t.Errorf("%s: waiting for %q", name, p.Left())
		}
	}
}

func TestProtectionEvictsNothingUntilLifted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, p := nodeWith(3), &Progress{}
		n.pods[2].ProtectedBy = "its annotation"
		n.run(t, p, time.Minute)
		if left := RoundWithoutList(t.Context(), n, n.list()); len(n.evicted) > 0 || !slices.Equal(left, p.Left()) || !strings.HasPrefix(left[0], "shop/p2: protected by") {
			t.Errorf("evicted %q, waiting for %q and %q", n.evicted, left, p.Left())
		}
		n.pods[2].ProtectedBy = ""
		if n.run(t, p, time.Minute); !p.Done() {
			t.Errorf("waiting for %q", p.Left())
		}
	})
}

func TestProtectAndLoss(t *testing.T) {
	both := cluster.Drain{EmptyDir: cluster.DrainProtect, Unmanaged: cluster.DrainProtect}
	for _, c := range []struct {
		pod      plan.Pod
		policy   cluster.Drain
		by, loss string
	}{
		{plan.Pod{Owner: "Job"}, both, "", ""},
		{plan.Pod{EmptyDirs: "a"}, cluster.Drain{}, "", "no controller; emptyDir a"},
		{plan.Pod{EmptyDirs: "a", SafeToEvict: true}, both, "", ""},
		{plan.Pod{EmptyDirs: "a", Owner: "Job"}, both, "spec.upkeep.drain.emptyDir", ""},
		{plan.Pod{EmptyDirs: "a", Owner: "Job"}, cluster.Drain{Unmanaged: cluster.DrainProtect}, "", "emptyDir a"},
		{plan.Pod{}, both, "spec.upkeep.drain.unmanaged", ""},
	} {
		if got := Protect([]plan.Pod{c.pod}, c.policy)[0]; got.ProtectedBy != c.by || Loss(got) != c.loss {
			t.Errorf("%#v with %+v: protected by %q, loses %q", c.pod, c.policy, got.ProtectedBy, Loss(got))
		}
	}
}

// A caller without a list finishes too, and replacements are not evicted while it is blocked.
func TestRoundWithoutList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodeWith(3)
		n.pods[0].ToleratesCordon, n.pods[1].ToleratesCordon = true, true
		n.refuse = func(p plan.Pod) error { return map[bool]error{true: errBudget}[p.UID == "1"] }
		for range 100 {
			if len(RoundWithoutList(t.Context(), n, n.list())) == 0 {
				t.Fatal("the drain ends although a budget refuses")
			}
			time.Sleep(3 * time.Second) // virtual
		}
		if !slices.Equal(n.evicted, []string{"2", "0"}) {
			t.Errorf("evicted %q", n.evicted)
		}
		n.refuse = func(plan.Pod) error { return nil }
		if left := RoundWithoutList(t.Context(), n, n.list()); len(left) > 0 || !slices.Contains(n.evicted, "1") {
			t.Errorf("evicted %q, waiting for %q", n.evicted, left)
		}
	})
}
