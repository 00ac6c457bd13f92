package services

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"

	"github.com/mustermetal/muster/pkg/cluster"
)

// maxNodes limits the addresses of one family in a Service's status. kube-proxy installs rules for each
// address and port on every node.
const maxNodes = 16

// Node is a node that may serve pools with `via: nodes`.
type Node struct {
	Name     string
	Boot     string // status.nodeInfo.bootID
	Ready    bool
	Excluded bool // by its label, or because it is being deleted
	// Private and Public have at most one address of each family. They come from muster's records and
	// never from the Node object, in which a kubelet can write any address.
	Private, Public []netip.Addr
	// Unconfirmed means that the node's agent has not reported its addresses, so some may be missing.
	Unconfirmed bool
}

// UnmarshalJSON reads a Node object.
func (n *Node) UnmarshalJSON(b []byte) error {
	var o struct {
		Metadata struct {
			Name, DeletionTimestamp string
			Labels                  map[string]string
		}
		Status struct {
			Conditions []struct{ Type, Status string }
			NodeInfo   struct{ BootID string }
		}
	}
	if err := json.Unmarshal(b, &o); err != nil {
		return fmt.Errorf("reading a Node: %w", err)
	}
	*n = Node{
		Name: o.Metadata.Name, Boot: fmt.Sprintf("%.64s", o.Status.NodeInfo.BootID),
		Ready:    slices.Contains(o.Status.Conditions, struct{ Type, Status string }{"Ready", "True"}),
		Excluded: Excluded(o.Metadata.Labels) != "" || o.Metadata.DeletionTimestamp != "",
	}
	return nil
}

func (n *Node) address(of string, family int) (netip.Addr, bool) {
	list := n.Private
	if of == cluster.AddressPublic {
		list = n.Public
	}
	for _, a := range list {
		if familyOf(a) == family {
			return a, true
		}
	}
	return netip.Addr{}, false
}

// Backend states that a node runs a ready pod of a Service.
type Backend struct {
	Service string // NAMESPACE/NAME
	Node    string
	Family  int
}

// Topology is the state on which pools with `via: nodes` depend. While a part is unknown, the Services that
// need it keep their addresses.
type Topology struct {
	Nodes                     []Node // sorted by name
	Backends                  map[Backend]bool
	NodesKnown, BackendsKnown bool
}

// addresses selects a Service's addresses in one family. The addresses in its status stay while they qualify,
// so the result does not change when nodes join.
func (t *Topology) addresses(s *Service, of string, family int) []netip.Addr {
	var kept, added, notReady []netip.Addr
	unknown := slices.DeleteFunc(slices.Clone(s.Addresses), func(a netip.Addr) bool {
		return familyOf(a) != family || s.NodePool == NodePool{} || s.NodePool.Of != of
	})
	unconfirmed, unconfirmedNotReady, name := 0, 0, s.String()
	for i := range t.Nodes {
		n := &t.Nodes[i]
		a, has := n.address(of, family)
		listed := has && slices.Contains(unknown, a)
		if listed {
			unknown = slices.DeleteFunc(unknown, func(b netip.Addr) bool { return a == b })
		}
		serves := n.Ready && (!s.Local || t.Backends[Backend{name, n.Name, family}])
		switch {
		case n.Excluded:
		case !has && n.Unconfirmed && serves:
			unconfirmed++
		case !has && n.Unconfirmed && !n.Ready:
			unconfirmedNotReady++
		case listed && serves:
			kept = append(kept, a)
		case listed && !n.Ready:
			notReady = append(notReady, a)
		case has && serves && len(added) < maxNodes:
			added = append(added, a)
		}
	}
	// Another control plane, or this one before it restarted, may know the addresses of unconfirmed nodes.
	all := slices.Concat(kept, unknown[:min(len(unknown), unconfirmed)], added)
	if len(all) == 0 {
		// Nodes that lose the API server become NotReady together, and their pods keep serving.
		all = slices.Concat(notReady, unknown[:min(len(unknown), unconfirmedNotReady)])
	}
	all = all[:min(len(all), maxNodes)]
	slices.SortFunc(all, netip.Addr.Compare)
	return all
}

// lack explains why no node has an address for a Service in one family.
func (t *Topology) lack(s *Service, of string, family int) string {
	ready, included, addressed, unconfirmed := false, false, false, ""
	for i := range t.Nodes {
		n := &t.Nodes[i]
		if ready = ready || n.Ready; !n.Ready || n.Excluded {
			continue
		}
		_, has := n.address(of, family)
		included, addressed = true, addressed || has
		if n.Unconfirmed && unconfirmed == "" {
			unconfirmed = n.Name
		}
	}
	switch {
	case !ready:
		return "no node is Ready"
	case !included:
		return "every Ready node has the label " + excludeLabel + "; add a worker, or set spec.servers.workloads: all"
	case addressed && s.Local:
		return fmt.Sprintf("externalTrafficPolicy is Local, and no node with a %s IPv%d address runs a ready pod of this Service", of, family)
	case unconfirmed != "":
		return fmt.Sprintf("the agent on %s has not reported its addresses; run bootstrap status", unconfirmed)
	}
	return fmt.Sprintf("no Ready node has a %s IPv%d address; check the pool's `of` and the Service's spec.ipFamilies", of, family)
}
