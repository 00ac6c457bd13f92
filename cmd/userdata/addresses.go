package main

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/mustermetal/muster/cmd/userdata/internal/scaffold"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// How an endpoint is reached, besides cluster.ViaBGP and cluster.ViaLink.
const viaLocal, viaExternal = "local", "external"

// endpointVia returns "" if the file has no endpoint.
func endpointVia(spec cluster.Spec) string {
	e := spec.Kubernetes.Endpoint
	a, _ := e.Addr()
	switch {
	case e.Address == "":
		return ""
	case e.Local:
		return viaLocal
	case e.External:
		return viaExternal
	case slices.Contains(spec.Network.ElasticIPsVia(cluster.ViaLink), netip.PrefixFrom(a, a.BitLen())):
		return cluster.ViaLink
	}
	return cluster.ViaBGP
}

// usesBGP reports whether servers may have routers as BGP neighbours.
func usesBGP(spec cluster.Spec) bool {
	n := spec.Network
	return n.BGP.HoldsControlPlanes() || n.BGP.Services != cluster.ServicesNone ||
		spec.Platform == cluster.PlatformPacket && !n.UsesLink() && !spec.Kubernetes.Endpoint.Local ||
		slices.ContainsFunc(spec.Static, func(s cluster.StaticServer) bool { return len(s.BGPNeighbors) > 0 })
}

// sharedAddress is an Elastic IP, a range of a pool, or a pool of the nodes' own addresses.
type sharedAddress struct {
	Address string `json:"address,omitempty"` // a single address, or FIRST-LAST
	Pool    string `json:"pool,omitempty"`    // empty for an Elastic IP
	Via     string `json:"via"`
	Of      string `json:"of,omitempty"` // with via: nodes

	first netip.Addr
}

func sharedAddresses(n cluster.Network) (all []sharedAddress) {
	for _, e := range n.ElasticIPs {
		all = append(all, sharedAddress{Address: e.Address.Addr().String(), Via: e.Reached(), first: e.Address.Addr()})
	}
	for _, p := range n.LoadBalancer.Pools {
		if p.Via == cluster.ViaNodes {
			all = append(all, sharedAddress{Pool: p.Name, Via: p.Via, Of: addressKind(n, p)})
		}
		for _, r := range scaffold.Ranges(p.Addresses) {
			all = append(all, sharedAddress{Address: r.String(), Pool: p.Name, Via: p.Reached(), first: r.First})
		}
	}
	return all
}

// addressKind returns which of its addresses a node contributes to a pool with via: nodes.
func addressKind(n cluster.Network, p cluster.Pool) string {
	return cmp.Or(p.Of, n.NodeAddress, cluster.AddressPrivate)
}

func (a sharedAddress) String() string {
	if a.Via == cluster.ViaNodes {
		return fmt.Sprintf("its own %s address (pool %s)", a.Of, a.Pool)
	}
	return fmt.Sprintf("%s (%s)", a.Address, a.Via)
}

// isHeldBy reports whether a described server can receive the address's traffic in some role.
func (a sharedAddress) isHeldBy(spec cluster.Spec, d device.Device, role string) bool {
	if a.Pool == "" && role == string(member.Worker) ||
		a.Pool != "" && role == string(member.ControlPlane) && spec.Servers.Workloads != cluster.WorkloadsAll && a.skipsControlPlanes(spec) {
		return false
	}
	switch a.Via {
	case cluster.ViaNodes:
		return a.Of == spec.Network.NodeAddress || slices.ContainsFunc(d.Addresses, func(own device.Address) bool { return own.Public == (a.Of == cluster.AddressPublic) })
	case cluster.ViaLink:
		// The agent reads the prefix length of a /32 or /128 from the interface.
		return spec.Network.Link.Interface != "" || slices.ContainsFunc(d.Addresses, func(own device.Address) bool {
			return own.Prefix.Contains(a.first) || own.Prefix.IsSingleIP() && !own.Public && own.Prefix.Addr().Is4() == a.first.Is4()
		})
	}
	bgp := spec.Network.BGP
	if a.Pool == "" && !bgp.HoldsControlPlanes() {
		return false
	}
	// A server has one session with each router, and the speaker for the Elastic IPs has it.
	if a.Pool != "" && role == string(member.ControlPlane) && bgp.HoldsControlPlanes() && (bgp.ControlPlane != cluster.SpeakerBuiltin || bgp.Services != cluster.ServicesBuiltin) {
		return false
	}
	return slices.ContainsFunc(d.BGPNeighbors, func(n device.Neighbor) bool {
		return slices.ContainsFunc(n.PeerIPs, func(peer netip.Addr) bool { return peer.Is4() == a.first.Is4() })
	})
}

