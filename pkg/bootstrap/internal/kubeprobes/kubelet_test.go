package kubeprobes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/member"
)

// fault is the state of one node, as seen from a control plane.
type fault struct {
	syn                probe.Outcome
	ping, read, agent  error
	latency            time.Duration
	notReady, cordoned bool
	age                time.Duration
	internalIP         string
	status             member.Status
}

// fakeCluster has nodes n0, n1 and so on, of which the first three are control planes.
type fakeCluster struct {
	mu                    sync.Mutex
	nodes                 []node
	faults                map[string]fault
	pings, syns, inFlight int
	peak                  int
}

func newCluster(size int) *fakeCluster {
	c := &fakeCluster{faults: map[string]fault{}}
	for i := range size {
		c.nodes = append(c.nodes, node{name: fmt.Sprint("n", i), address: netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}), controlPlane: i < 3})
	}
	return c
}

var healthy = fault{syn: probe.Answered, latency: 5 * time.Millisecond, age: time.Hour, status: member.Status{Member: member.Member{Phase: member.Ready}}}

func (c *fakeCluster) set(name string, change func(*fault)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := healthy
	change(&f)
	c.faults[name] = f
}

func (c *fakeCluster) get(name string, count *int) fault {
	c.mu.Lock()
	defer c.mu.Unlock()
	if count != nil {
		*count++
		c.peak = max(c.peak, c.inFlight)
	}
	if f, ok := c.faults[name]; ok {
		return f
	}
	return healthy
}

func (c *fakeCluster) count(counter *int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return *counter
}

func (c *fakeCluster) ping(ctx context.Context, name string) error {
	c.get(name, &c.inFlight)
	defer func() { c.mu.Lock(); c.inFlight--; c.mu.Unlock() }()
	f := c.get(name, &c.pings)
	return cmp.Or(session.Sleep(ctx, f.latency), f.ping)
}

func (c *fakeCluster) node(ctx context.Context, name string) (n nodeState, err error) {
	f := c.get(name, nil)
	n.Metadata.CreationTimestamp, n.Spec.Unschedulable = time.Now().Add(-f.age), f.cordoned
	if !f.notReady {
		n.Status.Conditions = []condition{{"Ready", "True"}}
	}
	if f.internalIP != "" {
		n.Status.Addresses = append(n.Status.Addresses, struct{ Type, Address string }{"InternalIP", f.internalIP})
		n.Status.DaemonEndpoints.KubeletEndpoint.Port = 10250
	}
	return n, cmp.Or(session.Sleep(ctx, 20*time.Millisecond), f.read)
}

func (c *fakeCluster) syn(ctx context.Context, to netip.AddrPort) probe.Reply {
	a := to.Addr().As4()
	outcome := c.get(fmt.Sprint("n", int(a[2])<<8|int(a[3])), &c.syns).syn
	if outcome == probe.Silence {
		<-ctx.Done()
	}
	return probe.Reply{Outcome: outcome, Detail: "no route to host"}
}

func start[T comparable](t *testing.T, p path[T]) *source[T] {
	s := &source[T]{path: p, latest: map[T]history{}, asked: make(chan struct{}, 1)}
	var running sync.WaitGroup
	running.Go(func() { s.run(t.Context()) })
	t.Cleanup(running.Wait)
	return s
}

func (c *fakeCluster) start(t *testing.T) *source[node] {
	return start(t, &kubelets{
		self: "n0", port: 10250, api: c, syn: c.syn, requestsCertificate: true,
		nodes: func() []node { c.mu.Lock(); defer c.mu.Unlock(); return c.nodes },
		agent: func(_ context.Context, n node) (member.Status, error) {
			f := c.get(n.name, nil)
			return f.status, f.agent
		},
	})
}

func failures(results []member.Probe) string {
	var lines []string
	for _, r := range results {
		if r.Failure != "" {
			lines = append(lines, fmt.Sprintf("%s %s: %s", r.To, r.Failure, r.Detail))
		}
	}
	return strings.Join(lines, "\n")
}

func pass(d time.Duration) { time.Sleep(d); synctest.Wait() }

