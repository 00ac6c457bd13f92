package kubeprobes

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/pkg/services"
)

// Deps are the dependencies of the probes.
type Deps struct {
	Host     seam.KubeHost // nil disables the probes
	Services seam.ServiceWatch
	Prober   func() Prober // a function, because the prober is constructed with these probes
}

// Prober owns the probe pod, and the calls about failing paths.
type Prober interface {
	// Sockets returns nil while there is no probe pod, or kube-proxy has no rules.
	Sockets() probe.Sockets
	// RequestInspection asks a peer to look for the local causes of a failing path.
	RequestInspection(ctx context.Context, peer agent.Peer, path member.Path) error
}

// reporter is a running source.
type reporter interface {
	Results(ctx context.Context, person bool) []member.Probe
	Sweep(ctx context.Context) []member.Probe
}

// Probes probes kubelets and LoadBalancer addresses. It has no results unless Run is running.
type Probes struct {
	session  *session.Session
	deps     Deps
	services *loadBalancers
	running  atomic.Pointer[[]reporter]
}

// New creates the probes.
func New(s *session.Session, d Deps) *Probes {
	return &Probes{session: s, deps: d, services: &loadBalancers{
		sockets: func() probe.Sockets { return d.Prober().Sockets() }, offset: rand.IntN(1 << 16),
		syn: func(ctx context.Context, to netip.AddrPort) probe.Reply { return d.Host.SYN(ctx, to) },
		served: func() func(*services.Service, netip.Addr) bool {
			return servedBy(s.Cluster.Spec.Network.Assigned(), s.Board.Read())
		},
		servers: func() int { return len(s.Fabric.Gossip.Peers()) },
		backends: func(ctx context.Context, f frontend) (backends, error) {
			return client(d.Host.AsKubelet).backends(ctx, f, s.Self.Node.Name)
		},
	}}
}

// SharedWatch returns Deps.Services for the package routing. The probes see the same Services, so a
// server needs only one watch.
func (p *Probes) SharedWatch() seam.ServiceWatch { return sharedWatch{p.deps.Services, p.services} }

type sharedWatch struct {
	seam.ServiceWatch
	probes *loadBalancers
}

func (w sharedWatch) FollowServices(ctx context.Context, changed func([]services.Service), lost func(error)) {
	w.ServiceWatch.FollowServices(ctx, func(list []services.Service) {
		w.probes.setServices(list)
		changed(list)
	}, lost)
}

// Run probes until ctx is done. This server must be a node.
func (p *Probes) Run(ctx context.Context, controlPlane bool) error {
	if p.deps.Host == nil || !p.session.Cluster.Spec.Network.Probing() {
		return nil
	}
	var work sync.WaitGroup
	var running []reporter
	if controlPlane {
		s := &source[node]{path: p.kubelets(), latest: map[node]history{}, asked: make(chan struct{}, 1)}
		running = append(running, s)
		work.Go(func() { s.run(ctx) })
	}
	// A replacement for kube-proxy may not translate a pod's packets for a LoadBalancer address.
	if spec := p.session.Cluster.Spec; spec.Network.AssignsAddresses() && spec.Kubernetes.KubeProxyMode() != "" {
		s := &source[frontend]{path: p.services, latest: map[frontend]history{}}
		running = append(running, s)
		work.Go(func() { s.run(ctx) })
		_, announces := plan.Announces(spec, p.session.Self.Device, controlPlane)
		if _, holds := plan.HoldsOnLink(spec, controlPlane); !announces && !holds && len(spec.Network.LoadBalancer.PoolsVia(cluster.ViaNodes)) > 0 {
			// routing does not watch Services on this server.
			work.Go(func() { p.deps.Services.FollowServices(ctx, p.services.setServices, func(error) {}) })
		}
	}
	p.running.Store(&running)
	defer p.running.Store(nil)
	work.Wait()
	return nil
}

func (p *Probes) sources() []reporter {
	if running := p.running.Load(); running != nil {
		return *running
	}
	return nil
}

// Results returns recent results from memory. If a person is asking, it also starts to probe all kubelets.
func (p *Probes) Results(ctx context.Context, person bool) (all []member.Probe) {
	for _, s := range p.sources() {
		all = append(all, s.Results(ctx, person)...)
	}
	return all
}

