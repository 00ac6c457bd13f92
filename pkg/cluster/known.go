package cluster

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
)

// knownServer is an entry of spec.static for a single server, with the tags for all servers applied.
type knownServer struct {
	StaticServer
	path string
	// node is the address that the server listens on. It is invalid if only metadata has it.
	node netip.Prefix
}

// name identifies the server in a message.
func (s knownServer) name() string { return cmp.Or(nodeName(s.Hostname), s.path) }

// addresses returns the addresses that the entry gives its server, or finds it by.
func (s knownServer) addresses() (all []netip.Addr) {
	if a, err := netip.ParseAddr(s.Match.Address); err == nil {
		all = append(all, a)
	}
	for _, a := range s.Addresses {
		all = append(all, a.Address.Addr())
	}
	return all
}

// knownServers is what the cluster file says about its servers.
type knownServers struct {
	list      []knownServer
	byAddress map[netip.Addr]*knownServer
	// These fields report whether the file has the names, node addresses and tags of all servers.
	allNames, allAddresses, allTags bool
}

func (s Spec) knownServers() knownServers {
	k := knownServers{byAddress: map[netip.Addr]*knownServer{}, allNames: true, allAddresses: true, allTags: true}
	var commonTags []string
	for _, entry := range s.Static {
		if entry.Match.All && len(entry.Tags) > 0 {
			commonTags = entry.Tags
		}
	}
	family := s.Kubernetes.Families()[0]
	for i, entry := range s.Static {
		if entry.Match.All {
			continue
		}
		server := knownServer{StaticServer: entry, path: index("spec.static", i)}
		if len(server.Tags) == 0 {
			server.Tags = commonTags
		}
		if j := slices.IndexFunc(entry.Addresses, func(a StaticAddress) bool {
			return s.Network.canBeNodeAddress(a) && familyOf(a.Address.Addr()) == family
		}); j >= 0 {
			server.node = entry.Addresses[j].Address
		}
		for _, a := range server.addresses() {
			k.byAddress[a] = &server
		}
		k.list = append(k.list, server)
		k.allNames = k.allNames && server.Hostname != ""
		k.allAddresses = k.allAddresses && server.node.IsValid()
		k.allTags = k.allTags && (len(server.Tags) > 0 || s.Platform == PlatformStatic)
	}
	return k
}

func (v *validator) knownServers() knownServers {
	k := v.Spec.knownServers()
	// Servers may have joined a running cluster without an entry.
	if len(k.list) < v.Spec.Servers.Expect || v.Spec.Join.CA != "" || v.formed && v.Spec.Platform != PlatformStatic {
		k.allNames, k.allAddresses, k.allTags = false, false, false
	}
	return k
}

// serverCount compares servers.expect with the number of entries in spec.static.
func (v *validator) serverCount(known knownServers) {
	const at = "spec.servers.expect"
	n, expect := len(known.list), v.Spec.Servers.Expect
	// Entries with a name and an address are an inventory, not corrections of metadata.
	inventory := n > 1 && !slices.ContainsFunc(known.list, func(s knownServer) bool { return s.Hostname == "" || !s.node.IsValid() })
	switch {
	case v.formed || !inventory:
	case n > expect:
		v.warnf(at, "use "+strconv.Itoa(n)+", or boot the other servers later with `userdata render --join`",
			"spec.static describes %d servers, but only %s expected; surplus servers need approval to join, and can cause a split brain while the cluster forms", n, are(expect, "server"))
	case n < expect:
		v.warnf(at, fmt.Sprintf("use %d, or add the other servers to spec.static", max(n, v.Spec.Servers.ControlPlanes)),
			"%d servers are expected, but spec.static describes only %d; servers that do not exist count as absent in the vote", expect, n)
	}
	k := v.Spec.Kubernetes
	for i, p := range k.PodSubnets {
		if room := nodeCapacity(p, k.NodeMask(p)); n > room && v.Spec.Network.PodNetwork != PodNetworkCalico {
			v.warnf(index("spec.kubernetes.podSubnets", i), "remove servers from spec.static, or use a larger range in a new cluster",
				"%s has room for %s, but spec.static describes %d servers; pods cannot start on the others", p, count(room, "node"), n)
		}
	}
}
