package services

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/mustermetal/muster/pkg/cluster"
)

func nodesPool(name, of string) cluster.Pool {
	return cluster.Pool{Name: name, Via: cluster.ViaNodes, Of: of}
}

func node(i int, changes ...func(*Node)) Node {
	n := Node{Name: fmt.Sprintf("n%02d", i), Ready: true, Private: []netip.Addr{ip(fmt.Sprint("10.1.0.", i))}, Public: []netip.Addr{ip(fmt.Sprint("192.0.2.", i)), ip(fmt.Sprint("2001:db8::", i))}}
	for _, change := range changes {
		change(&n)
	}
	return n
}

func notReady(n *Node)    { n.Ready = false }
func excluded(n *Node)    { n.Excluded = true }
func unconfirmed(n *Node) { n.Public, n.Unconfirmed = nil, true }

func ports(protocol string, numbers ...uint16) func(*Service) {
	return func(s *Service) {
		s.Ports = nil
		for _, n := range numbers {
			s.Ports = append(s.Ports, Port{protocol, n})
		}
	}
}

func atPublic(addresses ...string) func(*Service) {
	return both(has(addresses...), func(s *Service) { s.NodePool, s.Writer = NodePool{"nodes", cluster.AddressPublic}, Writer })
}

func nodeAssigner(nodes []Node, pools ...cluster.Pool) *Assigner {
	return &Assigner{
		Rules:    Rules{Pools: pools, Reserved: ReservedPorts(cluster.Spec{})},
		Topology: Topology{Nodes: nodes, NodesKnown: true, BackendsKnown: true, Backends: map[Backend]bool{{"web/a", "n02", 4}: true}},
	}
}

