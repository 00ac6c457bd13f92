// Package hostfirewall opens the cluster's ports in a distribution's firewall: ufw or firewalld.
//
// It reads the firewall's configuration files, which the agent's sandbox allows, and computes the
// commands that add the missing rules. Running them requires root outside the sandbox.
package hostfirewall

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/plan"
)

// Rule allows incoming or forwarded traffic. An unset From or To matches every address of the
// other's family.
type Rule struct {
	Forward  bool                `json:"forward,omitempty"`
	From     netip.Prefix        `json:"from,omitzero"`
	To       netip.Prefix        `json:"to,omitzero"`
	Protocol string              `json:"protocol,omitempty"` // tcp or udp; "" for all traffic
	Ports    []cluster.PortRange `json:"ports,omitempty"`    // sorted
	// SourcePort replaces Ports in a rule for replies that connection tracking does not recognise.
	SourcePort uint16 `json:"sourcePort,omitempty"`
}

// Validate rejects a rule that ufw or firewalld cannot express.
func (r Rule) Validate() error {
	switch {
	case !r.From.IsValid() && !r.To.IsValid():
		return errors.New("the rule has neither a source nor a destination")
	case r.From.IsValid() && r.To.IsValid() && r.From.Addr().Is4() != r.To.Addr().Is4():
		return fmt.Errorf("the rule mixes address families: %s and %s", r.From, r.To)
	case r.Protocol != "" && r.Protocol != "tcp" && r.Protocol != "udp":
		return fmt.Errorf("invalid protocol %.20q: expected tcp or udp", r.Protocol)
	case (r.Protocol == "") != (len(r.Ports) == 0 && r.SourcePort == 0), len(r.Ports) > 0 && r.SourcePort != 0:
		return errors.New("a rule with a protocol must have either ports or a source port")
	case slices.ContainsFunc(r.Ports, func(p cluster.PortRange) bool { return p.First == 0 || p.Last < p.First }):
		return fmt.Errorf("invalid ports %v", r.Ports)
	}
	return nil
}

func (r Rule) isIPv6() bool { return cmp.Or(r.From, r.To).Addr().Is6() }

const bgpPort, mdnsPort, metalLBPort = 179, 5353, 7946

