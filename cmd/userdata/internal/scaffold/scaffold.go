// Package scaffold generates the cluster file that `userdata init` writes.
package scaffold

import (
	"bytes"
	"cmp"
	_ "embed"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"text/template"

	"github.com/mustermetal/muster/cmd/userdata/internal/inventory"
	"github.com/mustermetal/muster/pkg/cluster"
)

// Options describe the user's site. Only Name, ID and AgentFrom are required.
type Options struct {
	Name, ID string
	// Platform defaults to static with an inventory, and to packet without one, or to auto for a LAN.
	Platform  string
	Inventory []inventory.Server
	// Servers and ControlPlanes are derived if they are 0.
	Servers, ControlPlanes int
	Serve, Endpoint        string // host:port
	AgentFrom              string
	Architecture           string // empty for all
	SSHKeys                []string
	// VIPs and Pool are addresses in the servers' subnet. The first VIP is the endpoint.
	VIPs []netip.Addr
	Pool []Range
	// NodePool adds a pool with the nodes' own addresses.
	NodePool bool
}

// File is a generated cluster file.
type File struct {
	Text     []byte
	Warnings []string
}

// Platforms are the values of spec.platform.
var Platforms = []string{
	cluster.PlatformStatic, cluster.PlatformNoCloud, cluster.PlatformCloudInit, cluster.PlatformPacket, cluster.PlatformEC2,
	cluster.PlatformOpenStack, cluster.PlatformVultr, cluster.PlatformHetzner, cluster.PlatformLatitude, cluster.PlatformAuto,
}

//go:embed cluster.yaml.tmpl
var source string

var layout = template.Must(template.New("cluster").Funcs(template.FuncMap{"quote": strconv.Quote, "list": list[string], "ranges": list[netip.Prefix]}).Parse(source))

