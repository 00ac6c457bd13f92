package servingcerts

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/services"
)

// offerLifetime is how long a node's reported addresses are used before its agent is asked again.
const offerLifetime = 5 * time.Minute

// PublishNodeAddresses adds this server's addresses to its status if a pool has `via: nodes`.
func (s *Service) PublishNodeAddresses() {
	if len(s.session.Cluster.Spec.Network.LoadBalancer.PoolsVia(cluster.ViaNodes)) == 0 {
		return
	}
	var own member.NodeAddresses
	for _, a := range s.session.Self.Device.Addresses {
		if a.Public {
			own.Public = append(own.Public, a.Prefix.Addr())
		} else {
			own.Private = append(own.Private, a.Prefix.Addr())
		}
	}
	s.session.Board.Update(func(st *member.Status) { st.NodeAddresses = &own })
}

// NodeAddresses returns a function that finds the addresses of nodes for pools with `via: nodes`. They
// must pass the same checks as the addresses in a serving certificate. The function is not safe for concurrent use.
func (s *Service) NodeAddresses() seam.NodeAddresses {
	d := directory{s.session}
	r := &resolver{spec: s.session.Cluster.Spec, log: s.session.Log, now: s.session.Now, records: d.records, ask: d.nodeAddresses, offers: map[string]offer{}}
	return r.resolve
}

func (d directory) nodeAddresses(ctx context.Context, of []member.Record) []*member.NodeAddresses {
	peers := make([]seam.Peer, len(of))
	for i, m := range of {
		peers[i] = seam.Peer{Inst: m.Inst, Address: m.Address}
	}
	all := make([]*member.NodeAddresses, len(of))
	for i, reply := range d.Query(ctx, peers) {
		if reply.Err == nil {
			all[i] = reply.Status.NodeAddresses
		}
	}
	return all
}

type resolver struct {
	spec    cluster.Spec
	log     *slog.Logger
	now     func() time.Time
	records func(context.Context) ([]member.Record, error)
	ask     func(context.Context, []member.Record) []*member.NodeAddresses // nil for an agent that does not respond

	members []member.Record  // as last read
	offers  map[string]offer // by instance
	refused map[string]bool  // the reasons that were logged
}

// offer is an agent's last report.
type offer struct {
	member.NodeAddresses
	boot string
	at   time.Time
}

func (r *resolver) resolve(ctx context.Context, nodes []services.Node) ([]services.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, passTimeout)
	defer cancel()
	// While the directory is unavailable, a failed node must still leave the Services' addresses.
	records, err := r.records(ctx)
	if err == nil {
		r.members = currentMembers(records)
	} else if r.members == nil {
		return nil, fmt.Errorf("reading the nodes' addresses from the directory: %w", err)
	}
	nodes = slices.Clone(nodes)
	byName := map[string]*services.Node{}
	for i := range nodes {
		// Another control plane may know a member that this one cannot read yet.
		nodes[i].Unconfirmed, byName[nodes[i].Name] = err != nil, &nodes[i]
	}
	r.refresh(ctx, byName)
	f := facts{spec: r.spec, members: r.members, reports: map[string]report{}}
	for inst, o := range r.offers {
		f.reports[inst] = report{slices.Concat(o.Private, o.Public), true}
	}
	refused := map[string]bool{}
	for _, m := range r.members {
		n := byName[m.Name]
		if n == nil || m.HW == member.UnknownHW { // such a row was copied from the Node object
			continue
		}
		o, reported := r.offers[m.Inst]
		n.Unconfirmed = !reported
		for _, reason := range f.accept(m, o.NodeAddresses, n) {
			key := m.Name + " " + reason.Error()
			if refused[key] = true; !r.refused[key] {
				r.log.Warn("a node's address is not used for Services", "node", m.Name, "reason", reason)
			}
		}
	}
	r.refused = refused
	return nodes, nil
}

// refresh asks the agents of Ready nodes whose report is missing, old, or from an earlier boot.
func (r *resolver) refresh(ctx context.Context, nodes map[string]*services.Node) {
	now, current := r.now(), map[string]bool{}
	var due []member.Record
	for _, m := range r.members {
		current[m.Inst] = true
		o, reported := r.offers[m.Inst]
		if n := nodes[m.Name]; n != nil && n.Ready && m.HW != member.UnknownHW && (!reported || o.boot != n.Boot || now.Sub(o.at) > offerLifetime) {
			due = append(due, m)
		}
	}
	maps.DeleteFunc(r.offers, func(inst string, _ offer) bool { return !current[inst] })
	bounded := func(list []netip.Addr) []netip.Addr {
		list = slices.Clone(list[:min(len(list), maxAddresses)])
		return slices.DeleteFunc(list, func(a netip.Addr) bool { return a.Zone() != "" || a.Is4In6() })
	}
	for i, reply := range r.ask(ctx, due) {
		if reply != nil {
			r.offers[due[i].Inst] = offer{member.NodeAddresses{Private: bounded(reply.Private), Public: bounded(reply.Public)}, nodes[due[i].Name].Boot, now}
		}
	}
}

// accept gives a node its first valid address of each kind and family, and returns why others were refused.
func (f facts) accept(m member.Record, offered member.NodeAddresses, n *services.Node) (refused []error) {
	add := func(public bool, addresses ...netip.Addr) {
		list := &n.Private
		if public {
			list = &n.Public
		}
		for _, a := range addresses {
			if slices.Contains(n.Private, a) || slices.Contains(n.Public, a) || slices.ContainsFunc(*list, func(b netip.Addr) bool { return a.Is4() == b.Is4() }) {
				continue
			}
			listed, err := f.checkListed(m, a, public)
			if err == nil {
				err = f.checkAddress(m, a)
			}
			// Another member's report cannot block an address that the cluster file gives to this one.
			if err == nil || listed && errors.Is(err, errUnconfirmed) {
				*list = append(*list, a)
			} else {
				refused = append(refused, err)
			}
		}
	}
	add(f.spec.Network.PublicNodes(), m.Address)
	add(false, offered.Private...)
	add(true, offered.Public...)
	return refused
}

// checkListed compares a reported address with spec.static. listed is true if the member's entry has the address.
func (f facts) checkListed(m member.Record, a netip.Addr, public bool) (listed bool, err error) {
	if a == m.Address {
		return false, nil
	}
	sameKind := func(x cluster.StaticAddress) bool {
		b := x.Address.Addr()
		return b.Is4() == a.Is4() && public == (x.Public || f.spec.Network.PublicNodes() && b.IsGlobalUnicast() && !device.IsPrivate(b))
	}
	for _, s := range f.spec.Static {
		has := func(b netip.Addr) bool {
			return slices.ContainsFunc(s.Addresses, func(x cluster.StaticAddress) bool { return x.Address.Addr() == b })
		}
		switch own := strings.EqualFold(s.Hostname, m.Name) || has(m.Address); {
		case own && has(a):
			listed = true
		case has(a):
			return false, fmt.Errorf("the address %s belongs to another server in spec.static", a)
		case own && slices.ContainsFunc(s.Addresses, sameKind):
			return false, fmt.Errorf("the address %s is not one that spec.static lists for %s", a, m.Name)
		}
	}
	return listed, nil
}
