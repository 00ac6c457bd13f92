package cluster

import (
	"net"
	"net/netip"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/input"
)

// spellAddress takes a /32 or /128 for its address.
func spellAddress(text string) string {
	if p, err := input.Prefix(text); err == nil && p.IsSingleIP() {
		return p.Addr().String()
	}
	return text
}

// spellPrefix takes a netmask for a prefix length.
func spellPrefix(text string) string {
	if _, err := netip.ParsePrefix(text); err == nil {
		return text
	}
	if p, err := input.Prefix(text); err == nil {
		return p.String()
	}
	return text
}

// spellNetwork also takes a range that is exactly one prefix.
func spellNetwork(text string) string {
	if prefixes, _ := input.Range(text); len(prefixes) == 1 {
		return prefixes[0].String()
	}
	return spellPrefix(text)
}

func spellSubnet(text string) string { return spellNetwork(oneOf([]string{SubnetPrivate})(text)) }

// spellSingleIP is for keys that can only have a /32 or /128.
func spellSingleIP(text string) string {
	if a, err := netip.ParseAddr(text); err == nil && a.Zone() == "" {
		return single(a).String()
	}
	return spellPrefix(text)
}

// spellHostOrPrefix takes an address for a /32 or /128, unless it ends in zero: that is more
// likely a network whose prefix length was forgotten.
func spellHostOrPrefix(text string) string {
	if a, err := netip.ParseAddr(text); err == nil && (strings.HasSuffix(a.String(), ".0") || strings.HasSuffix(a.String(), "::")) {
		return text
	}
	return spellSingleIP(text)
}

// splitAddressList splits at spaces only between addresses, so not before a netmask or a wildcard
// mask, even a mistyped one.
func splitAddressList(text string) []string {
	return splitList(text, func(word string) bool {
		first, _, _ := strings.Cut(strings.ReplaceAll(word, "-", "/"), "/")
		a, err := netip.ParseAddr(first)
		return err == nil && !strings.HasSuffix(word, "-") && (word != first || a.AsSlice()[0] != 0 && a.AsSlice()[0] != 255)
	})
}

// spellPrefixLength takes /23 and 255.255.254.0 for 23.
func spellPrefixLength(text string) string {
	if p, err := input.Prefix("0.0.0.0/" + strings.TrimPrefix(text, "/")); err == nil && !isNumber(text) {
		return strconv.Itoa(p.Bits())
	}
	return ifValid(text, strings.TrimPrefix(text, "/"), isNumber)
}

// expandRanges splits a list, and replaces each range that expand returns anything for.
func expandRanges(text string, expand func([]netip.Prefix) []string) []string {
	var parts []string
	for _, part := range splitAddressList(text) {
		prefixes, _ := input.Range(part)
		if expanded := expand(prefixes); len(expanded) > 0 {
			parts = append(parts, expanded...)
		} else {
			parts = append(parts, part)
		}
		if len(parts) > maxExpanded+1 { // enough for decoder.canonical to refuse it
			break
		}
	}
	return parts
}

func splitRanges(text string) []string {
	return expandRanges(text, func(prefixes []netip.Prefix) (parts []string) {
		for _, p := range prefixes {
			parts = append(parts, p.String())
		}
		return parts
	})
}

// maxRangeAddresses is the largest number of servers.
const maxRangeAddresses = 1000

func splitAddresses(text string) []string { return expandRanges(text, addressesOf) }

// addressesOf lists the addresses of a range, or none if it has more than maxRangeAddresses.
func addressesOf(prefixes []netip.Prefix) []string {
	count := 0
	for _, p := range prefixes {
		count += 1 << min(p.Addr().BitLen()-p.Bits(), 16)
	}
	if count > maxRangeAddresses {
		return nil
	}
	var addresses []string
	for _, p := range prefixes {
		for a := p.Addr(); p.Contains(a); a = a.Next() {
			addresses = append(addresses, a.String())
		}
	}
	return addresses
}

// spellDiscovery makes one method of each prefix in {subnet: FIRST-LAST}.
func spellDiscovery(n *yaml.Node) []*yaml.Node {
	if len(n.Content) != 2 || valueIndex(n, "subnet") != 1 {
		return nil
	}
	var methods []*yaml.Node
	subnets := n.Content[1]
	if isWord(subnets) {
		for _, text := range splitRanges(subnets.Value) {
			methods = append(methods, withValue(n, 1, wordAt(subnets, text)))
		}
	}
	return methods
}

