// Package inventory reads a list of servers from a CSV file, as spreadsheets export it.
package inventory

import (
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/name"
)

const (
	maxCell    = 1024 // bytes in a list of addresses
	maxServers = 1000 // the limit of spec.servers.expect
	maxErrors  = 10
)

// Inventory is the content of an inventory file.
type Inventory struct {
	Servers []Server
	// Warnings describe the parts of the file that are not used.
	Warnings []string
}

// Server is one row of an inventory.
type Server struct {
	Name string
	Row  int // as a spreadsheet shows it
	// Addresses has the private addresses first. An address without a prefix length is a /32 or /128,
	// which the agent completes from the kernel.
	Addresses []cluster.StaticAddress
	MAC       string // lower case with colons, or empty
	// ControlPlane and Worker are the server's roles. A row can have both, or neither.
	ControlPlane, Worker bool
}

// HasPrivate reports whether the server has a private address. In an inventory, all servers do, or none.
func (s Server) HasPrivate() bool { return len(s.Addresses) > 0 && !s.Addresses[0].Public }

// NodeAddress returns the server's first private address in IPv4 or IPv6, or its first public one if
// it has no private address at all.
func (s Server) NodeAddress(ipv6 bool) (netip.Addr, bool) {
	for _, a := range s.Addresses {
		if a.Public != s.HasPrivate() && a.Address.Addr().Is6() == ipv6 {
			return a.Address.Addr(), true
		}
	}
	return netip.Addr{}, false
}

// Read parses an inventory. Errors name the file, and the row and column as a spreadsheet shows them.
func Read(file string, r io.Reader) (Inventory, error) {
	t, err := readTable(file, r)
	if err != nil {
		return Inventory{}, err
	}
	if len(t.rows) == 0 {
		return Inventory{}, fmt.Errorf("%s lists no servers; add one row per server below the header", file)
	}
	if len(t.rows) > maxServers {
		return Inventory{}, fmt.Errorf("%s lists %d servers, but at most %d can form a cluster; add the others later with userdata render --join", file, len(t.rows), maxServers)
	}
	p := parser{table: t, seen: map[string]int{}}
	if more := len(t.ignored) - maxErrors; more > 1 {
		t.ignored = append(t.ignored[:maxErrors], fmt.Sprintf("and %d more", more))
	}
	if len(t.ignored) > 0 {
		p.Warnings = append(p.Warnings, fmt.Sprintf("%s: ignoring these columns: %s", file, strings.Join(t.ignored, ", ")))
	}
	for _, row := range t.rows {
		p.Servers = append(p.Servers, p.server(row))
	}
	if i := slices.IndexFunc(p.Servers, Server.HasPrivate); i >= 0 {
		for j, s := range p.Servers {
			if len(s.Addresses) > 0 && !s.HasPrivate() {
				p.failf(t.rows[j], p.mainAddress(), `%s is a public address, but row %d has a private one, and all servers must use the same kind; add a private address to this cell or, if this address is on your internal network, move it to a column named "private address"`, s.Addresses[0].Address.Addr(), p.Servers[i].Row)
			}
		}
	}
	if more := len(p.errs) - maxErrors; more > 0 {
		p.errs = append(p.errs[:maxErrors], fmt.Errorf("%s: %d more errors", file, more))
	}
	if p.droppedGateway {
		p.Warnings = append(p.Warnings, file+": ignoring the gateways of addresses without a prefix length; to use them, add a netmask column or write addresses as 10.20.0.11/24")
	}
	return p.Inventory, errors.Join(p.errs...)
}

type parser struct {
	table
	Inventory
	errs           []error
	seen           map[string]int // the row of each name, address and MAC address
	droppedGateway bool
}

func (p *parser) failf(r row, f field, format string, args ...any) {
	p.errs = append(p.errs, fmt.Errorf("%s: row %d, column %s: %s", p.file, r.number, p.header.label(p.columns[f]), fmt.Sprintf(format, args...)))
}

func (p *parser) unique(r row, f field, kind, value string) {
	if first, used := p.seen[kind+value]; used {
		p.failf(r, f, "%s is already used in row %d; each %s must be unique", value, first, kind)
		return
	}
	p.seen[kind+value] = r.number
}

func (p *parser) server(r row) Server {
	if len(r.cells) > len(p.header.cells) && strings.Join(r.cells[len(p.header.cells):], "") != "" {
		p.errs = append(p.errs, fmt.Errorf("%s: row %d has more cells than the header; name every column, and quote cells that contain the separator", p.file, r.number))
		return Server{}
	}
	s := Server{Row: r.number, Name: strings.ToLower(strings.TrimSuffix(p.cell(r, nameField), "."))}
	if err := name.CheckNode(s.Name); err != nil {
		p.failf(r, nameField, "the name %s %v; use a hostname such as cp1", quote(s.Name), err)
	} else {
		p.unique(r, nameField, "name", s.Name)
	}
	s.Addresses = p.addresses(r)
	var err error
	if s.MAC, err = parseMAC(p.optional(r, macField)); err != nil {
		p.failf(r, macField, "%v", err)
	} else if s.MAC != "" {
		p.unique(r, macField, "MAC address", s.MAC)
	}
	if s.ControlPlane, s.Worker, err = parseRole(p.optional(r, roleField)); err != nil {
		p.failf(r, roleField, "%v", err)
	}
	return s
}