// skipsControlPlanes reports whether the speaker honours kubeadm's label that excludes them from load balancers.
func (a sharedAddress) skipsControlPlanes(spec cluster.Spec) bool {
	speaker := spec.Network.BGP.Services
	return a.Via != cluster.ViaBGP || speaker == cluster.ServicesBuiltin || speaker == cluster.ServicesMetalLB
}

// describedServer is a server of the static platform.
type describedServer struct {
	device.Device
	role  string // control-plane, worker, or either
	holds []sharedAddress
}

// describedServers returns nil on other platforms, where only the servers know their addresses.
func describedServers(spec cluster.Spec) (servers []describedServer, err error) {
	if spec.Platform != cluster.PlatformStatic {
		return nil, nil
	}
	eligible := 0
	for _, d := range plan.DescribedDevices(spec) {
		s := describedServer{Device: d, role: string(member.Worker)}
		if ok, err := plan.Eligible(spec.Servers.Eligible, d); err != nil {
			return nil, err
		} else if ok {
			s.role = either
			eligible++
		}
		servers = append(servers, s)
	}
	shared := sharedAddresses(spec.Network)
	for i := range servers {
		s := &servers[i]
		if s.role == either && eligible <= spec.Servers.ControlPlanes && spec.Join.CA == "" {
			s.role = string(member.ControlPlane)
		}
		for _, a := range shared {
			if a.isHeldBy(spec, s.Device, s.role) {
				s.holds = append(s.holds, a)
			}
		}
	}
	return servers, nil
}

// addressHolders is an address with the servers that can hold it.
type addressHolders struct {
	sharedAddress
	Servers []string `json:"servers"` // null if the cluster file does not describe the servers
}

func holdersOf(n cluster.Network, servers []describedServer) (all []addressHolders) {
	index := map[sharedAddress]int{}
	for i, a := range sharedAddresses(n) {
		index[a], all = i, append(all, addressHolders{sharedAddress: a})
		if servers != nil {
			all[i].Servers = []string{}
		}
	}
	for _, s := range servers {
		for _, a := range s.holds {
			all[index[a]].Servers = append(all[index[a]].Servers, s.Hostname)
		}
	}
	return all
}

// onlyHolder returns the only server that can hold an endpoint on the link, although there are
// several control planes, or "".
func onlyHolder(spec cluster.Spec, all []addressHolders) string {
	endpoint, _ := spec.Kubernetes.Endpoint.Addr()
	for _, h := range all {
		if h.first == endpoint && h.Via == cluster.ViaLink && len(h.Servers) == 1 && spec.Servers.ControlPlanes > 1 && spec.Join.CA == "" {
			return h.Servers[0]
		}
	}
	return ""
}

// sentence says which servers can hold the address, and how.
func (h addressHolders) sentence() string {
	const most = 5
	who := strings.Join(h.Servers[:min(len(h.Servers), most)], ", ")
	switch n := len(h.Servers); {
	case h.Servers == nil && h.Pool == "":
		who = "the control planes"
	case h.Servers == nil:
		who = "the nodes that run workloads"
	case n == 0:
		who = "no listed server"
	case n > most:
		who += fmt.Sprintf(" and %d more", n-most)
	}
	what := h.Address
	if h.Pool != "" {
		what += " (pool " + h.Pool + ")"
	}
	switch {
	case h.Via == cluster.ViaNodes:
		return fmt.Sprintf("pool %s: the %s address of %s", h.Pool, h.Of, who)
	case h.Via == cluster.ViaBGP:
		return what + ": announced over BGP by " + who
	case h.Servers == nil || len(h.Servers) > 1:
		who = "one of " + who
	}
	return what + ": held on the link by " + who
}

// onlyBGP reports whether all addresses use BGP. The tables of routes and sessions then say enough.
func onlyBGP(all []addressHolders) bool {
	return !slices.ContainsFunc(all, func(h addressHolders) bool { return h.Via != cluster.ViaBGP })
}