// startsWithAddress reports whether n is an address, with or without a prefix length or netmask.
func startsWithAddress(n *yaml.Node) bool {
	_, err := netip.ParsePrefix(spellSingleIP(n.Value))
	return isWord(n) && err == nil
}

func spellStaticAddress(n *yaml.Node) []*yaml.Node {
	if !startsWithAddress(n) {
		return nil
	}
	return []*yaml.Node{mappingAt(n, "address", n.Value)}
}

func spellElasticIP(n *yaml.Node) []*yaml.Node {
	if !startsWithAddress(n) {
		return nil
	}
	return []*yaml.Node{mappingAt(n, "address", n.Value, "on", OnControlPlanes)}
}

// spellOpening takes port: FIRST-LAST or FIRST:LAST for port and through.
func spellOpening(n *yaml.Node) []*yaml.Node {
	i := valueIndex(n, "port")
	if i < 0 || !isWord(n.Content[i]) || valueIndex(n, "through") >= 0 {
		return nil
	}
	ports := n.Content[i]
	first, last, _ := strings.Cut(strings.NewReplacer(" ", "", ":", "-", "–", "-").Replace(ports.Value), "-")
	if !isNumber(first) || !isNumber(last) {
		return nil
	}
	n = withValue(n, i, wordAt(ports, first))
	n.Content = append(n.Content, mappingAt(ports, "through", last).Content...)
	return []*yaml.Node{n}
}

func spellEndpoint(n *yaml.Node) *yaml.Node {
	word := func(text string) string {
		return endpointAddress(strings.TrimSpace(text), valueIndex(n, "external") >= 0)
	}
	if i := valueIndex(n, "address"); i >= 0 {
		return withValue(n, i, respelt(n.Content[i], word))
	}
	return respelt(n, word)
}

// endpointAddress takes an https URL, and a host without a port, for HOST:PORT.
func endpointAddress(text string, external bool) string {
	address := spellAddress(text)
	scheme, rest, isURL := strings.Cut(text, "://")
	if isURL && strings.EqualFold(scheme, "https") {
		address = strings.TrimSuffix(rest, "/")
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		// A load balancer's URL may mean 443, and in fd00::1:6443 the last group may be the port.
		if isURL && external || mayEndInPort(address) {
			return text
		}
		host, port = strings.TrimSuffix(strings.TrimPrefix(address, "["), "]"), strconv.Itoa(apiPort)
	}
	if _, err := netip.ParseAddr(host); err != nil {
		if host = spellDomain(host); !isDomain(host) || isNumber(host[strings.LastIndex(host, ".")+1:]) {
			return text
		}
	}
	if !isNumber(port) || address == text && strings.Contains(text, host+"]:") { // HOST:PORT already
		return text
	}
	return net.JoinHostPort(host, port)
}

// mayEndInPort reports whether an IPv6 address without brackets is also an address and a port.
func mayEndInPort(address string) bool {
	i := strings.LastIndex(address, ":")
	_, err := netip.ParseAddr(address[:max(i, 0)])
	return i > 0 && isNumber(address[i+1:]) && (err == nil || address[i+1:] == "6443" || address[i+1:] == "443")
}

// isOnLink reports whether the gateway is outside a /32 or /128, so that the server reaches it
// through an on-link route.
func (a StaticAddress) isOnLink() bool {
	own := a.Address.Addr()
	return a.Address.IsSingleIP() && isUnicast(a.Gateway) && a.Gateway.Is4() == own.Is4() && a.Gateway != own && !a.Gateway.IsLinkLocalUnicast()
}

// onLinkGateways returns KEY=VALUE for each on-link gateway in an encoded cluster file. Earlier
// agents refuse these, and read the gateway from the kernel if it is missing.
func onLinkGateways(root *yaml.Node) []string {
	below := func(n *yaml.Node, key string) *yaml.Node {
		if i := valueIndex(n, key); i >= 0 {
			return n.Content[i]
		}
		return &yaml.Node{}
	}
	var keys []string
	for _, server := range below(below(root, "spec"), "static").Content {
		for _, n := range below(server, "addresses").Content {
			var a StaticAddress
			a.Address, _ = netip.ParsePrefix(below(n, "address").Value)
			a.Gateway, _ = netip.ParseAddr(below(n, "gateway").Value)
			if a.isOnLink() {
				keys = append(keys, "spec.static[].addresses[].gateway="+a.Gateway.String())
			}
		}
	}
	return keys
}