// list returns the values in a cell.
func (p *parser) list(r row, f field) []string {
	cell := p.optional(r, f)
	if len(cell) > maxCell {
		p.failf(r, f, "the cell exceeds the size limit of %d bytes; check for an unclosed quote", maxCell)
		return nil
	}
	return splitList(cell)
}

func (p *parser) addresses(r row) []cluster.StaticAddress {
	var private, public []cluster.StaticAddress
	before := len(p.errs)
	hasLength := map[netip.Addr]bool{}
	for _, f := range []field{privateField, addressField, publicField} {
		for _, text := range joinNetmasks(p.list(r, f)) {
			prefix, err := parseAddress(text)
			if err != nil {
				p.failf(r, f, "%v", err)
				continue
			}
			hasLength[prefix.Addr()] = strings.Contains(text, "/")
			p.unique(r, f, "address", prefix.Addr().String())
			if f == publicField || f == addressField && !device.IsPrivate(prefix.Addr()) {
				public = append(public, cluster.StaticAddress{Address: prefix, Public: true})
			} else {
				private = append(private, cluster.StaticAddress{Address: prefix})
			}
		}
	}
	switch {
	case len(p.errs) > before:
		return nil
	case len(private) == 0 && len(public) == 0:
		p.failf(r, p.mainAddress(), "the address is missing; enter the server's private address, such as 10.20.0.11/24")
		return nil
	}
	all := slices.Concat(private, public)
	p.applyNetmask(r, &all[0].Address)
	if p.optional(r, netmaskField) != "" {
		hasLength[all[0].Address.Addr()] = true
	}
	p.applyGateways(r, all, hasLength)
	return all
}

func (p *parser) applyNetmask(r row, address *netip.Prefix) {
	text := p.optional(r, netmaskField)
	if text == "" {
		return
	}
	switch prefix, ok := withNetmask(address.Addr(), text); {
	case !ok:
		p.failf(r, netmaskField, "%s is not a valid netmask for %s; use a form such as 24 or 255.255.255.0", quote(text), address.Addr())
	case !address.IsSingleIP() && prefix != *address:
		p.failf(r, netmaskField, "%s differs from the prefix length of %s; correct one of them", quote(text), address)
	case !isHost(prefix):
		p.failf(r, netmaskField, "%s cannot be a server's address; correct the address or the netmask", prefix)
	default:
		*address = prefix
	}
}

func (p *parser) applyGateways(r row, addresses []cluster.StaticAddress, hasLength map[netip.Addr]bool) {
	gateways := p.list(r, gatewayField)
	for _, text := range gateways {
		gateway, err := netip.ParseAddr(text)
		if err != nil || gateway.Zone() != "" {
			p.failf(r, gatewayField, "%s is not a valid IP address; use a form such as 10.20.0.1", quote(text))
			continue
		}
		sameFamily := func(a cluster.StaticAddress) bool { return a.Address.Addr().Is4() == gateway.Is4() }
		i := slices.IndexFunc(addresses, func(a cluster.StaticAddress) bool { return a.Address.Contains(gateway) })
		if i < 0 {
			only := !slices.ContainsFunc(gateways, func(other string) bool { return other != text && strings.Contains(other, ":") == gateway.Is6() })
			i = onLinkAddress(addresses, gateway, only)
			if i >= 0 && !gateway.IsLinkLocalUnicast() && !hasLength[addresses[i].Address.Addr()] {
				i = -1
			}
		}
		switch {
		case i >= 0 && addresses[i].Address.Addr() == gateway:
			p.failf(r, gatewayField, "%s is the server's own address; enter the router's address", gateway)
		case i >= 0:
			addresses[i].Gateway = gateway
		case slices.ContainsFunc(addresses, func(a cluster.StaticAddress) bool { return sameFamily(a) && a.Address.IsSingleIP() }):
			p.droppedGateway = true
		default:
			p.failf(r, gatewayField, "%s is not in the subnet of %s; correct the gateway or the prefix length", gateway, addresses[0].Address)
		}
	}
}

// hetznerGateway is a private address, but the gateway of public ones.
var hetznerGateway = netip.MustParseAddr("172.31.1.1")

// onLinkAddress returns the index of the address for a gateway outside all subnets, or -1. The only
// gateway of a family is that of the default route, which the public address has.
func onLinkAddress(addresses []cluster.StaticAddress, gateway netip.Addr, only bool) int {
	fits := func(a cluster.StaticAddress) bool {
		return a.Address.Addr().Is4() == gateway.Is4() && !a.Gateway.IsValid() && (a.Address.IsSingleIP() || gateway.IsLinkLocalUnicast())
	}
	public := slices.IndexFunc(addresses, func(a cluster.StaticAddress) bool { return a.Public && fits(a) })
	if public >= 0 && (only || gateway == hetznerGateway || gateway.IsGlobalUnicast() && !device.IsPrivate(gateway)) {
		return public
	}
	return slices.IndexFunc(addresses, fits)
}