func TestNodePools(t *testing.T) {
	public, manual, retired := nodesPool("nodes", "public"), nodesPool("nodes", "public"), nodesPool("nodes", "public")
	manual.Manual, retired.Retired = true, true
	local := func(s *Service) { s.Local = true }
	one := func(changes ...func(*Service)) []Service { return []Service{service("a", 3, both(changes...))} }
	settled := atPublic("192.0.2.1", "192.0.2.2")
	type pools = []cluster.Pool
	const (
		gets  = "a gets [192.0.2.1 192.0.2.2]"
		onLAN = "a claims 192.168.1.200 [a] gets [192.168.1.200]"
		ssh   = "a AddressRefused: cannot use the nodes' addresses (pool nodes): port 22/TCP is reserved for SSH"
		taken = " AddressTaken: cannot use the nodes' addresses (pool nodes): port 80/TCP belongs to Service web/"
		none  = "a NoAddress: pool nodes has no address for this Service: "
	)
	for _, row := range []struct {
		name     string
		pools    pools  // default: public
		nodes    []Node // default: two
		services []Service
		want     []string // the start of each line
	}{
		{"public", nil, nil, one(), []string{gets}},
		{"private by default", pools{nodesPool("nodes", "")}, nil, one(), []string{"a gets [10.1.0.1 10.1.0.2]"}},
		{"nothing to do", nil, nil, one(settled), nil},
		{"both families", nil, []Node{node(1)}, one(dual("RequireDualStack")), []string{"a gets [192.0.2.1 2001:db8::1]"}},
		{"a required family is missing", pools{nodesPool("nodes", "")}, nil, one(dual("RequireDualStack")), []string{"a gets []", none + "no Ready node has a private IPv6 address"}},
		{"a preferred family is missing", pools{nodesPool("nodes", "")}, nil, one(dual("PreferDualStack")), []string{"a gets [10.1.0.1 10.1.0.2]"}},
		{"a node fails", nil, []Node{node(1, notReady), node(2)}, one(settled), []string{"a gets [192.0.2.2]"}},
		{"all nodes are NotReady", nil, []Node{node(1, notReady), node(2, notReady), node(3, notReady)}, one(settled), nil},
		{"all nodes are NotReady with policy Local", nil, []Node{node(1, notReady), node(2, notReady)}, one(settled, local), nil},
		{"all nodes are excluded", nil, []Node{node(1, excluded)}, one(settled), []string{"a gets []", none + "every Ready node has the label"}},
		{"an unconfirmed node keeps its address", nil, []Node{node(1, unconfirmed), node(2)}, one(settled), nil},
		{"an unconfirmed node gets none", nil, []Node{node(1, unconfirmed)}, one(), []string{"a gets []", none + "the agent on n01 has not reported"}},
		{"policy Local", nil, nil, one(settled, local), []string{"a gets [192.0.2.2]"}},
		{"policy Local without a pod", nil, []Node{node(1)}, one(settled, local), []string{"a gets []", none + "externalTrafficPolicy is Local"}},

		{"the oldest gets a port", nil, nil, append(one(), service("b", 1, nil)), []string{gets, "b" + taken + "a"}},
		{"protocols are separate", nil, nil, append(one(settled), service("b", 1, ports("UDP", 80, 22))), []string{"b gets [192.0.2.1 "}},
		{"a pending Service displaces none", nil, nil, append(one(), service("b", 1, settled)), []string{"a" + taken + "b"}},
		{"a Service without pods keeps its port", nil, []Node{node(1)}, append(one(atPublic(), local), service("b", 9, nil)), []string{"b" + taken + "a", none}},
		{"two have one port", nil, nil, append(one(settled), service("b", 1, settled)), []string{"b gets []", "b" + taken + "a"}},
		{"a terminating Service keeps its port", nil, nil, append(one(settled, func(s *Service) { s.Deleting = true }), service("b", 9, nil)), []string{"b" + taken + "a"}},
		{"a reserved port", nil, nil, one(ports("TCP", 80, 22)), []string{ssh}},
		{"a reserved port is added", nil, nil, one(settled, ports("TCP", 80, 22)), []string{"a gets []", ssh}},
		{"an invalid annotation does not protect a reserved port", nil, nil, one(settled, ports("TCP", 22), asks(AnnotationAddress, "x")), []string{"a gets []", ssh, "a AddressRefused"}},

		{"the first pool has nodes", pools{public, lan()}, nil, one(), []string{gets}},
		{"the first pool has addresses", pools{lan(), public}, nil, one(), []string{onLAN}},
		{"the first pool lacks the family", pools{pool("six", "fd00::/64"), public}, nil, one(), []string{gets}},
		{"the next pool takes a reserved port", pools{public, lan()}, nil, one(ports("TCP", 22)), []string{onLAN}},
		{"a requested pool has no fallback", pools{public, lan()}, nil, one(ports("TCP", 22), asks(AnnotationPool, "nodes")), []string{ssh}},
		{"an assigned address stays", pools{public, lan()}, nil, one(has("192.168.1.201")), []string{"a claims 192.168.1.201 [a]"}},
		{"a Service stays at the nodes", pools{lan(), public}, nil, one(settled), nil},
		{"moving to the nodes", pools{lan(), manual}, nil, one(has("192.168.1.201"), asks(AnnotationPool, "Nodes")), []string{gets}},
		{"moving from the nodes", pools{public, lan()}, nil, one(settled, asks(AnnotationPool, "lan")), []string{onLAN}},
		{"moving to the private addresses", pools{public, nodesPool("inside", "")}, nil, one(settled, asks(AnnotationPool, "inside")), []string{"a gets [10.1.0.1 10.1.0.2]"}},
		{"an unknown pool costs no address", nil, nil, one(settled, asks(AnnotationPool, "x")), []string{`a NoAddress: pool "x" not found`}},
		{"one node's address", nil, nil, one(asks(AnnotationAddress, "192.0.2.1")), []string{"a AddressRefused: 192.0.2.1 is not in any pool"}},
		{"manual", pools{manual}, nil, one(), []string{"a NoAddress: no pool has an IPv4 address for this Service: nodes is reserved for"}},
		{"retired", pools{retired}, nil, one(asks(AnnotationPool, "nodes")), []string{"a NoAddress: no pool has an IPv4 address for this Service: nodes is retired"}},
		{"a retired pool follows the nodes", pools{retired, lan()}, nil, one(atPublic("192.0.2.1"), asks(AnnotationPool, "nodes")), []string{gets}},
		{"a renamed pool", pools{lan(), nodesPool("new", "public")}, nil, one(settled), []string{gets}},
		{"a pool from a newer cluster file", pools{lan()}, nil, one(settled), nil},
	} {
		t.Run(row.name, func(t *testing.T) {
			if row.pools == nil {
				row.pools = pools{public}
			}
			if row.nodes == nil {
				row.nodes = []Node{node(1), node(2)}
			}
			got := told(nodeAssigner(row.nodes, row.pools...).Next(noon, nil, row.services))
			if !slices.EqualFunc(got, row.want, strings.HasPrefix) {
				t.Errorf("got %q\nwant %q", got, row.want)
			}
		})
	}
}

