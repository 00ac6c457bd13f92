package servingcerts

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/member"
)

// fakeCluster is an API server, a directory and the members' agents, with latency and failures.
type fakeCluster struct {
	mu       sync.Mutex
	members  []member.Record
	agents   map[string][]netip.Addr // by node; a missing agent does not respond
	nodes    map[string][]netip.Addr
	requests []request
	approved map[string]bool
	events   map[string]string
	calls    map[string]int
	failing  func(call string, n int) bool
	log      bytes.Buffer
}

func newFakeCluster(members ...member.Record) *fakeCluster {
	return &fakeCluster{
		members: members, agents: map[string][]netip.Addr{}, nodes: map[string][]netip.Addr{},
		approved: map[string]bool{}, events: map[string]string{}, calls: map[string]int{},
	}
}

func (c *fakeCluster) with(do func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	do()
}

func (c *fakeCluster) Write(p []byte) (n int, err error) {
	c.with(func() { n, err = c.log.Write(p) })
	return n, err
}

func (c *fakeCluster) call(ctx context.Context, name string, do func()) (err error) {
	if err := session.Sleep(ctx, 20*time.Millisecond); err != nil {
		return err
	}
	c.with(func() {
		if c.calls[name]++; c.failing != nil && c.failing(name, c.calls[name]) {
			err = errors.New("unavailable")
		} else {
			do()
		}
	})
	return err
}

func (c *fakeCluster) create(name string, r request) {
	r.Metadata.Name, r.Metadata.UID, r.Metadata.ResourceVersion, r.Metadata.CreationTimestamp = name, name, "1", time.Now()
	c.with(func() { c.requests = append(c.requests, r) })
}

// watch reports only new requests, so approvers find out about each other from conflicts.
func (c *fakeCluster) watch(ctx context.Context, each func(request, bool)) error {
	err := c.call(ctx, "watch", func() {})
	for sent, end := 0, time.Now().Add(5*time.Minute); err == nil && time.Now().Before(end); err = session.Sleep(ctx, time.Second) {
		c.with(func() {
			for ; sent < len(c.requests); sent++ {
				each(c.requests[sent], !c.approved[c.requests[sent].Metadata.Name])
			}
		})
	}
	return err
}

func (c *fakeCluster) approve(ctx context.Context, r request) (first bool, err error) {
	err = c.call(ctx, "approve", func() { first, c.approved[r.Metadata.Name] = !c.approved[r.Metadata.Name], true })
	return first, err
}

func (c *fakeCluster) warn(ctx context.Context, r request, message string) error {
	return c.call(ctx, "warn", func() { c.events[r.Metadata.Name] = message })
}

func (c *fakeCluster) nodeAddresses(ctx context.Context, node string) (all []netip.Addr, err error) {
	err = c.call(ctx, "node", func() { all = c.nodes[node] })
	return all, err
}

func (c *fakeCluster) records(ctx context.Context) (all []member.Record, err error) {
	err = c.call(ctx, "records", func() { all = slices.Clone(c.members) })
	return all, err
}

func (c *fakeCluster) addresses(ctx context.Context, of []member.Record) [][]netip.Addr {
	all := make([][]netip.Addr, len(of))
	c.call(ctx, "query", func() {
		for i, m := range of {
			c.calls["agent"]++
			all[i] = c.agents[m.Name]
		}
	})
	return all
}

func (c *fakeCluster) startControlPlane(t *testing.T) {
	go (&approver{log: slog.New(slog.NewTextHandler(c, nil)), api: c, members: c}).run(t.Context())
}

// after advances virtual time, and then inspects or changes the cluster.
func (c *fakeCluster) after(d time.Duration, do func()) {
	time.Sleep(d)
	synctest.Wait()
	c.with(do)
}

func TestThousandNodesWithFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nodes, planes = 1000, 3
		c := newFakeCluster()
		c.failing = func(call string, n int) bool { return call != "query" && (n <= 2 || n%50 == 0) }
		for i := range nodes {
			name, own := fmt.Sprint("w", i), fmt.Sprintf("10.0.%d.%d fd00::%d", i/250, i%250+1, i)
			c.members, c.agents[name] = append(c.members, record(name, strings.Fields(own)[0], member.Worker)), addrs(own)
			c.create("csr-"+name, kubeletRequest(name, name+" "+own, nil))
		}
		for range planes {
			c.startControlPlane(t)
		}
		c.after(50*time.Second, func() {
			if logged := strings.Count(c.log.String(), "certificate approved"); len(c.approved) != nodes || logged != nodes || len(c.events) > 0 {
				t.Errorf("%d approved, %d logged, %d events; want %d approvals only", len(c.approved), logged, len(c.events), nodes)
			}
			if c.calls["records"] > 10*planes || c.calls["agent"] > 2*nodes*planes {
				t.Errorf("too many calls: %v", c.calls)
			}
			c.failing = nil
			clear(c.calls)
		})
		c.after(10*time.Minute, func() {
			if delete(c.calls, "watch"); len(c.calls) > 0 {
				t.Errorf("calls while nothing is pending: %v", c.calls)
			}
		})
	})
}

func TestRefusalIsReportedOnceAndRechecked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(record("w1", "10.0.0.1", member.Worker), record("w2", "10.0.0.2", member.Worker))
		c.nodes["w1"], c.agents["w2"] = addrs("fd00::1"), addrs("fd00::2")
		c.failing = func(call string, n int) bool { return call == "warn" && n == 1 }
		c.startControlPlane(t)
		c.create("csr-a", kubeletRequest("w1", "w1 10.0.0.1 fd00::1", nil))
		c.after(time.Hour, func() {
			if logged := strings.Count(c.log.String(), "kubectl certificate approve csr-a"); len(c.approved) > 0 || logged != 1 || c.calls["warn"] != 2 {
				t.Errorf("approved %v, calls %v, log:\n%s", c.approved, c.calls, &c.log)
			}
			if !strings.Contains(c.events["csr-a"], "the agent on w1 is unreachable") || c.calls["records"] > 70 || c.calls["agent"] > c.calls["records"] {
				t.Errorf("events %v, calls %v", c.events, c.calls)
			}
			c.agents["w1"] = addrs("10.0.0.1 fd00::1")
		})
		c.after(maxRecheck+time.Second, func() {
			if !c.approved["csr-a"] {
				t.Error("the request was not approved once the agent responded")
			}
		})
	})
}

func TestRequestsThatStayPending(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(record("w1", "10.0.0.1", member.Worker), record("w2", "10.0.0.2", member.Worker), record("off", "10.0.0.3", member.Worker))
		c.agents["w1"], c.agents["w2"], c.nodes["off"] = addrs("fd00::2 fd00::3"), addrs("fd00::2"), addrs("fd00::3")
		c.create("csr-a", kubeletRequest("w1", "fd00::2", nil))
		c.create("csr-b", kubeletRequest("w1", "fd00::3", nil))
		c.create("x; reboot", kubeletRequest("w1", "w1", nil))
		c.startControlPlane(t)
		c.after(5*time.Minute, func() {
			for name, want := range map[string]string{"csr-a": "member w2 also", "csr-b": "member off also", "x; reboot": "certificate approve NAME"} {
				if c.approved[name] || !strings.Contains(c.events[name], want) {
					t.Errorf("%s: approved %v, event %q; want %q", name, c.approved[name], c.events[name], want)
				}
			}
		})
	})
}

func TestQueueKeepsOnlyNewestPendingRequests(t *testing.T) {
	var q queue
	observe := func(minute int, pending bool) {
		var r request
		r.Metadata.UID, r.Metadata.CreationTimestamp = fmt.Sprint(minute), time.Unix(int64(minute)*60, 0)
		q.observe(r, pending)
	}
	expect := func(want ...string) {
		t.Helper()
		var got []string
		for _, r := range q.snapshot() {
			got = append(got, r.Metadata.UID)
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
	for _, minute := range []int{5, 1, 6, 2, 4, 3, 0} {
		observe(minute, true)
	}
	expect("3", "4", "5", "6")
	observe(4, false)
	q.endWatch(true)
	q.endWatch(false) // a failed watch proves nothing
	expect("3", "5", "6")
	observe(5, true)
	q.endWatch(true)
	expect("5")
}

func TestNothingRunsWithoutTheSetting(t *testing.T) {
	for _, kubelet := range []map[string]any{nil, {"serverTLSBootstrap": false}} {
		var s session.Session
		s.Cluster.Spec.Kubernetes.Kubelet = kubelet
		service := New(&s, Deps{AdminAPI: func() (*kubeapi.API, error) { panic("the API server was called") }})
		service.Publish() // would panic, because the session has no status board
		if err := service.Run(t.Context()); err != nil {
			t.Error(err)
		}
	}
}
