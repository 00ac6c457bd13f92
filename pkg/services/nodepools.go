package services

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
)

// NodePool identifies the pool with `via: nodes` that serves a Service. It is stored in the Service's status, in
// the same write as the addresses, because these alone do not identify the pool once a node is gone.
type NodePool struct {
	Name string
	Of   string // cluster.AddressPrivate or cluster.AddressPublic
}

// nodePort is a port at one kind of address of all nodes.
type nodePort struct {
	of     string
	family int
	Port
}

func nodePortsOf(s *Service, of string) (ports []nodePort) {
	for _, family := range s.families() {
		for _, p := range s.Ports {
			ports = append(ports, nodePort{of, family, p})
		}
	}
	return ports
}

func ofPool(p *cluster.Pool) string { return cmp.Or(p.Of, cluster.AddressPrivate) }

// nodePool returns the pool that a Service's status refers to, also after the pool was renamed, or nil.
func (x *poolIndex) nodePool(at NodePool) *cluster.Pool {
	if p := x.byName[at.Name]; p != nil && p.Via == cluster.ViaNodes {
		return p
	}
	for _, p := range x.nodePools {
		if ofPool(p) == at.Of {
			return p
		}
	}
	return nil
}

// settleNodePorts lets Services that already use the nodes' addresses keep their ports, the oldest first.
func (l *look) settleNodePorts(all []Service) {
	for i := range all {
		if s := &all[i]; s.atNodes() && !l.isOurs(s) {
			l.takePorts(s, s.NodePool.Of)
		}
	}
	for _, s := range l.ours {
		if p := l.index.nodePool(s.NodePool); p != nil && l.refusal(s, p) == nil {
			l.takePorts(s, ofPool(p))
		}
	}
}

func (l *look) takePorts(s *Service, of string) {
	for _, port := range nodePortsOf(s, of) {
		l.nodePorts[port] = s
	}
}

// refusal explains why a Service cannot use a pool with `via: nodes`, or returns nil.
func (l *look) refusal(s *Service, p *cluster.Pool) *Note {
	const remedy = "; use another port, or a pool with its own addresses"
	prefix := "cannot use the nodes' addresses (pool " + p.Name + "): "
	if why := l.reservedPort(s); why != "" {
		return &Note{s, AddressRefused, prefix + why + remedy}
	}
	for _, port := range nodePortsOf(s, ofPool(p)) {
		if other := l.nodePorts[port]; other != nil && other != s {
			return &Note{s, AddressTaken, fmt.Sprintf("%sport %d/%s belongs to Service %s%s", prefix, port.Number, port.Protocol, other, remedy)}
		}
	}
	return nil
}

// place serves a Service from the first pool that accepts it.
func (l *look) place(s *Service) {
	w, current := l.wishes[s], l.index.nodePool(s.NodePool)
	if left := l.ahead(l.now, s); s.atNodes() && len(l.index.nodePools) == 0 && left > 0 {
		l.again(left)
		return
	}
	c := l.choose(s)
	requested := l.index.byName[w.pool]
	if w.err != nil || len(w.addresses) > 0 || requested != nil && (requested.Via != cluster.ViaNodes || requested.Retired && requested != current) {
		requested = nil
	}
	automatic := w.err == nil && len(w.addresses) == 0 && !w.requestsPool(4) && !w.requestsPool(6)
	var options []*cluster.Pool
	switch {
	case s.Deleting:
		options, c = append(options, current), choice{}
	case requested != nil:
		options, c.notes = append(options, requested, current), nil
	case automatic && (s.atNodes() || len(s.Addresses) == 0 && len(l.has[s.UID]) == 0):
		options = append([]*cluster.Pool{current}, l.nodePoolsBefore(c.wants)...)
	case len(c.wants) == 0: // as with other pools, a request that cannot be met costs no address
		options = append(options, current)
	}
	var refusals []Note
	for i, p := range options {
		if p == nil || slices.Contains(options[:i], p) {
			continue
		}
		if n := l.refusal(s, p); n != nil {
			refusals = append(refusals, *n)
			continue
		}
		var unmet []Note
		if !automatic {
			unmet = slices.Concat(refusals, c.notes)
		}
		l.serveAtNodes(s, p, unmet)
		return
	}
	if len(refusals) > 0 && (requested != nil || len(c.wants) == 0) {
		if automatic && len(l.index.ranges) == 0 {
			c.notes = nil
		}
		c.notes, c.waiting = append(refusals, c.notes...), true
	}
	if (s.atNodes() || len(l.index.nodePools) > 0) && l.defers(s, "", !s.atNodes()) && len(refusals) == 0 {
		return
	}
	l.serve(s, c)
}