func TestUnknownNodesOnlyWithdrawReservedPorts(t *testing.T) {
	a := nodeAssigner(nil, nodesPool("nodes", "public"))
	a.Topology = Topology{}
	p := a.Next(noon, nil, []Service{service("a", 3, atPublic("192.0.2.1")), service("b", 2, both(atPublic("192.0.2.1"), ports("TCP", 6443)))})
	if diff := cmp.Diff([]string{"b gets []"}, told(Plan{Gifts: p.Gifts})); diff != "" {
		t.Error(diff)
	}
}

func TestReservedPorts(t *testing.T) {
	spec := cluster.Spec{Ports: cluster.Ports{Gossip: 9760, Agents: 9761, Enrolment: 9762, Directory: 9763, Metrics: 9100}}
	spec.Network.PodNetwork, spec.Network.Flannel.Port = cluster.PodNetworkFlannel, 8000
	for _, value := range []string{"20000-20010", "20000+10"} {
		spec.Kubernetes.APIServer.ExtraArgs = []cluster.ExtraArg{{Name: "service-node-port-range", Value: value}}
		r := Rules{Reserved: ReservedPorts(spec)}
		for _, row := range []struct {
			protocol       string
			reserved, free []uint16
		}{
			{"TCP", []uint16{22, 179, 2379, 2380, 6443, 9100, 9760, 9763, 10250, 10256, 20000, 20010, 30000, 32767}, []uint16{53, 80, 443, 8000, 20011, 32768}},
			{"UDP", []uint16{67, 68, 546, 4789, 8000, 8472, 9760, 9765, 51820, 51821, 30000}, []uint16{22, 53, 443}},
			{"SCTP", []uint16{20005, 30000}, []uint16{22}},
		} {
			for _, port := range slices.Concat(row.reserved, row.free) {
				if why := r.reservedPort(&Service{Ports: []Port{{row.protocol, port}}}); (why != "") != slices.Contains(row.reserved, port) {
					t.Errorf("port %d/%s with NodePorts %s: %q", port, row.protocol, value, why)
				}
			}
		}
	}
}

func TestStrandedAtNodes(t *testing.T) {
	was, all := networkOf("", nodesPool("nodes", "public")), []Service{service("a", 1, atPublic("192.0.2.1"))}
	for i, kept := range []cluster.Pool{nodesPool("renamed", "public"), nodesPool("nodes", "private"), nodesPool("other", "private"), lan()} {
		if got := StrandedBy(was, networkOf("", kept), all); (len(got) > 0) != (i >= 2) {
			t.Errorf("with %+v: %q", kept, got)
		}
	}
}

// store writes a plan as the API server would, and returns the number of writes that were not stale.
func store(a *Assigner, p Plan, all []Service) (writes int) {
	for _, g := range p.Gifts {
		i := slices.IndexFunc(all, func(s Service) bool { return s.UID == g.Service.UID })
		if s := &all[i]; s.Version == g.Service.Version {
			s.Addresses, s.NodePool, s.Writer, s.Version = g.Addresses, g.NodePool, Writer, s.Version+"+"
			a.Written(g)
			writes++
		}
	}
	return writes
}

func TestDisagreeingControlPlanesWriteOnceAMinute(t *testing.T) {
	p := nodesPool("nodes", "public")
	planes, all := []*Assigner{nodeAssigner([]Node{node(1)}, p), nodeAssigner([]Node{node(2)}, p)}, []Service{service("a", 1, nil)}
	writes := 0
	for second := range 300 {
		for _, a := range planes {
			writes += store(a, a.Next(noon.Add(time.Duration(second)*time.Second), nil, slices.Clone(all)), all)
		}
	}
	if writes < 4 || writes > 2*5 {
		t.Errorf("%d writes in five minutes", writes)
	}
}