// Sweep probes all kubelets, and all LoadBalancer addresses that this server serves.
func (p *Probes) Sweep(ctx context.Context) []member.Probe {
	sources := p.sources()
	results := make([][]member.Probe, len(sources))
	var all sync.WaitGroup
	for i, s := range sources {
		all.Go(func() { results[i] = s.Sweep(ctx) })
	}
	all.Wait()
	return slices.Concat(results...)
}

// Kubelet probes one server's kubelet now, and returns nil unless this server is a control plane that
// probes. With strict, upkeep on that server does not excuse a failure.
func (p *Probes) Kubelet(ctx context.Context, inst string, strict bool) *member.Probe {
	if p.deps.Host == nil || !p.session.Cluster.Spec.Network.Probing() || !p.session.IsControlPlane() {
		return nil
	}
	members := memberList{read: p.session.Fabric.Restore.Members}
	nodes := members.reachable([]seam.Peer{{Inst: inst}})
	if len(nodes) == 0 {
		return &member.Probe{Path: member.PathKubelet, To: inst, Skipped: true, Detail: "the server is not in the member list"}
	}
	k := p.kubelets()
	k.strict = strict
	return new(k.probe(ctx, nodes[0]))
}

func (p *Probes) kubelets() *kubelets {
	s, k := p.session, p.session.Cluster.Spec.Kubernetes
	port, err := strconv.ParseUint(fmt.Sprint(k.Kubelet["port"]), 10, 16)
	if err != nil || port == 0 {
		port = 10250
	}
	members := &memberList{read: s.Fabric.Restore.Members}
	return &kubelets{
		self: s.Self.Node.Name, port: uint16(port), syn: p.deps.Host.SYN,
		tunnelled:           slices.ContainsFunc(k.APIServer.ExtraArgs, func(a cluster.ExtraArg) bool { return a.Name == "egress-selector-config-file" }),
		requestsCertificate: k.Kubelet["serverTLSBootstrap"] == true,
		api: client(func() (*kubeapi.API, error) {
			return p.deps.Host.Admin(netip.AddrPortFrom(s.Self.Node.Private, plan.APIServerPort))
		}),
		nodes: func() []node {
			if own := s.Board.Read(); own.Phase != member.Ready || restarting(own) {
				return nil
			}
			return members.reachable(s.Fabric.Gossip.Peers())
		},
		agent: func(ctx context.Context, n node) (member.Status, error) {
			ctx, cancel := context.WithTimeout(ctx, session.StatusTimeout)
			defer cancel()
			peer := agent.Peer{Inst: n.inst, Address: n.address}
			status, err := s.Fabric.Calls.Status(ctx, peer)
			if err == nil && p.deps.Prober().RequestInspection(ctx, peer, member.PathKubelet) != nil {
				s.Log.Debug("cannot request an inspection for a failing kubelet probe", "server", n.name)
			}
			return status, err
		},
	}
}

// memberList caches the stored member list, which is expensive to parse in a large cluster.
type memberList struct {
	read func() []member.Record

	mu      sync.Mutex
	nodes   []node
	expires time.Time
}

// reachable returns the members that gossip sees, sorted by name. Status reports the others already.
func (m *memberList) reachable(peers []seam.Peer) []node {
	m.mu.Lock()
	defer m.mu.Unlock()
	if now := time.Now(); !now.Before(m.expires) {
		m.nodes = nil
		for _, r := range m.read() {
			if !r.Removed && r.Role != member.NoRole && r.Address.IsValid() {
				m.nodes = append(m.nodes, node{r.Name, r.Inst, r.Address, r.Role == member.ControlPlane})
			}
		}
		slices.SortFunc(m.nodes, func(a, b node) int { return member.CompareNames(a.name, b.name) })
		if m.expires = now.Add(time.Minute); len(m.nodes) < len(peers) { // servers are joining
			m.expires = now.Add(2 * roundInterval)
		}
	}
	seen := make(map[string]bool, len(peers))
	for _, p := range peers {
		seen[p.Inst] = true
	}
	return slices.DeleteFunc(slices.Clone(m.nodes), func(n node) bool { return !seen[n.inst] })
}
