package bootstrap

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/drain"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/membership"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/upkeep"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// testServer.Evict says what happens to each.
var (
	heldPod     = plan.Pod{Namespace: "shop", Name: "held", UID: "h", Owner: "StatefulSet"}
	cachePod    = plan.Pod{Namespace: "shop", Name: "cache", UID: "c", Owner: "ReplicaSet", EmptyDirs: "data"}
	operatorPod = plan.Pod{Namespace: "calico", Name: "operator", UID: "o", Owner: "StatefulSet", ToleratesCordon: true}
	stuckPod    = plan.Pod{Namespace: "shop", Name: "stuck", UID: "s", Owner: "ReplicaSet", Finalizers: "example.net/keep"}
)

func (w *world) setPods(node string, pods ...plan.Pod) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.graves.pods == nil {
		w.graves.pods = map[string][]plan.Pod{}
	}
	w.graves.pods[node] = slices.Clone(pods)
}

func (w *world) podUIDs(node string) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	var uids []string
	for _, p := range w.graves.pods[node] {
		uids = append(uids, p.UID)
	}
	return strings.Join(uids, " ")
}

// A drain that times out frees the node and stays reported until a later attempt succeeds.
func TestUpgradeDrainTimesOut(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		w.setPods("w2", heldPod, cachePod, operatorPod)
		w.file.Spec.Upkeep.Drain = cluster.Drain{Timeout: time.Minute, RetryAfter: 3 * time.Minute}
		w.file.Spec.Kubernetes.Version, w.file.Programs = "v1.37.1", pinsOf("v1.37.1")
		spec, err := rollout.SpecOf(0, w.file)
		if err != nil {
			t.Fatal(err)
		}
		r, err := w.server("cp1").Apply(t.Context(), false, spec.Text, nil)
		if next := strings.Join(r.Next, "\n"); err != nil || !strings.Contains(next, "controller: shop/cache on w2 (emptyDir data).") {
			t.Fatalf("the dry run: %v\n%s", err, next)
		}
		w.order("v1.37.1")
		w.until(20*time.Minute, "the drain to time out", func() error {
			if s := w.named("w2").agent().session.Board.Read(); s.Drain.RetryAt.IsZero() {
				return fmt.Errorf("%+v", s.Upkeep)
			}
			return nil
		})
		w.says(2*time.Minute, "w2", "cordoned: false")
		if got := w.status("w2").Drain; got.Task != member.TaskUpgrade || !strings.HasPrefix(got.Reason, "shop/held: the disruption budget web") {
			t.Errorf("while it waits to retry: %+v", got)
		}
		if got := w.podUIDs("w2"); got != "h o+" {
			t.Errorf("pods %q, expected the operator to be evicted once", got)
		}
		w.setPods("w2", operatorPod)
		w.does(allUpgraded)
		if got := w.status("w2").Drain; got != (member.DrainStatus{}) {
			t.Errorf("after the drain: %+v", got)
		}
	})
}

// drainCalls is the network of a server under test. It records events, and can make control
// planes answer as those of release 6396cf5 do.
type drainCalls struct {
	fakeCalls
	earlier bool
	events  []string
}

func (c *drainCalls) evictAll(ctx context.Context) (left []string) {
	pods, _ := c.self.Pods(ctx, c.self.name)
	for _, p := range drain.Evictable(pods) {
		text := "ends"
		if err := c.self.Evict(ctx, p); err != nil {
			text = err.Error()
		}
		left = append(left, p.String()+": "+text)
	}
	return left
}

func (c *drainCalls) Upkeep(ctx context.Context, p agent.Peer, r agent.UpkeepRequest) (agent.UpkeepReply, error) {
	switch {
	case r.Step == agent.UpkeepReport:
		c.events = append(c.events, r.Text)
	case c.earlier && r.Step == agent.UpkeepEvict:
		r.Step = "unknown"
	case c.earlier && r.Step == agent.UpkeepDrain:
		return agent.UpkeepReply{Pods: c.evictAll(ctx)}, nil
	}
	return c.fakeCalls.Upkeep(ctx, p, r)
}

func (c *drainCalls) Leave(ctx context.Context, p agent.Peer, r agent.LeaveRequest) (agent.LeaveReply, error) {
	switch {
	case c.earlier && r.Step == agent.LeaveEvict:
		r.Step = "unknown"
	case c.earlier && r.Step == agent.LeaveDrain:
		return agent.LeaveReply{Pods: c.evictAll(ctx)}, nil
	}
	return c.fakeCalls.Leave(ctx, p, r)
}