// Rules returns what a server must accept. The sources are those of muster's own firewall.
func Rules(spec cluster.Spec, d device.Device) (rules []Rule) {
	f := plan.FirewallFor(spec, d)
	if f.MembersOnly { // these rules cannot follow the members, so muster's own table selects the sources
		f.Trusted = []netip.Prefix{netip.PrefixFrom(netip.IPv4Unspecified(), 0), netip.PrefixFrom(netip.IPv6Unspecified(), 0)}
	}
	ipv6Pods := slices.ContainsFunc(spec.Kubernetes.PodSubnets, func(p netip.Prefix) bool { return p.Addr().Is6() })
	ipv6Address := slices.ContainsFunc(d.Addresses, func(a device.Address) bool { return a.Prefix.Addr().Is6() })
	ipv6 := ipv6Pods || ipv6Address
	allow := func(from []netip.Prefix, to netip.Prefix, protocol string, ports []cluster.PortRange) {
		for _, p := range from {
			if len(ports) > 0 && (ipv6 || p.Addr().Is4()) && (!to.IsValid() || to.Addr().Is4() == p.Addr().Is4()) {
				rules = append(rules, Rule{From: p.Masked(), To: to, Protocol: protocol, Ports: mergePorts(ports)})
			}
		}
	}
	var anywhere netip.Prefix

	tcp := slices.Concat(f.Guarded, []cluster.PortRange{f.NodePorts})
	udp := slices.Concat(f.UDP, f.Tunnels, []cluster.PortRange{f.NodePorts})
	if slices.ContainsFunc(spec.Discovery, func(d cluster.Discovery) bool { return d.Multicast }) {
		udp = append(udp, port(mdnsPort)...)
		for _, p := range f.Trusted { // multicast queries get unicast replies
			if ipv6 || p.Addr().Is4() {
				rules = append(rules, Rule{From: p, Protocol: "udp", SourcePort: mdnsPort})
			}
		}
	}
	switch spec.Network.BGP.Services {
	case cluster.ServicesCalico: // its nodes also peer with each other
		tcp = append(tcp, port(bgpPort)...)
	case cluster.ServicesMetalLB: // its speakers gossip
		tcp, udp = append(tcp, port(metalLBPort)...), append(udp, port(metalLBPort)...)
	}
	allow(f.Trusted, anywhere, "tcp", tcp)
	allow(f.Trusted, anywhere, "udp", udp)
	for _, to := range f.BeatsTo {
		rules = append(rules, Rule{To: single(to), Protocol: "udp", Ports: port(f.BeatPort)})
	}

	// muster's speaker and kube-vip only dial out, but the others accept sessions from the routers.
	if slices.Contains([]string{cluster.ServicesCalico, cluster.ServicesCilium, cluster.ServicesMetalLB}, spec.Network.BGP.Services) {
		for _, n := range d.BGPNeighbors {
			for _, router := range n.PeerIPs {
				allow([]netip.Prefix{single(router)}, anywhere, "tcp", port(bgpPort))
			}
		}
	}
	if _, private := d.Private(6); ipv6Pods && ipv6Address && !private { // the tunnels run between public addresses
		allow([]netip.Prefix{netip.PrefixFrom(netip.IPv6Unspecified(), 0)}, anywhere, "udp", f.Tunnels)
	}
	if f.AnyAddress {
		allow(f.APIServerFrom, anywhere, "tcp", port(plan.APIServerPort))
	} else {
		for _, a := range f.APIServer {
			allow(f.APIServerFrom, single(a), "tcp", port(plan.APIServerPort))
		}
	}
	for _, o := range f.Allow {
		for _, protocol := range []string{"tcp", "udp"} {
			allow(o.From, anywhere, protocol, []cluster.PortRange{{First: o.Port, Last: o.Last()}})
		}
	}
	// Service addresses need no rules: kube-proxy translates them before the firewall's filter.
	for _, pods := range spec.Kubernetes.PodSubnets {
		rules = append(rules, Rule{From: pods}, Rule{Forward: true, From: pods}, Rule{Forward: true, To: pods})
	}
	return rules
}

func port(p uint16) []cluster.PortRange { return []cluster.PortRange{{First: p, Last: p}} }

func single(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) }

// mergePorts sorts ranges and joins adjacent ones, because a ufw rule holds at most 15 ports.
func mergePorts(ports []cluster.PortRange) (merged []cluster.PortRange) {
	for _, p := range slices.SortedFunc(slices.Values(ports), func(a, b cluster.PortRange) int { return cmp.Compare(a.First, b.First) }) {
		if n := len(merged); n > 0 && int(p.First) <= int(merged[n-1].Last)+1 {
			merged[n-1].Last = max(merged[n-1].Last, p.Last)
		} else {
			merged = append(merged, p)
		}
	}
	return merged
}

// formatPorts writes each range with a separator between its first and last port.
func formatPorts(ports []cluster.PortRange, separator string) (words []string) {
	for _, p := range ports {
		word := strconv.Itoa(int(p.First))
		if p.Last != p.First {
			word += separator + strconv.Itoa(int(p.Last))
		}
		words = append(words, word)
	}
	return words
}

// includesPort reports whether a list such as 22,9000:9999 or 9000-9999 includes a port.
func includesPort(list string, port uint16) bool {
	for item := range strings.SplitSeq(strings.ReplaceAll(list, "-", ":"), ",") {
		from, to, _ := strings.Cut(item, ":")
		first, err := strconv.Atoi(from)
		last, _ := strconv.Atoi(to)
		if err == nil && first <= int(port) && int(port) <= max(first, last) {
			return true
		}
	}
	return false
}
