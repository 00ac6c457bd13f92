package cluster

import (
	"net/netip"
	"slices"
)

// Firewall limits who may reach the ports of Kubernetes and muster: 6443, 10250,
// 2379-2381, those of spec.ports, and NodePorts. They stay open to private ranges (RFC
// 1918, RFC 4193), podSubnets, and the ranges listed here. All other ports are left
// alone.
type Firewall struct {
	// Mode is on, off, or auto: on if the server has a public address and its other
	// addresses are in private ranges.
	Mode string `yaml:"mode,omitempty" allowed:"auto on off"`
	// Trusted are more ranges that may reach every protected port. Servers whose own
	// network is not a private range must list it here.
	Trusted []netip.Prefix `yaml:"trusted,omitempty"`
	// APIServerFrom are the ranges that may reach port 6443 of the Elastic IPs, or of
	// every address with an external endpoint. Workers whose default route is public
	// connect from their public addresses. Default: all.
	APIServerFrom []netip.Prefix `yaml:"apiServerFrom,omitempty"`
	// Allow opens some of the protected ports, usually NodePorts, to more ranges.
	Allow []Opening `yaml:"allow,omitempty"`
	// Metadata is who may reach the metadata service, which hands out the user-data with
	// its secret. root: only processes of root. Default: every process on the server,
	// including pods with hostNetwork, because cloud controllers need it, and other pods
	// where ports are not protected. Agents of the first release cannot read a file with
	// this key.
	Metadata string `yaml:"metadata,omitempty" allowed:"root"`
}

// MetadataRoot is the one value of Firewall.Metadata.
const MetadataRoot = "root"

// Opening is a port, or a range of ports, that more ranges may reach.
type Opening struct {
	// Port is one of the protected ports, or the first of a range.
	Port uint16 `yaml:"port" required:"true" example:"30443"`
	// Through is the last port of the range.
	Through uint16 `yaml:"through,omitempty"`
	// From are the ranges that may reach it; 0.0.0.0/0 and ::/0 mean everyone.
	From []netip.Prefix `yaml:"from" required:"true" example:"[0.0.0.0/0]"`
}

// Modes of the firewall.
const (
	FirewallAuto = "auto"
	FirewallOn   = "on"
	FirewallOff  = "off"
)

// Last is the last port of an opening.
func (o Opening) Last() uint16 { return max(o.Port, o.Through) }

// PortRange is a port, or several in a row.
type PortRange struct{ First, Last uint16 }

// NodePorts are those that Kubernetes takes for Services.
var NodePorts = PortRange{30000, 32767}

// GuardedPorts are the ports that the firewall guards beside NodePorts, in order.
func (p Ports) GuardedPorts() []PortRange {
	var ports []PortRange
	for _, l := range p.Listeners() {
		if l.Guarded && l.PortRange != NodePorts && !slices.Contains(ports, l.PortRange) {
			ports = append(ports, l.PortRange)
		}
	}
	return ports
}

func (v *validator) firewall() {
	const at = "spec.network.firewall"
	f := v.Spec.Network.Firewall
	if f.Mode == FirewallOff {
		for key, n := range map[string]int{".allow": len(f.Allow), ".apiServerFrom": len(f.APIServerFrom), ".trusted": len(f.Trusted), ".metadata": len(f.Metadata)} {
			if n > 0 {
				v.errorf(at+key, "remove it, or set mode: on", "cannot be set when the firewall mode is off")
			}
		}
		return
	}
	v.sources(at+".trusted", f.Trusted)
	for i, p := range f.Trusted {
		if p.IsValid() && p.Bits() == 0 {
			v.errorf(index(at+".trusted", i), "set mode: off, or list your servers' ranges", "%s matches every address, which effectively disables the firewall", p)
		}
	}
	v.sources(at+".apiServerFrom", f.APIServerFrom)
	if len(f.APIServerFrom) > 0 && v.Spec.Kubernetes.Endpoint.Address == "" && v.fine("spec.kubernetes.endpoint") {
		v.errorf(at+".apiServerFrom", "remove it, or open port 6443 with network.firewall.allow", "has no effect without an endpoint")
	}
	for i, o := range f.Allow {
		v.opening(index(at+".allow", i), o)
	}
}

// sources checks a list of ranges that packets may come from.
func (v *validator) sources(path string, list []netip.Prefix) {
	for i, p := range list {
		if p.IsValid() && p != p.Masked() {
			v.errorf(index(path, i), "use "+p.Masked().String()+", or "+single(p.Addr()).String()+" for a single address", "%s has host bits set", p)
		}
	}
}

func (v *validator) opening(path string, o Opening) {
	v.sources(path+".from", o.From)
	if o.Port == 0 || !v.fine(path+".through") {
		return
	}
	if o.Through != 0 && o.Through < o.Port {
		v.errorf(path+".through", "use the last port of the range", "%d is lower than the first port, %d", o.Through, o.Port)
		return
	}
	guarded := append(v.Spec.Ports.GuardedPorts(), NodePorts)
	next := int(o.Port) // the first port that no range has yet
	for _, g := range guarded {
		if int(g.First) <= next && next <= int(g.Last) {
			next = int(g.Last) + 1
		}
	}
	if next > int(o.Last()) {
		return
	}
	v.errorf(path+".port", "the protected ports are 6443, 10250, 2379 to 2381, the ports in spec.ports, and 30000 to 32767", "port %d is not protected by the firewall, so it needs no rule", next)
}