// drainerOfW1 returns a drainer for w1 that the test steps itself.
func (w *world) drainerOfW1(policy cluster.Drain) (*drain.Drainer, *drainCalls) {
	running := w.named("w1").agent().session
	calls := &drainCalls{fakeCalls: running.Fabric.Calls.(fakeCalls)}
	s := &session.Session{Cluster: running.Cluster, Log: running.Log, Now: running.Now, Board: running.Board, Self: running.Self, Fabric: running.Fabric, Fence: running.Fence}
	s.Cluster.Spec.Upkeep.Drain, s.Fabric.Calls = policy, calls
	return drain.New(s, turns.New(s, turns.Deps{}).Service), calls
}

// stepFor steps a drain until it ends, or for a time.
func stepFor(t *testing.T, d *drain.Drainer, limit time.Duration) (state drain.State, err error) {
	for end := time.Now().Add(limit); state == drain.Pending && time.Now().Before(end); pass(upkeep.BusyInterval) {
		state, err = d.Step(t.Context(), member.TaskReboot)
	}
	return state, err
}

func TestDrainPolicies(t *testing.T) {
	protected := cachePod
	protected.ProtectedBy = "its annotation"
	type pods = []plan.Pod
	t.Parallel()
	inCluster(t, 1, 1, func(t *testing.T, w *world, _ []string) {
		for _, c := range []struct {
			name       string
			policy     cluster.Drain
			earlier    bool
			pods       pods
			state      drain.State
			left, says string
			events     []string
		}{
			{name: "a replacement is left alone", pods: pods{operatorPod, cachePod}, state: drain.Done, left: "o+",
				events: []string{"drain will permanently delete pods or their data: shop/cache (emptyDir data)"}},
			{name: "finalizer", pods: pods{stuckPod}, state: drain.TimedOut, left: "s", says: " UTC (finalizers: example.net/keep)",
				events: []string{"drain timed out; retrying at 2000-01-01 01:"}},
			{name: "wait", policy: cluster.Drain{OnTimeout: cluster.DrainWait}, pods: pods{heldPod}, state: drain.Pending, left: "h", says: "budget web",
				events: []string{"drain is blocked: shop/held: the disruption budget web"}},
			{name: "proceed", policy: cluster.Drain{OnTimeout: cluster.DrainProceed}, pods: pods{heldPod}, state: drain.Done, left: "h",
				events: []string{"drain timed out after 1m0s; proceeding despite the remaining pods: shop/held"}},
			{name: "protection outranks proceed", policy: cluster.Drain{OnTimeout: cluster.DrainProceed}, pods: pods{operatorPod, protected},
				state: drain.TimedOut, left: "o c", says: "shop/cache: protected by its annotation", events: []string{"drain timed out; retrying"}},
			{name: "earlier control plane", earlier: true, pods: pods{cachePod}, state: drain.Done},
			{name: "earlier control plane, protection", earlier: true, policy: cluster.Drain{EmptyDir: cluster.DrainProtect, OnTimeout: cluster.DrainProceed},
				pods: pods{cachePod}, state: drain.TimedOut, left: "c", says: "would evict protected pods", events: []string{"drain timed out; retrying"}},
		} {
			c.policy.Timeout = time.Minute
			d, calls := w.drainerOfW1(c.policy)
			calls.earlier = c.earlier
			w.setPods("w1", c.pods...)
			state, err := stepFor(t, d, 7*time.Minute)
			if left := w.podUIDs("w1"); state != c.state || left != c.left || !strings.Contains(fmt.Sprint(err), c.says) {
				t.Errorf("%s: state %d, pods %q, %v", c.name, state, left, err)
			}
			if !slices.EqualFunc(calls.events, c.events, strings.HasPrefix) {
				t.Errorf("%s: events %q, expected %q", c.name, calls.events, c.events)
			}
			if got := w.status("w1").Drain; got.Since.IsZero() != (state == drain.Done) || d.RetryAt().IsZero() == (state == drain.TimedOut) {
				t.Errorf("%s: status %+v, retry at %s", c.name, got, d.RetryAt())
			}
			if d.Forget(); w.status("w1").Drain != (member.DrainStatus{}) || d.Backoff() != nil {
				t.Errorf("%s: still reported after forget", c.name)
			}
		}
	})
}