// expect requires a failure to be reported within 20 s and to persist, or never if want is empty.
func expect(t *testing.T, r reporter, want string) {
	t.Helper()
	for second := 1; second <= 120; second++ {
		pass(time.Second)
		if got := failures(r.Results(t.Context(), false)); got != want && (second >= 20 || got != "") {
			t.Fatalf("after %d s: got %q, want %q", second, got, want)
		}
	}
}

func TestKubeletFaults(t *testing.T) {
	proxied := func(text string) error {
		return &kubeapi.StatusError{Code: 503, Message: "error trying to reach service: " + text}
	}
	const silent = "n4 no-reply: TCP port 10250: no reply"
	for name, test := range map[string]struct {
		fault func(*fault)
		want  string
	}{
		"dropped":            {func(f *fault) { f.syn = probe.Silence }, silent},
		"refused":            {func(f *fault) { f.syn = probe.Reset }, "n4 rejected: TCP port 10250: connection refused"},
		"prohibited":         {func(f *fault) { f.syn = probe.Unreachable }, "n4 rejected: TCP port 10250: no route to host"},
		"agent blocked too":  {func(f *fault) { f.syn, f.agent = probe.Silence, errors.New("timeout") }, silent},
		"no certificate":     {func(f *fault) { f.ping = proxied("remote error: tls: internal error") }, "n4 bad-answer: TLS error: remote error: tls: internal error"},
		"new certificate":    {func(f *fault) { f.ping, f.age = proxied("remote error: tls: internal error"), time.Minute }, ""},
		"slow":               {func(f *fault) { f.latency = time.Minute }, ""},
		"slow handshake":     {func(f *fault) { f.ping = proxied("net/http: TLS handshake timeout") }, ""},
		"slow authorisation": {func(f *fault) { f.ping = &kubeapi.StatusError{Code: 500, Message: "Authorization error (user=x)"} }, ""},
		"throttled":          {func(f *fault) { f.ping = &kubeapi.StatusError{Code: 429} }, ""},
		"not Ready":          {func(f *fault) { f.syn, f.notReady = probe.Silence, true }, ""},
		"deleted":            {func(f *fault) { f.syn, f.read = probe.Silence, &kubeapi.StatusError{Code: 404} }, ""},
		"API server unready": {func(f *fault) { f.syn, f.read = probe.Silence, &kubeapi.StatusError{Code: 500} }, ""},
		"joining":            {func(f *fault) { f.syn, f.status.Phase = probe.Reset, member.Joining }, ""},
		"upgrading":          {func(f *fault) { f.syn, f.status.Upkeep.State = probe.Reset, member.UpkeepRunning }, ""},
		"rebooting":          {func(f *fault) { f.syn, f.cordoned, f.agent = probe.Silence, true, errors.New("timeout") }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(5)
				s := c.start(t)
				pass(time.Minute)
				c.set("n4", test.fault)
				// A fault that only a request shows takes this control plane a full rotation. Another one finds it sooner.
				if f := c.get("n4", nil); f.syn == probe.Answered && test.want != "" {
					pass(15 * time.Second)
				}
				expect(t, s, test.want)
				c.set("n4", func(*fault) {})
				pass(10 * time.Second)
				expect(t, s, "")
			})
		})
	}
}

func TestBlockedKubeletIsFoundAtAnyPointOfTheRotation(t *testing.T) {
	for offset := range 25 {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(5)
			s := c.start(t)
			pass(time.Minute + time.Duration(offset)*time.Second + time.Millisecond)
			c.set("n3", func(f *fault) { f.syn = probe.Silence })
			expect(t, s, "n3 no-reply: TCP port 10250: no reply")
		})
	}
}

func TestProbeFollowsTheNodeAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(5)
		c.set("n3", func(f *fault) { f.syn, f.internalIP = probe.Silence, "10.0.0.98" })
		c.set("n4", func(f *fault) { f.latency, f.internalIP = time.Minute, "10.0.0.99" })
		c.set("n99", func(f *fault) { f.syn = probe.Silence })
		if got, want := failures(c.start(t).Sweep(t.Context())), "n4 no-reply: TCP port 10250: no reply"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestKubeletRestartIsNotReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(3)
		s := c.start(t)
		c.set("n1", func(f *fault) { f.syn = probe.Reset })
		time.AfterFunc(10*time.Second, func() { c.set("n1", func(*fault) {}) })
		expect(t, s, "")
	})
}

func TestRemovedNodeIsForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(5)
		c.set("n4", func(f *fault) { f.syn = probe.Reset })
		s := c.start(t)
		expect(t, s, "n4 rejected: TCP port 10250: connection refused")
		c.mu.Lock()
		c.nodes = c.nodes[:4]
		c.mu.Unlock()
		pass(roundInterval)
		expect(t, s, "")
	})
}

func TestControlPlanesDivideTheNodes(t *testing.T) {
	for _, planes := range []int{1, 2, 3, 5} {
		for size := planes; size <= 12; size++ {
			nodes := newCluster(size).nodes
			for i := range nodes {
				nodes[i].controlPlane = i < planes
			}
			together := map[node]bool{}
			for _, self := range nodes[:planes] {
				alone := map[node]bool{}
				for round := range size {
					for _, n := range share(nodes, self.name, 1000+round) {
						alone[n] = true
						if round < (size+nodesPerRound-1)/nodesPerRound {
							together[n] = true
						}
					}
				}
				if len(alone) != size {
					t.Errorf("%d control planes: %s probes %d of %d nodes", planes, self.name, len(alone), size)
				}
			}
			if len(together) != size {
				t.Errorf("%d control planes cover %d of %d nodes in time", planes, len(together), size)
			}
		}
	}
}

func TestKubeletCostIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(1000)
		s := c.start(t)
		pass(100*roundInterval + time.Second)
		if c.count(&c.pings) != 100 || c.count(&c.syns) > 400 {
			t.Errorf("100 idle rounds took %d requests and %d SYNs", c.count(&c.pings), c.count(&c.syns))
		}
		for range 60 { // bootstrap status --watch
			if n := len(s.Results(t.Context(), true)); n > maxResults {
				t.Fatalf("%d results", n)
			}
			pass(time.Second)
		}
		if c.count(&c.pings) < 1100 || c.count(&c.pings) > 1120 || c.count(&c.peak) > parallel+1 {
			t.Errorf("a person caused %d requests, %d at once", c.count(&c.pings)-100, c.count(&c.peak))
		}
		for _, n := range c.nodes {
			c.set(n.name, func(f *fault) { f.syn = probe.Reset })
		}
		pass(20 * time.Second)
		if n := strings.Count(failures(s.Results(t.Context(), false)), "rejected"); n < parallel {
			t.Errorf("the search widened to %d nodes", n)
		}
		pass(10 * time.Minute)
		before := c.count(&c.syns)
		pass(20 * roundInterval)
		if n := c.count(&c.syns) - before; n > 20*2*parallel {
			t.Errorf("20 rounds took %d SYNs while all nodes fail", n)
		}
	})
}

func TestSweepEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(1000)
		for _, n := range c.nodes[1:] {
			c.set(n.name, func(f *fault) { f.syn = probe.Silence })
		}
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		began := time.Now()
		got := c.start(t).Sweep(ctx)
		if took := time.Since(began); took != 20*time.Second || len(got) != 1000 {
			t.Fatalf("%d results after %s", len(got), took)
		}
		if got[0].Micros == 0 || got[1].Failure != member.NoReply || !got[999].Skipped || slices.ContainsFunc(got, func(p member.Probe) bool { return p.To == "" }) {
			t.Errorf("got %+v, %+v and %+v", got[0], got[1], got[999])
		}
	})
}

func TestUpkeepIsNoExcuseAfterTheTask(t *testing.T) {
	c := newCluster(1)
	c.set("n0", func(f *fault) { f.syn = probe.Reset })
	for _, strict := range []bool{false, true} {
		k := &kubelets{port: 10250, api: c, syn: c.syn, strict: strict, agent: func(context.Context, node) (member.Status, error) {
			s := healthy.status
			s.Upkeep.State = member.UpkeepRunning
			return s, nil
		}}
		if got := k.probe(t.Context(), c.nodes[0]); (got.Failure != "") != strict {
			t.Errorf("strict %t: got %+v", strict, got)
		}
	}
}