// nodePoolsBefore lists the automatic pools with `via: nodes` that precede the pools of the given addresses.
func (l *look) nodePoolsBefore(addresses map[slot]netip.Addr) (pools []*cluster.Pool) {
	if len(l.index.nodePools) == 0 {
		return nil
	}
	var found []*cluster.Pool
	for _, a := range addresses {
		found = append(found, l.index.poolOf(a))
	}
	for i := range l.index.pools {
		p := &l.index.pools[i]
		if slices.Contains(found, p) {
			break
		}
		if p.Via == cluster.ViaNodes && !p.Manual && !p.Retired {
			pools = append(pools, p)
		}
	}
	return pools
}

// serveAtNodes plans the status of a Service in a pool with `via: nodes`.
func (l *look) serveAtNodes(s *Service, p *cluster.Pool, notes []Note) {
	at := NodePool{p.Name, ofPool(p)}
	l.takePorts(s, at.Of)
	if !l.Topology.NodesKnown || s.Local && !l.Topology.BackendsKnown {
		if len(s.Addresses) == 0 {
			l.plan.Waiting++
		}
		return
	}
	addresses, lacking := []netip.Addr{}, []Note(nil)
	for _, family := range s.families() {
		its := l.Topology.addresses(s, at.Of, family)
		if addresses = append(addresses, its...); len(its) == 0 {
			lacking = append(lacking, Note{s, NoAddress, "pool " + p.Name + " has no address for this Service: " + l.Topology.lack(s, at.Of, family)})
		}
	}
	if len(lacking) > 0 && s.FamilyPolicy == "RequireDualStack" {
		addresses = addresses[:0]
	}
	if len(addresses) == 0 {
		notes = append(notes, slices.Compact(lacking)...)
	}
	current := s.NodePool == at && slices.Equal(addresses, s.Addresses)
	deferred := l.defers(s, targetOf(at, addresses), current)
	if deferred && s.Writer != Writer && s.Writer != "" {
		notes = append(notes, Note{s, OtherController, fmt.Sprintf("%.80q changed the addresses in this Service's status, and muster restores them once a minute; "+
			"select one controller with spec.loadBalancerClass (%s), or stop the other controller", s.Writer, LoadBalancerClass)})
	}
	if len(notes) > 0 {
		l.plan.Waiting++
	}
	l.plan.Notes = append(l.plan.Notes, notes...)
	if !current && !deferred {
		l.plan.Gifts = append(l.plan.Gifts, Gift{Service: s, Addresses: addresses, NodePool: at})
	}
}

// target is the status that this control plane last wanted for a Service.
type target struct {
	status   string    // empty for a status without the nodes' addresses
	reached  bool      // the Service has had this status
	replaced time.Time // when another status was first seen after that
}

func targetOf(at NodePool, addresses []netip.Addr) string {
	if at == (NodePool{}) {
		return ""
	}
	return strings.Join([]string{at.Name, at.Of, joined(addresses)}, " ")
}

// Written records that a Gift's addresses were stored in the Service's status.
func (a *Assigner) Written(g Gift) {
	if _, tracked := a.targets[g.Service.UID]; tracked {
		a.targets[g.Service.UID] = target{status: targetOf(g.NodePool, g.Addresses), reached: true}
	}
}

// defers reports whether to leave a Service's status as it is for now. If the status was replaced although this
// control plane's own result has not changed, the writer probably has a newer view of the nodes or a newer cluster
// file. Waiting lets this one catch up, and limits a lasting disagreement to one write a minute.
func (l *look) defers(s *Service, status string, current bool) bool {
	t := l.targets[s.UID]
	switch {
	case current || t.status != status:
		t = target{status: status, reached: current}
	case t.reached && t.replaced.IsZero():
		t.replaced = l.now
	}
	l.targets[s.UID] = t
	left := contestWithin - l.now.Sub(t.replaced)
	if t.replaced.IsZero() || left <= 0 {
		return false
	}
	l.again(left)
	return true
}

// forgetTargets drops the targets of Services that no longer exist.
func (l *look) forgetTargets() {
	if l.targets == nil {
		l.targets = map[string]target{}
	}
	maps.DeleteFunc(l.targets, func(uid string, _ target) bool { return l.has[uid] == nil })
}