func TestDrainAttempts(t *testing.T) {
	t.Parallel()
	inCluster(t, 1, 1, func(t *testing.T, w *world, _ []string) {
		d, _ := w.drainerOfW1(cluster.Drain{Timeout: time.Minute, RetryAfter: time.Minute})
		w.setPods("w1", heldPod)
		stepFor(t, d, time.Hour)
		since := w.status("w1").Drain.Since
		d.Reset()
		w.pass(time.Minute)
		w.setPods("w1", heldPod, cachePod)
		stepFor(t, d, 30*time.Second)
		if got := w.status("w1").Drain; since.IsZero() || !got.Since.Equal(since) || !got.RetryAt.IsZero() {
			t.Errorf("in the second attempt: %+v, expected it blocked since %s", got, since)
		}
		w.setPods("w1", operatorPod)
		for range 2 {
			if state, err := stepFor(t, d, 20*time.Second); state != drain.Done || w.podUIDs("w1") != "o" {
				t.Fatalf("state %d, pods %q, %v", state, w.podUIDs("w1"), err)
			}
		}
		w.pass(drain.CordonLag) // the fake's status never shows upkeep's cordon, as after kubectl uncordon
		if state, err := stepFor(t, d, 20*time.Second); state != drain.Done || w.podUIDs("w1") != "o+" {
			t.Errorf("an uncordoned node is not drained again: state %d, pods %q, %v", state, w.podUIDs("w1"), err)
		}
	})
}

func TestLeaveListsOnce(t *testing.T) {
	t.Parallel()
	inCluster(t, 1, 1, func(t *testing.T, w *world, _ []string) {
		w.setPods("w1", operatorPod, heldPod)
		order := func(yes bool, order LeaveOrder, want string) {
			t.Helper()
			if _, err := w.named("w1").server().Leaving(t.Context(), yes, order); err != nil || w.podUIDs("w1") != want {
				t.Fatalf("pods %q, expected %q; %v", w.podUIDs("w1"), want, err)
			}
			w.pass(10 * time.Second)
		}
		for range 10 {
			order(true, OrderDrain, "o+ h")
		}
		order(false, OrderLeave, "o+ h") // the command is run again
		order(true, OrderDrain, "o++ h")

		d, calls := w.drainerOfW1(cluster.Drain{})
		l := membership.New(d.Session, membership.Deps{}).Leaver
		calls.earlier = true
		w.setPods("w1", cachePod)
		for _, want := range []string{"[shop/cache: terminating]", "[]"} {
			if left, err := l.DrainRound(t.Context()); err != nil || fmt.Sprint(left) != want {
				t.Errorf("with an earlier control plane: %q, %v; expected %s", left, err, want)
			}
		}
	})
}

// The control plane enforces the cluster file's protection, also for callers of earlier releases.
func TestProtectionIsEnforced(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		w.setPods("w1", cachePod)
		w.file.Spec.Upkeep = cluster.Upkeep{Reboots: cluster.RebootsRequired, Drain: cluster.Drain{EmptyDir: cluster.DrainProtect}}
		spec, err := rollout.SpecOf(0, w.file)
		if err != nil {
			t.Fatal(err)
		}
		r, err := w.server("cp1").Apply(t.Context(), true, spec.Text, nil)
		if next := strings.Join(r.Next, "\n"); err != nil || !strings.Contains(next, "until they are removed: shop/cache on w1 (spec.upkeep.drain.emptyDir)") {
			t.Fatalf("apply: %v\n%s", err, next)
		}
		w.pass(time.Minute)
		cp, from := w.server("cp1"), agent.Caller{Inst: w.named("w1").inst}
		request := &agent.DrainRequest{Evict: []agent.PodRef{{Name: "shop/cache", UID: "c"}}}
		check := func(reply any, err error) {
			t.Helper()
			if err != nil || !strings.Contains(fmt.Sprint(reply), "protected by spec.upkeep.drain.emptyDir") || w.podUIDs("w1") != "c" {
				t.Errorf("%+v, %v; pods %q", reply, err, w.podUIDs("w1"))
			}
		}
		for _, step := range []agent.UpkeepStep{agent.UpkeepDrain, agent.UpkeepEvict} {
			check(cp.Upkeep(t.Context(), from, agent.UpkeepRequest{Step: step, Drain: request}))
		}
		for _, step := range []agent.LeaveStep{agent.LeaveWeigh, agent.LeaveDrain, agent.LeaveEvict} {
			check(cp.Leave(t.Context(), from, agent.LeaveRequest{Step: step, Drain: request}))
		}
	})
}
