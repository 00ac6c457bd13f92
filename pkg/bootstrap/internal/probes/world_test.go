package probes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/member"
)

const (
	latency = 2 * time.Millisecond
	podMTU  = 1450
)

// world is a cluster of real Probers on a simulated network.
type world struct {
	t       *testing.T
	spec    cluster.Spec
	servers []*server
	peers   []seam.Peer

	mu   sync.Mutex // guards the rest, and the servers' fields
	pods map[netip.Addr]*server
	// link decides what becomes of a packet in one direction: Answered delivers it.
	link func(from, to *server, p probe.Packet) probe.Outcome
	// cut is the pair of servers between which nothing passes, if they differ.
	cut [2]int
	// rejects is set if a REJECT rule makes the cut, so that connections are refused.
	rejects bool
	// kubelet returns the result of a probe by a control plane.
	kubelet func(from *server, to int) member.Probe
	// service returns the reply of a Service, and its delay.
	service func(from *server, p probe.Packet) (probe.Outcome, time.Duration)
}

type server struct {
	*Prober
	w    *world
	n    int
	name string
	rand *rand.Rand

	dual, old, down, unproxied bool
	dropsBack                  bool // its calls that ask for a probe in return time out
	stopped                    bool // nothing listens on the agent's port
	podError                   error
	generation                 int
	podAge                     time.Duration // when the agent opens the pod
	lag                        time.Duration // until the agent is scheduled
	stalled                    bool          // calls to and from it time out
	pressure                   float64
	enforcerLag                time.Duration // for which each new flow waits in the queue
	released                   []time.Time   // when each packet leaves the queue
	claims                     []netip.Addr  // replaces the pod addresses in its replies
	sourced                    []member.Probe

	sockets                       *sockets
	packets, calls, served, opens int
	removed, leaving              bool
	called                        map[int]bool
	inspected                     []probe.Traffic
	log                           strings.Builder
}

func newWorld(t *testing.T, n int) *world {
	w := &world{t: t, pods: map[netip.Addr]*server{}}
	w.spec.Network.PodNetwork = cluster.PodNetworkFlannel
	w.spec.Kubernetes = cluster.Kubernetes{
		PodSubnets:     []netip.Prefix{netip.MustParsePrefix("10.64.0.0/12"), netip.MustParsePrefix("fd01::/48")},
		ServiceSubnets: []netip.Prefix{netip.MustParsePrefix("10.96.0.0/12")}, DNSDomain: "cluster.local",
	}
	for i := range n {
		w.servers = append(w.servers, &server{w: w, n: i, name: fmt.Sprint("s", i), rand: rand.New(rand.NewPCG(1, uint64(i))), called: map[int]bool{}})
		w.peers = append(w.peers, seam.Peer{Inst: fmt.Sprintf("%032x", i), Address: netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)})})
	}
	return w
}

// start runs the given servers' loops, or all. The others have a pod and answer calls, but send nothing.
func (w *world) start(running ...int) (stop func()) {
	ctx, cancel := context.WithCancel(w.t.Context())
	var work sync.WaitGroup
	for _, s := range w.servers {
		ss := session.New(session.Deps{
			Cluster: cluster.Cluster{Spec: w.spec}, Log: slog.New(slog.NewTextHandler(s, nil)), Now: time.Now, Notify: func(string) {}, Tell: func(member.Notice) {},
		})
		ss.Self.Inst, ss.Self.Node.Name = w.peers[s.n].Inst, s.name
		ss.Fabric = seam.Fabric{Gossip: gossip{w: w}, Calls: calls{from: s}, Restore: roster{}}
		ss.Connected.Store(true)
		ss.Board.Enter(member.Ready)
		s.Prober = New(ss, Deps{
			Host: Host{
				Pod: s, Inspect: s.findCauses, SYN: s.syn, Queue: s.readBacklog,
				Pressure:  func() float64 { return read(w, &s.pressure) },
				Unproxied: func(netip.Addr) bool { return read(w, &s.unproxied) },
			},
			Sources: []Source{source{s}}, Kubelet: s.probeKubelet, Leaving: func() bool { return read(w, &s.leaving) },
		})
	}
	for _, s := range w.servers {
		switch {
		case s.old:
		case len(running) > 0 && !slices.Contains(running, s.n):
			s.refreshPod(ctx)
		default:
			work.Go(func() {
				if session.Sleep(ctx, time.Duration(s.n*1237%5000)*time.Millisecond) == nil {
					s.Run(ctx)
				}
			})
		}
	}
	stop = func() { cancel(); work.Wait() }
	w.t.Cleanup(stop)
	return stop
}

