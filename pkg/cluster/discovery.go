package cluster

import (
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// Discovery is a method for discovering other servers. Exactly one field must be set.
type Discovery struct {
	// Static lists private addresses of founding servers. At least one of these servers must boot,
	// so list several.
	Static []netip.Addr `yaml:"static,omitempty"`
	// Subnet is a range in which every address is probed: either a CIDR such as 10.99.14.0/24, or
	// `private` for the server's private networks, as reported by the platform and the network
	// interfaces. Limited to 4,096 addresses.
	Subnet string `yaml:"subnet,omitempty"`
	// DNS is a DNS name whose A and AAAA records point to servers. If the name begins with an
	// underscore, such as _muster._udp.example.net, SRV records are used.
	DNS string `yaml:"dns,omitempty"`
	// Multicast enables mDNS discovery on the interface that has the private address. It only
	// finds servers on the same layer 2 network.
	Multicast bool      `yaml:"multicast,omitempty"`
	PacketAPI PacketAPI `yaml:"packetAPI,omitempty"`
	// EIP reads a control plane's private address from the API server certificate at kubernetes.endpoint. Only for
	// servers that join an existing cluster.
	EIP bool `yaml:"eip,omitempty"`
}

// PacketAPI discovers a project's devices through an API compatible with Packet and Equinix
// Metal. It requires a read-only token, which is included in the user-data.
type PacketAPI struct {
	// URL is the base URL of the API. Devices are listed at URL/projects/PROJECT/devices.
	URL string `yaml:"url" required:"true" example:"https://api.example.net/metal/v1"`
	// Project is the project ID.
	Project string `yaml:"project" required:"true" example:"93125c2a-8b78-4d4f-a3c4-7367d6b7cca8"`
	// Tag limits discovery to devices with this tag.
	Tag string `yaml:"tag,omitempty"`
	// Metro limits discovery to devices in this metro.
	Metro string `yaml:"metro,omitempty"`
}

// SubnetPrivate is the value of Discovery.Subnet for the server's own networks.
const SubnetPrivate = "private"

// SubnetMost is how many addresses discovery by subnet asks at most: at its rate
// that many take less than a minute.
const SubnetMost = 4096

// PacketAPIs are the lists of devices that discovery reads.
func (s Spec) PacketAPIs() []PacketAPI {
	var out []PacketAPI
	for _, d := range s.Discovery {
		if d.PacketAPI != (PacketAPI{}) {
			out = append(out, d.PacketAPI)
		}
	}
	return out
}

// ParseToken reads the file of a token: the one line that is neither empty nor a
// comment. Its errors never show the value.
func ParseToken(data []byte) (Secret, error) {
	line, err := onlyLine(data)
	if err != nil {
		return "", fmt.Errorf("the token file %w", err)
	}
	return Secret(line), checkToken(Secret(line))
}

// checkToken refuses what no HTTP header can carry.
func checkToken(token Secret) error {
	const most = 1024
	if n := len(token.Reveal()); n > most || strings.ContainsFunc(token.Reveal(), func(r rune) bool { return r <= ' ' || r > '~' }) {
		return errors.New("the token contains spaces or characters that are invalid in an HTTP header; expected only the token issued by the API")
	}
	return nil
}

// ways are the keys of Discovery that are set.
func (d Discovery) ways() []string {
	var out []string
	for _, way := range []struct {
		name string
		set  bool
	}{
		{"static", len(d.Static) > 0}, {"subnet", d.Subnet != ""}, {"dns", d.DNS != ""}, {"multicast", d.Multicast},
		{"packetAPI", d.PacketAPI != (PacketAPI{})}, {"eip", d.EIP},
	} {
		if way.set {
			out = append(out, way.name)
		}
	}
	return out
}

func (v *validator) discovery() {
	const at = "spec.discovery"
	var all []string // static addresses
	var ways []string
	seen := map[netip.Addr]bool{}
	for i, d := range v.Spec.Discovery {
		p := index(at, i)
		set := d.ways()
		ways = append(ways, set...)
		switch {
		case len(set) > 1:
			v.errorf(p, "move "+p+"."+set[len(set)-1]+" to a separate element", "combines %s; only one method is allowed per element", strings.Join(set, " and "))
		case len(set) == 0 && v.fine(p+".packetAPI") && v.fine(p+".subnet") && v.fine(p+".dns"):
			hint := "set " + p + ".subnet: private, or set one of static, dns, multicast, packetAPI and eip"
			if v.Spec.Network.PublicNodes() {
				hint = "set " + p + ": " + v.unlistedMethod() + ", or list public addresses of servers in its static key"
			}
			v.missing(p+".static", hint)
		}
		v.subnet(p+".subnet", d.Subnet)
		v.dnsName(p+".dns", d.DNS)
		v.packetAPI(p+".packetAPI", d.PacketAPI)
		if d.EIP && v.Spec.Kubernetes.Endpoint.Address == "" {
			v.errorf(p+".eip", "set "+p+": "+v.unlistedMethod()+", or set "+endpointKey+" to the cluster's endpoint", "requires kubernetes.endpoint to be set")
		}
		for j, a := range d.Static {
			v.staticSeed(fmt.Sprintf("%s.static[%d]", p, j), a, seen[a])
			seen[a] = true
			all = append(all, a.String())
		}
	}
	v.enoughDiscovery(at, ways, all)
}

func (v *validator) staticSeed(p string, a netip.Addr, twice bool) {
	if !isUnicast(a) {
		v.errorf(p, "remove it, or use the private address of a founding server", "%s is not a valid server address", a)
	}
	if twice {
		v.errorf(p, "remove the duplicate", "%s is listed twice", a)
	}
	v.example(p, a)
}

// enoughDiscovery says whether servers can find each other at all.
func (v *validator) enoughDiscovery(at string, ways, static []string) {
	n := v.Spec.Servers.Expect
	others := slices.ContainsFunc(ways, func(w string) bool { return w != "static" && w != "eip" })
	switch {
	case len(v.Spec.Discovery) == 0 && v.Spec.Join.CA != "":
		v.missing(at, v.discoveryHint()+"; a joining server needs it to find the cluster")
	case len(v.Spec.Discovery) == 0 && n > 1:
		v.missing(at, fmt.Sprintf("%s; %d servers need it to find each other", v.discoveryHint(), n))
	case len(ways) > 0 && len(static) == 0 && !others && v.Spec.Join.CA == "" && n > 1 && !v.Spec.Kubernetes.Endpoint.Local: // localEndpoint reports eip
		v.errorf(at, "add "+v.unlistedMethod()+" to "+at+", or list the servers' addresses with the static method", "the eip method only discovers an existing cluster; founding servers cannot use it to find each other")
	case len(static) == 1 && n > 2 && !others && v.whole(at):
		v.warnf(at, "list private addresses of more founding servers", "if %s does not boot, the other servers cannot discover each other", static[0])
	}
}

// unlistedMethod is a discovery method that needs no list of addresses, and suits the node addresses.
func (v *validator) unlistedMethod() string {
	if v.Spec.Network.PublicNodes() {
		return "{dns: servers}"
	}
	return "{subnet: private}"
}

// discoveryHint proposes the servers in spec.static, if the file has their addresses.
func (v *validator) discoveryHint() string {
	var nodes []netip.Addr
	for _, s := range v.Spec.knownServers().list {
		if a := s.node.Addr(); isUnicast(a) && len(nodes) < 3 && v.Spec.Join.CA == "" {
			nodes = append(nodes, a)
		}
	}
	if len(nodes) < 2 && v.Spec.Network.PublicNodes() {
		return "set spec.discovery: [{dns: servers}], or list public addresses of servers in its static key; the DNS name must resolve to the servers"
	} else if len(nodes) < 2 {
		return "set spec.discovery: [{subnet: private}], or list private addresses of servers in its static key"
	}
	return "set spec.discovery: [{static: " + addressList(nodes) + "}]"
}

func (v *validator) subnet(p, subnet string) {
	if subnet == "" || subnet == SubnetPrivate {
		return
	}
	prefix, err := netip.ParsePrefix(subnet)
	switch {
	case err != nil:
		hint := use(nearPrefix(p, subnet), "use private, or a range such as 10.99.14.0/24")
		v.errorf(p, hint, "%q is not a valid CIDR", abbreviate(subnet))
	case prefix != prefix.Masked():
		v.errorf(p, "use "+prefix.Masked().String(), "%s has host bits set", prefix)
	case prefix.Addr().BitLen()-prefix.Bits() > 12: // 1<<12 is SubnetMost
		v.errorf(p, resized(prefix, prefix.Addr().BitLen()-12)+", or the part of the range that has the servers; each element can cover one such part", "%s has too many addresses to probe: the limit is %d", prefix, SubnetMost)
	default:
		v.example(p, prefix.Addr())
	}
}

// dnsLabels are labels of a host name; SRV names begin theirs with an underscore.
var dnsLabels = regexp.MustCompile(`^(_?[A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?\.)*[A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?\.?$`)

func (v *validator) dnsName(p, name string) {
	if name == "" {
		return
	}
	if _, err := netip.ParseAddr(name); err == nil {
		v.errorf(p, "set "+parent(p)+": {static: ["+yamlWord(name)+"]}", "%s is an IP address, expected a DNS name", name)
	} else if len(name) > 253 || !dnsLabels.MatchString(name) {
		v.errorf(p, use(or(keepIf(func(host string) bool { return len(host) <= 253 && dnsLabels.MatchString(host) }, hostPart(name)), nearDomain(name)), "for example k8s.example.net, or _muster._udp.example.net for SRV records"), "%q is not a valid DNS name", abbreviate(name))
	}
}

func (v *validator) packetAPI(p string, api PacketAPI) {
	if api == (PacketAPI{}) {
		return
	}
	u, err := url.Parse(api.URL)
	switch {
	case api.URL == "": // said to be missing
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery != "" || u.Fragment != "":
		v.errorf(p+".url", use(nearURL(api.URL, "https", "http"), "for example https://api.example.net/metal/v1"), "%q must be an http or https URL with a host and no credentials, query or fragment", abbreviate(api.URL))
	case u.Scheme == "http":
		v.warnf(p+".url", use(nearURL(api.URL, "https"), "use an https URL"), "sends the token over the network unencrypted")
	}
	if api.Project != "" && url.PathEscape(api.Project) != api.Project {
		v.errorf(p+".project", "use the project's ID, not its name", "%q is not a valid project ID", abbreviate(api.Project))
	}
	v.warnf(p, "use a read-only token that is limited to this project", "the token is stored in the user-data, where anyone with access to the metadata service can read it")
}
