package cluster

import (
	"bytes"
	"net/netip"
	"slices"

	"gopkg.in/yaml.v3"
)

// neverIgnored are keys that stay visible in a server's own file, so that an agent that does not
// know them refuses the file. By ignoring them, it would set up the server wrongly, which cannot be undone.
var neverIgnored = []string{
	nodePrefixKey, endpointKey + ".local", elasticIPsKey + "[].via", poolsKey + "[].via", poolsKey + "[].of",
	"spec.network.nodeAddress", "spec.network.podEncryption",
}

// replacedWithoutBGP keeps a spec valid and harmless for the releases that know only BGP.
func replacedWithoutBGP(root *yaml.Node) map[string]string {
	replaced := map[string]string{}
	// To these agents, an endpoint that other agents provide is an external one.
	if scalarAt(root, endpointKey+".local") == "true" {
		replaced[endpointKey] = externalEndpoint(scalarAt(root, endpointKey+".address"))
	} else if e := (Endpoint{Address: scalarAt(root, endpointKey)}); isOnLink(root, e) {
		replaced[endpointKey] = externalEndpoint(e.Address)
	}
	if scalarAt(root, "spec.network.bgp.services") != ServicesBuiltin {
		replaced["spec.network.loadBalancer.class"] = ""
	}
	// They would install flannel without encryption.
	if scalarAt(root, "spec.network.podEncryption") != "" {
		replaced["spec.network.podNetwork"] = ""
	}
	// They require an address that is not marked as public, and would then leave the firewall off.
	if scalarAt(root, "spec.network.nodeAddress") == AddressPublic {
		replaced["spec.static[].addresses[].public"] = ""
		if scalarAt(root, "spec.network.firewall.mode") == FirewallAuto {
			replaced["spec.network.firewall.mode"] = `"on"`
		}
	}
	return replaced
}

// isOnLink reports whether the document has the endpoint as an Elastic IP with `via: link`.
func isOnLink(root *yaml.Node, e Endpoint) bool {
	a, ok := e.Addr()
	return ok && slices.ContainsFunc(nodeAt(root, elasticIPsKey).Content, func(n *yaml.Node) bool {
		p, _ := netip.ParsePrefix(scalarAt(n, "address"))
		return p.Addr() == a && scalarAt(n, "via") == ViaLink
	})
}

// standInEnd ends a line that earlier releases read instead of the marked lines below it.
const standInEnd = " # for earlier agents\n"

// withoutStandIns removes the lines that stand in for lines with a mark. A line of an embedded text
// is never taken for one, because a stand-in has the same indentation and key as the next line.
func withoutStandIns(data []byte, mark string) []byte {
	if !bytes.Contains(data, []byte(standInEnd+mark)) {
		return data
	}
	var out []byte
	lines := bytes.SplitAfter(data, []byte("\n"))
	for i, line := range lines {
		key, _, _ := bytes.Cut(line, []byte(":"))
		if !bytes.HasSuffix(line, []byte(standInEnd)) || !bytes.HasPrefix(lines[i+1], []byte(mark+string(key)+":")) {
			out = append(out, line...)
		}
	}
	return out
}