func read[T any](w *world, field *T) T {
	w.mu.Lock()
	defer w.mu.Unlock()
	return *field
}

func (w *world) change(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// pass advances the virtual time. Until the next call, a test may read the servers' fields without the lock.
func (w *world) pass(d time.Duration) {
	w.change(func() {}) // the race detector does not see that sleeping orders those reads before later writes
	time.Sleep(d)
	synctest.Wait()
}

// failures lists what the servers report as failing, such as "s0>s1 request-lost".
func (w *world) failures() (all []string) {
	for _, s := range w.servers {
		all = append(all, failuresOf(s.name, s.Report(w.t.Context(), true))...)
	}
	return all
}

func failuresOf(name string, report *member.Probes) (all []string) {
	if report == nil {
		return nil
	}
	if report.State == member.ProbesNoPod {
		all = append(all, name+" no-pod")
	}
	for _, r := range report.Results {
		if failed(r) {
			text := strings.TrimSpace(fmt.Sprintf("%s>%s %s %s", name, r.To, r.Failure, r.Only))
			if r.Largest > 0 {
				text += fmt.Sprint(" ", r.Largest)
			}
			if r.Address.Is6() {
				text += " v6"
			}
			all = append(all, text)
		}
	}
	return all
}

func (w *world) expect(want ...string) {
	w.t.Helper()
	got := w.failures()
	slices.Sort(got)
	if want = slices.Sorted(slices.Values(want)); !slices.Equal(got, want) {
		w.t.Fatalf("failures:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// quiet checks that nothing is reported at any time in d.
func (w *world) quiet(d time.Duration) {
	w.t.Helper()
	for range d / time.Second {
		w.pass(time.Second)
		w.expect()
	}
}

func (s *server) Write(line []byte) (int, error) {
	s.w.change(func() { s.log.Write(line) })
	return len(line), nil
}

func (s *server) findCauses(_ context.Context, t probe.Traffic) []member.Finding {
	s.w.change(func() { s.inspected = append(s.inspected, t) })
	return []member.Finding{{Text: "a filter drops packets"}}
}

func (s *server) probeKubelet(_ context.Context, inst string, _ bool) *member.Probe {
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	if !s.w.peers[s.n].ControlPlane {
		return nil
	}
	to := slices.IndexFunc(s.w.peers, func(p seam.Peer) bool { return p.Inst == inst })
	result := s.w.kubelet(s, to)
	result.Path, result.To, result.Address = member.PathKubelet, s.w.servers[to].name, s.w.peers[to].Address
	return &result
}

type source struct{ s *server }

func (s source) Results(context.Context, bool) []member.Probe { return read(s.s.w, &s.s.sourced) }
func (s source) Sweep(context.Context) []member.Probe         { return read(s.s.w, &s.s.sourced) }

type gossip struct {
	seam.Gossip
	w *world
}

func (g gossip) Peers() []seam.Peer { return read(g.w, &g.w.peers) }

type roster struct{ seam.RestoreVote }

func (roster) Members() []member.Record {
	return []member.Record{{Inst: fmt.Sprintf("%032x", 1), Name: "s1"}}
}

type calls struct {
	seam.Calls
	from *server
}

func (c calls) Probe(ctx context.Context, p agent.Peer, r agent.ProbeRequest) (reply agent.ProbeReply, err error) {
	w, at := c.from.w, p.Address.As4()
	to := w.servers[int(at[2])<<8|int(at[3])]
	w.mu.Lock()
	c.from.calls, to.served, c.from.called[to.n] = c.from.calls+1, to.served+1, true
	delay, old, claims := latency+to.lag, to.old, to.claims
	if to.down || to.stalled || c.from.stalled || r.Back && c.from.dropsBack || w.isCut(c.from, to) {
		delay = time.Hour
	}
	refused := w.refuses(c.from, to)
	w.mu.Unlock()
	if refused {
		return reply, errors.Join(errors.New("connection refused"), session.Sleep(ctx, 2*latency))
	}
	if err := session.Sleep(ctx, delay); err != nil {
		return reply, err
	}
	if old {
		return reply, agent.ErrNoSuchCall
	}
	from := agent.Caller{Inst: c.from.Self.Inst, Address: netip.AddrFrom4([4]byte{10, 0, byte(c.from.n >> 8), byte(c.from.n)})}
	if reply, err = to.Prober.Probe(ctx, from, r); claims != nil {
		reply.Pod = claims
	}
	return reply, errors.Join(err, session.Sleep(ctx, latency))
}

func (w *world) isCut(a, b *server) bool {
	return w.cut == [2]int{a.n, b.n} || w.cut == [2]int{b.n, a.n}
}

func (w *world) refuses(from, to *server) bool { return to.stopped || w.rejects && w.isCut(from, to) }

func (s *server) syn(ctx context.Context, to netip.AddrPort) (reply probe.Reply) {
	at, delay := to.Addr().As4(), time.Hour
	s.w.change(func() {
		if to := s.w.servers[int(at[2])<<8|int(at[3])]; s.w.refuses(s, to) {
			reply.Outcome, delay = probe.Reset, 2*latency
		} else if !to.down && !s.w.isCut(s, to) {
			reply.Outcome, delay = probe.Answered, 2*latency
		}
	})
	session.Sleep(ctx, delay)
	return reply
}

// Open implements probe.Pod.
func (s *server) Open(context.Context) (probe.Sockets, error) {
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	if s.opens++; s.podError != nil {
		return nil, s.podError
	}
	s.generation++
	k := &sockets{s: s, started: time.Now().Add(-s.podAge), answered: map[uint64]bool{}, addresses: []netip.Addr{netip.AddrFrom4([4]byte{10, 64 + byte(s.n>>8), byte(s.n), byte(s.generation)})}}
	if s.dual {
		k.addresses = append(k.addresses, netip.MustParseAddr(fmt.Sprintf("fd01:0:0:%x::%x", s.n, s.generation)))
	}
	for _, a := range k.addresses {
		s.w.pods[a] = s
	}
	s.sockets = k
	return k, nil
}

func (s *server) Remove(context.Context) error {
	s.w.change(func() { s.removed = true })
	return nil
}

// killPod tears the pod down. It comes back with another address, unless err is set. The caller holds mu.
func (s *server) killPod(err error) {
	for _, a := range s.sockets.addresses {
		delete(s.w.pods, a)
	}
	s.sockets.gone, s.podError = true, err
}

type sockets struct {
	s         *server
	addresses []netip.Addr
	started   time.Time
	gone      bool
	answered  map[uint64]bool
}

func (k *sockets) Close() error       { return nil }
func (k *sockets) Started() time.Time { return k.started }

func (k *sockets) Interface() ([]netip.Addr, int, error) {
	if read(k.s.w, &k.gone) {
		return nil, 0, errors.New("torn down")
	}
	return k.addresses, podMTU, nil
}

func (k *sockets) Arrived(ids []uint64) []uint64 {
	k.s.w.mu.Lock()
	defer k.s.w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(ids), func(id uint64) bool { return !k.answered[id] })
}

func (k *sockets) Probe(ctx context.Context, packets []probe.Packet) []probe.Reply {
	replies, start, longest := make([]probe.Reply, len(packets)), time.Now(), time.Duration(0)
	k.s.w.change(func() {
		k.s.packets += len(packets)
		for i, p := range packets {
			if replies[i].Outcome, replies[i].Took = k.send(p); replies[i].Outcome == probe.Silence {
				replies[i].Took = time.Hour
			}
			longest = max(longest, replies[i].Took)
		}
	})
	session.Sleep(ctx, longest)
	for i, r := range replies {
		if r.Took > time.Since(start) {
			replies[i] = probe.Reply{}
		}
	}
	return replies
}

func (s *server) readBacklog() probe.Queue {
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	left, _ := slices.BinarySearchFunc(s.released, time.Now().Add(1), time.Time.Compare)
	return probe.Queue{Waiting: uint32(len(s.released) - left), Entered: uint32(len(s.released))}
}

// enqueue passes a packet through the enforcer's queue, and returns the delay.
func (s *server) enqueue() time.Duration {
	if s == nil || s.enforcerLag == 0 {
		return 0
	}
	s.released = append(s.released, time.Now().Add(s.enforcerLag))
	return s.enforcerLag
}

func (k *sockets) send(p probe.Packet) (probe.Outcome, time.Duration) {
	delay := k.s.enqueue() + k.s.w.pods[p.To.Addr()].enqueue()
	if delay >= time.Hour {
		return probe.Silence, 0
	}
	outcome, took := k.deliver(p)
	return outcome, took + delay
}

func (k *sockets) deliver(p probe.Packet) (probe.Outcome, time.Duration) {
	w, from, at := k.s.w, k.s, p.To.Addr()
	contains := func(p netip.Prefix) bool { return p.Contains(at) }
	switch isService := slices.ContainsFunc(w.spec.Kubernetes.ServiceSubnets, contains); {
	case k.gone:
		return probe.Unreachable, 0
	case isService && from.unproxied, !isService && !slices.ContainsFunc(w.spec.Kubernetes.PodSubnets, contains):
		w.t.Errorf("a packet from %s to %s has left the cluster", from.name, p.To)
	case isService && w.service != nil:
		return w.service(from, p)
	case isService:
		return probe.Answered, 2 * latency
	}
	to := w.pods[at]
	if to == nil || to.down || w.isCut(from, to) {
		return probe.Silence, 0
	}
	if w.link != nil {
		if outcome := w.link(from, to, p); outcome != probe.Answered {
			return outcome, latency
		}
	}
	took := 2 * latency
	if p.Kind == probe.Echo {
		to.sockets.answered[p.ID], took = true, took+to.lag
	}
	p.To = netip.AddrPortFrom(at, 0) // marks a reply
	if w.link != nil && w.link(to, from, p) != probe.Answered {
		return probe.Silence, 0
	}
	return probe.Answered, took
}

// drop returns a link that silently drops the packets that match.
func drop(match func(from, to *server, p probe.Packet) bool) func(from, to *server, p probe.Packet) probe.Outcome {
	return func(from, to *server, p probe.Packet) probe.Outcome {
		if match(from, to, p) {
			return probe.Silence
		}
		return probe.Answered
	}
}

// isolate returns a link that drops everything from and to one server.
func isolate(n int) func(from, to *server, p probe.Packet) probe.Outcome {
	return drop(func(from, to *server, _ probe.Packet) bool { return from.n == n || to.n == n })
}

// around returns the failures from server n to each of the others, and from them to it.
func (w *world) around(n int, out, in string) (all []string) {
	for _, s := range w.servers {
		if s.n != n && out != "" {
			all = append(all, fmt.Sprintf("s%d>%s %s", n, s.name, out))
		}
		if s.n != n && in != "" {
			all = append(all, fmt.Sprintf("%s>s%d %s", s.name, n, in))
		}
	}
	return all
}
