package cluster

import (
	"fmt"
	"net/netip"
	"slices"
)

// Firewall restricts access to the Kubernetes and muster ports: 6443, 10250, 2379-2381, the
// ports in spec.ports, and NodePorts. These ports remain open to private ranges (RFC 1918, RFC
// 4193), podSubnets, and the ranges configured in this section. Other ports are not affected.
// With `nodeAddress: public`, the members' addresses take the place of the private ranges.
type Firewall struct {
	// Mode enables or disables the firewall. If set to `auto`, the firewall is enabled if the
	// server has a public address and its other addresses are in private ranges. With
	// `nodeAddress: public`, it is always enabled.
	Mode string `yaml:"mode,omitempty" allowed:"auto on off"`
	// Trusted lists additional ranges that can access all protected ports. If the servers' network
	// is not in a private range, it must be listed.
	Trusted []netip.Prefix `yaml:"trusted,omitempty"`
	// APIServerFrom lists the ranges that can access port 6443 on the Elastic IPs, or on all
	// addresses if the endpoint is external or local, or is a server's public node address. Workers
	// with a public default route connect from their public addresses. Default: all sources, but
	// none for a local endpoint with private node addresses.
	APIServerFrom []netip.Prefix `yaml:"apiServerFrom,omitempty"`
	// Allow opens individual protected ports, usually NodePorts, to additional ranges.
	Allow []Opening `yaml:"allow,omitempty"`
	// Metadata restricts access to the metadata service, which serves the user-data, including the
	// cluster secret. If set to `root`, only processes running as root have access. By default,
	// every process on the server has access, including hostNetwork pods, because cloud controllers
	// require it. Other pods also have access on servers where the firewall is disabled. Agents
	// from the first muster release cannot read a file that sets this key.
	Metadata string `yaml:"metadata,omitempty" allowed:"root"`
}

// MetadataRoot is the one value of Firewall.Metadata.
const MetadataRoot = "root"

// Opening is a firewall rule that opens a port or port range to additional sources.
type Opening struct {
	// Port is a protected port, or the first port of a range.
	Port uint16 `yaml:"port" required:"true" example:"30443"`
	// Through is the last port of the range.
	Through uint16 `yaml:"through,omitempty"`
	// From lists the allowed source ranges. Use 0.0.0.0/0 and ::/0 to allow all sources.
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
	v.publicNodes()
	f := v.Spec.Network.Firewall
	if f.Mode == FirewallOff {
		for key, n := range map[string]int{".allow": len(f.Allow), ".apiServerFrom": len(f.APIServerFrom), ".trusted": len(f.Trusted), ".metadata": len(f.Metadata)} {
			if n > 0 {
				v.errorf(at+key, `remove it, or set spec.network.firewall.mode: "on"`, "cannot be set when the firewall mode is off")
			}
		}
		return
	}
	v.sources(at+".trusted", f.Trusted)
	for i, p := range f.Trusted {
		if p.IsValid() && p.Bits() == 0 {
			v.errorf(index(at+".trusted", i), "remove it, or use your servers' ranges; mode: off disables the firewall", "%s matches every address, which effectively disables the firewall", p)
		}
	}
	v.sources(at+".apiServerFrom", f.APIServerFrom)
	if len(f.APIServerFrom) > 0 && v.Spec.Kubernetes.Endpoint.Address == "" && !v.Spec.Network.PublicNodes() && v.fine("spec.kubernetes.endpoint") {
		v.errorf(at+".apiServerFrom", "remove it, or open port 6443 with network.firewall.allow", "has no effect without an endpoint")
	}
	guarded := append(v.Spec.Ports.GuardedPorts(), NodePorts)
	for i, o := range f.Allow {
		v.opening(index(at+".allow", i), o, guarded)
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

func (v *validator) opening(path string, o Opening, guarded []PortRange) {
	v.sources(path+".from", o.From)
	if o.Port == 0 || !v.fine(path+".through") {
		return
	}
	if o.Through != 0 && o.Through < o.Port {
		v.errorf(path+".through", fmt.Sprintf("remove it, or set %s.port: %d and use %d", path, o.Through, o.Port), "%d is lower than the first port, %d", o.Through, o.Port)
		return
	}
	next := int(o.Port) // the first port that no range has yet
	for _, g := range guarded {
		if int(g.First) <= next && next <= int(g.Last) {
			next = int(g.Last) + 1
		}
	}
	if next > int(o.Last()) {
		return
	}
	hint := "remove " + path
	if next > int(o.Port) {
		hint = fmt.Sprintf("set %s.through: %d", path, next-1)
		if v.values[path+".port"] == v.values[path+".through"] { // written as FIRST-LAST
			hint = fmt.Sprintf("use %d-%d", o.Port, next-1)
		}
	}
	v.errorf(path+".port", hint+"; the protected ports are 6443, 10250, 2379 to 2381, the ports in spec.ports, and 30000 to 32767", "port %d is not protected by the firewall, so it needs no rule", next)
}