// list returns a YAML list of quoted values, so that a name such as 007 or null remains a string.
func list[T any](values []T) string {
	var quoted []string
	for _, v := range values {
		quoted = append(quoted, strconv.Quote(fmt.Sprint(v)))
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}

// site is the template's data.
type site struct {
	Options
	File
	Examples       []int // numbers of the placeholder entries in spec.static
	Eligible       []string
	AllWorkloads   bool
	IPv6           bool
	Discovery      []string
	Pods, Services []netip.Prefix // the first family first
	Public         bool           // the servers have only public addresses
	AlsoPublic     bool           // each server has a public and a private address
	ElasticIP      string         // host prefix of the endpoint, if the control planes announce it
	Trusted        []string
	ForceFirewall  bool
}

// New generates a cluster file. Its errors are about the options, and name the flags of `userdata init`.
func New(o Options) (File, error) {
	s := site{Options: o}
	if err := s.count(); err != nil {
		return File{}, err
	}
	switch {
	case o.Platform != "":
	case o.Inventory != nil:
		s.Platform = cluster.PlatformStatic
	case len(o.onLink()) > 0 || o.NodePool:
		s.Platform = cluster.PlatformAuto
	case o.Serve == "" && o.Endpoint == "":
		return s.rack()
	default:
		s.Platform = cluster.PlatformPacket
	}
	if err := cmp.Or(s.describeServers(), s.checkLink(), s.chooseRanges()); err != nil {
		return File{}, err
	}
	s.chooseEndpoint()
	var text bytes.Buffer
	err := layout.Execute(&text, s)
	s.Text = text.Bytes()
	return s.File, err
}

// rack returns the example of a Metal-style rack, with the agent's source and the SSH keys filled in.
func (s *site) rack() (File, error) {
	var agent bytes.Buffer
	err := layout.ExecuteTemplate(&agent, "agent", s)
	s.Text = bytes.Replace(cluster.Template(s.Name, s.ID, s.Servers, s.ControlPlanes), []byte("    from: local"), agent.Bytes(), 1)
	return s.File, err
}

// count derives the number of servers and control planes, and which servers are eligible.
func (s *site) count() error {
	if n := len(s.Inventory); n > 0 && s.Servers != 0 && s.Servers != n {
		return fmt.Errorf("--servers is %d, but the inventory lists %d; omit --servers", s.Servers, n)
	}
	s.Servers = cmp.Or(s.Servers, len(s.Inventory), 5)
	var marked, unmarked []string
	for _, server := range s.Inventory {
		if server.ControlPlane {
			marked = append(marked, server.Name)
			s.AllWorkloads = s.AllWorkloads || server.Worker
		} else if !server.Worker {
			unmarked = append(unmarked, server.Name)
		}
	}
	eligible, wanted := s.Servers, min(s.Servers, 3)
	switch {
	case len(marked) > 0:
		s.Eligible, eligible, wanted = marked, len(marked), min(len(marked), 7)
	case len(unmarked) > 0:
		s.Eligible, eligible, wanted = unmarked, len(unmarked), min(len(unmarked), 3)
	case s.Inventory != nil:
		return errors.New("every server in the inventory is a worker; assign the control-plane role to 1 or 3 servers")
	}
	if s.ControlPlanes > eligible && s.Inventory != nil {
		return fmt.Errorf("--control-planes is %d, but the number of eligible servers in the inventory is %d; change the roles, or omit --control-planes", s.ControlPlanes, eligible)
	}
	if s.ControlPlanes == 0 {
		s.ControlPlanes = wanted - (wanted+1)%2
		if s.ControlPlanes < len(marked) {
			s.Warnings = append(s.Warnings, fmt.Sprintf("the inventory lists %d control planes, but etcd works best with 1, 3, 5 or 7 members; the cluster will have %d, and the rest will be workers", len(marked), s.ControlPlanes))
		}
	}
	if eligible == s.Servers {
		s.Eligible = nil
	}
	s.AllWorkloads = s.AllWorkloads || s.Servers == s.ControlPlanes
	return nil
}

// describeServers derives the address family, discovery and firewall settings from the inventory.
func (s *site) describeServers() error {
	if s.Inventory == nil && s.Platform == cluster.PlatformStatic {
		if s.Servers > 99 {
			return fmt.Errorf("--platform static requires an entry for each of the %d servers; list them with --inventory", s.Servers)
		}
		for i := range s.Servers {
			s.Examples = append(s.Examples, i+1)
		}
	}
	s.Public = s.Inventory != nil && !slices.ContainsFunc(s.Inventory, inventory.Server.HasPrivate)
	s.AlsoPublic = s.Inventory != nil && !s.Public && !slices.ContainsFunc(s.Inventory, func(server inventory.Server) bool {
		return !slices.ContainsFunc(server.Addresses, func(a cluster.StaticAddress) bool { return a.Public })
	})
	lacks := func(ipv6 bool) int {
		return slices.IndexFunc(s.Inventory, func(server inventory.Server) bool {
			_, ok := server.NodeAddress(ipv6)
			return !ok
		})
	}
	no4, no6 := lacks(false), lacks(true)
	if no4 >= 0 && no6 >= 0 {
		kind := map[bool]string{false: cluster.AddressPrivate, true: cluster.AddressPublic}[s.Public]
		return fmt.Errorf("%s has no %s IPv4 address and %s has no %[2]s IPv6 address; give all servers in the inventory an address in the same family", s.Inventory[no4].Name, kind, s.Inventory[no6].Name)
	}
	s.IPv6 = no4 >= 0
	if lan := s.onLink(); s.Inventory == nil && len(lan) > 0 {
		s.IPv6 = !slices.ContainsFunc(lan, func(r Range) bool { return r.First.Is4() })
	}
	var eligible, others []string
	for _, server := range s.Inventory {
		a, _ := server.NodeAddress(s.IPv6)
		if slices.Contains(s.Eligible, server.Name) {
			eligible = append(eligible, a.String())
		} else {
			others = append(others, a.String())
		}
		s.trust(server)
	}
	// One running server is enough for discovery, and a control plane has to boot in any case.
	s.Discovery = slices.Concat(eligible, others)[:min(len(s.Inventory), 7)]
	return nil
}

// chooseEndpoint decides how clients reach the API server if --endpoint is not set. If it leaves
// Endpoint empty, the endpoint is local, except for a single control plane in a rack with BGP.
func (s *site) chooseEndpoint() {
	if len(s.VIPs) > 0 {
		s.Endpoint = netip.AddrPortFrom(s.VIPs[0], 6443).String()
	}
	if s.Endpoint != "" || s.ControlPlanes == 1 || !s.UsesBGP() {
		return
	}
	example := netip.MustParseAddr("198.51.100.92")
	if s.IPv6 {
		example = netip.MustParseAddr("2001:db8::92")
	}
	s.Endpoint = netip.AddrPortFrom(example, 6443).String()
	s.ElasticIP = netip.PrefixFrom(example, example.BitLen()).String()
}

// OnLAN reports whether the options show that the servers share a layer 2 network.
func (s site) OnLAN() bool { return len(s.onLink()) > 0 }

// UsesBGP reports whether the site is a rack whose metadata has everything that BGP needs.
func (s site) UsesBGP() bool { return s.Platform == cluster.PlatformPacket && !s.OnLAN() && !s.Public }

// KubernetesVersion returns the version in cluster.Template, so that every variant has the same one.
func (site) KubernetesVersion() string {
	c, _ := cluster.Parse("", cluster.Template("example", "", 1, 1))
	return c.Spec.Kubernetes.Version
}