func TestFlappingNodeIsFollowedAtOnce(t *testing.T) {
	a, all := nodeAssigner([]Node{node(1), node(2)}, nodesPool("nodes", "public")), []Service{service("a", 1, nil)}
	for i := range 10 {
		a.Topology.Nodes[0].Ready = i%2 == 0
		store(a, a.Next(noon, nil, slices.Clone(all)), all)
		if a.Saw(noon, all); len(all[0].Addresses) != 2-i%2 {
			t.Fatalf("after %d changes: %v", i, all[0].Addresses)
		}
	}
}

// Control planes with outdated views write in any order. Once they all have the same view, the writes stop.
func TestNodePoolsConverge(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var nodes []Node
		for i := range rapid.IntRange(1, 20).Draw(t, "nodes") {
			nodes = append(nodes, node(i+1))
		}
		var planes []*Assigner
		for range 3 {
			planes = append(planes, nodeAssigner(slices.Clone(nodes), nodesPool("nodes", "public")))
		}
		all, now, pending := []Service{service("a", 3, nil), service("b", 2, nil), service("c", 1, nil)}, noon, map[*Assigner]Plan{}
		plane := func(t *rapid.T) *Assigner { return planes[rapid.IntRange(0, 2).Draw(t, "plane")] }
		t.Repeat(map[string]func(*rapid.T){
			"node changes": func(t *rapid.T) {
				n := &nodes[rapid.IntRange(0, len(nodes)-1).Draw(t, "node")]
				n.Ready = !n.Ready
			},
			"ports change": func(t *rapid.T) {
				s := &all[rapid.IntRange(0, 2).Draw(t, "service")]
				ports("TCP", rapid.SliceOfNDistinct(rapid.SampledFrom([]uint16{22, 80, 443, 8080}), 1, 2, rapid.ID).Draw(t, "ports")...)(s)
				s.Version += "+"
			},
			"watch catches up": func(t *rapid.T) { plane(t).Topology.Nodes = slices.Clone(nodes) },
			"plan":             func(t *rapid.T) { a := plane(t); pending[a] = a.Next(now, nil, slices.Clone(all)) },
			"write":            func(t *rapid.T) { a := plane(t); store(a, pending[a], all) },
		})
		nodes[0].Ready = true
		for round := range 4 {
			now = now.Add(2 * time.Minute)
			for _, a := range planes {
				a.Topology.Nodes = nodes
				if store(a, a.Next(now, nil, slices.Clone(all)), all) > 0 && round >= 2 {
					t.Fatalf("still writing in round %d", round)
				}
			}
		}
		ready := slices.DeleteFunc(slices.Clone(nodes), func(n Node) bool { return !n.Ready })
		owners := map[Port]string{{"TCP", 22}: "sshd"}
		for _, s := range slices.DeleteFunc(slices.Clone(all), func(s Service) bool { return len(s.Addresses) == 0 }) {
			for _, p := range s.Ports {
				if owners[p] != "" {
					t.Fatalf("%s and %s have port %v", s.Name, owners[p], p)
				}
				owners[p] = s.Name
			}
			listed := slices.DeleteFunc(slices.Clone(ready), func(n Node) bool { return !slices.Contains(s.Addresses, n.Public[0]) })
			if want := min(len(ready), maxNodes); len(listed) != want || len(s.Addresses) != want {
				t.Fatalf("%s has %v, with %d Ready nodes", s.Name, s.Addresses, len(ready))
			}
		}
		for _, s := range all {
			if len(s.Addresses) == 0 && !slices.ContainsFunc(s.Ports, func(p Port) bool { return owners[p] != "" }) {
				t.Fatalf("%s is pending although its ports are free", s.Name)
			}
		}
	})
}

func TestListedNodesStayWhenOthersJoin(t *testing.T) {
	a, all := nodeAssigner(nil, nodesPool("nodes", "public")), []Service{service("a", 1, nil)}
	for i := 30; i > 0; i-- {
		a.Topology.Nodes = slices.Insert(a.Topology.Nodes, 0, node(i))
		store(a, a.Next(noon, nil, slices.Clone(all)), all)
	}
	if got := all[0].Addresses; len(got) != maxNodes || got[0] != ip("192.0.2.15") {
		t.Errorf("addresses %v, want those of the first 16 nodes that joined", got)
	}
}
