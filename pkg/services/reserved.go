package services

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
)

// Reserved is a range of ports that no Service may use at a node's address. kube-proxy would redirect them
// to the Service's pods, also for connections from the nodes themselves.
type Reserved struct {
	cluster.PortRange
	Protocol string // TCP or UDP; empty for all protocols
	For      string
}

// ReservedPorts lists the ports that the servers of a cluster depend on. It includes those of pod networks and
// speakers that the cluster file does not select, because users can install these themselves.
func ReservedPorts(spec cluster.Spec) []Reserved {
	var all []Reserved
	add := func(protocol string, first, last uint16, what string) {
		all = append(all, Reserved{cluster.PortRange{First: first, Last: last}, protocol, what})
	}
	add("TCP", 22, 22, "SSH")
	add("", cluster.NodePorts.First, cluster.NodePorts.Last, "NodePorts")
	for _, arg := range spec.Kubernetes.APIServer.ExtraArgs {
		if first, last, ok := parsePortRange(arg.Value); ok && arg.Name == "service-node-port-range" {
			add("", first, last, "NodePorts")
		}
	}
	for _, l := range spec.Listeners() {
		if l.PortRange != cluster.NodePorts {
			add(strings.ToUpper(l.Protocol), l.First, l.Last, l.Program)
		}
	}
	add("UDP", spec.Ports.LinkPort(), spec.Ports.LinkPort(), "muster")
	add("TCP", 10248, 10259, "Kubernetes components")
	add("UDP", 67, 68, "DHCP")
	add("UDP", 546, 547, "DHCPv6")
	add("TCP", 179, 179, "BGP")
	add("UDP", 3784, 3785, "BFD")
	add("UDP", 4784, 4784, "BFD")
	add("UDP", 4789, 4789, "VXLAN")
	add("UDP", 8472, 8472, "VXLAN")
	add("UDP", 6081, 6081, "Geneve")
	add("UDP", 51820, 51821, "WireGuard")
	add("UDP", 51871, 51871, "Cilium")
	add("TCP", 4240, 4240, "Cilium")
	add("TCP", 5473, 5473, "Calico")
	add("", 7946, 7946, "MetalLB")
	return all
}

// parsePortRange accepts the forms that kube-apiserver does: PORT, FIRST-LAST and FIRST+OFFSET.
func parsePortRange(text string) (first, last uint16, ok bool) {
	text = strings.TrimSpace(text)
	from, to, offset := strings.Cut(text, "+")
	if !offset {
		if from, to, ok = strings.Cut(text, "-"); !ok {
			to = from
		}
	}
	a, errFirst := strconv.ParseUint(from, 10, 16)
	b, errLast := strconv.ParseUint(to, 10, 16)
	if offset {
		b += a
	}
	if errFirst != nil || errLast != nil || b < a || b > 65535 {
		return 0, 0, false
	}
	return uint16(a), uint16(b), true
}

// reservedPort explains why a Service cannot use the nodes' addresses, or returns "".
func (r Rules) reservedPort(s *Service) string {
	for _, p := range s.Ports {
		for _, x := range r.Reserved {
			if x.First <= p.Number && p.Number <= x.Last && (x.Protocol == "" || x.Protocol == p.Protocol) {
				return fmt.Sprintf("port %d/%s is reserved for %s", p.Number, p.Protocol, x.For)
			}
		}
	}
	return ""
}
