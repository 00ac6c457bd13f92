package cluster

import (
	"fmt"
	"slices"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/input"
)

// Limits on the shape of a file. With MaxBytes, they bound the time and memory of validation.
const (
	// maxValues is the number of keys and values. A spec of SpecMax bytes cannot have as many.
	maxValues = 175_000
	// maxPathBytes is the total length of their paths, which the report keeps.
	maxPathBytes = 48 << 20
	// maxIncluded is the total size of the files that a cluster file names.
	maxIncluded = input.MaxIncluded
)

// Limits on what is compared with every server, or copied to every server.
const (
	maxServers   = 5000 // in spec.static and in spec.servers.eligible.list: Kubernetes supports no more nodes
	maxNodeRules = 1000
	maxPattern   = 253 // characters, as in a node name
	maxPerServer = 256 // tags, and addresses
	maxRouters   = 32  // per server
)

// bounded reports whether a document is small enough to decode. stored says that an earlier
// release may have accepted it with any number of values.
func (d *decoder) bounded(root *yaml.Node, stored bool) bool {
	values, paths := 0, 0
	var walk func(n *yaml.Node, path int) bool
	walk = func(n *yaml.Node, path int) bool {
		values, paths = values+1, paths+path
		switch at := (place{n.Line, n.Column}); {
		case values > maxValues && !stored:
			d.add(SeverityError, at, "", "shorten the longest lists", fmt.Sprintf("the file exceeds the limit of %d keys and values", maxValues))
			return false
		case paths > maxPathBytes:
			d.add(SeverityError, at, "", "shorten the keys above this value", fmt.Sprintf("the paths of the file's values exceed the limit of %d bytes in total", maxPathBytes))
			return false
		}
		for i, child := range n.Content {
			step := len("[0]")
			if n.Kind == yaml.MappingNode {
				step = 1 + len(n.Content[i-i%2].Value)
			}
			if !walk(child, path+step) {
				return false
			}
		}
		return true
	}
	if !walk(root, 0) {
		return false
	}
	// Growing these maps would be much of the time that decoding takes.
	d.values, d.keys = make(map[string]place, values), make(map[string]place, values)
	return true
}

// withinLimits checks the lists whose length multiplies the work for each server. If it returns
// false, validation stops. An existing cluster keeps what it has.
func (v *validator) withinLimits() bool {
	if v.stored || v.formed {
		return true
	}
	within := true
	limit := func(path string, n, most int, noun, hint string) {
		if n > most {
			within = false
			v.errorf(path, hint, "has %s, which exceeds the limit of %d", count(n, noun), most)
		}
	}
	const shorten = "use a shorter pattern, or select servers by tag"
	s, described := v.Spec, 0
	for i, server := range s.Static {
		at, routers := index("spec.static", i), 0
		for _, n := range server.BGPNeighbors {
			routers += len(n.PeerIPs)
		}
		limit(at+".tags", len(server.Tags), maxPerServer, "element", "keep only the tags that select this server")
		limit(at+".addresses", len(server.Addresses), maxPerServer, "element", "keep only the addresses that the cluster uses")
		limit(at+".bgpNeighbors", routers, maxRouters, "router", "keep only the routers that this server peers with")
		if !server.Match.All {
			described++
		}
	}
	limit("spec.static", described, maxServers, "server", "split the servers into several clusters")
	limit("spec.servers.eligible.list", len(s.Servers.Eligible.List), maxServers, "element", "select servers by tag or by a hostname pattern")
	limit("spec.servers.eligible.hostname", len(s.Servers.Eligible.Hostname), maxPattern, "character", shorten)
	limit("spec.kubernetes.nodes", len(s.Kubernetes.Nodes), maxNodeRules, "rule", "match several servers per rule, by tag or by a hostname pattern")
	for i, r := range s.Kubernetes.Nodes {
		limit(index("spec.kubernetes.nodes", i)+".match.hostname", len(r.Match.Hostname), maxPattern, "character", shorten)
	}
	return within
}

// include counts a file that the cluster file names, and reports whether there is room for it.
func (v *validator) include(path string, data []byte) bool {
	if v.included += len(data); v.included <= maxIncluded {
		return true
	}
	v.errorf(path, "remove it; for an add-on, use url and sha256, or an absolute path in the server image",
		"the included files total at least %d bytes, which exceeds the limit of %d for the cluster file and the files it includes", v.included, MaxBytes)
	return false
}

// prune removes all but the given keys from the mappings below n, because yaml.v3 compares every
// pair of keys when it decodes one. The first duplicate stays, so that decoding still rejects it.
func prune(n *yaml.Node, keys ...string) {
	for _, child := range n.Content {
		prune(child, keys...)
	}
	if n.Kind != yaml.MappingNode {
		return
	}
	var kept []*yaml.Node
	seen := map[string][]*yaml.Node{}
	for pair := range slices.Chunk(n.Content, 2) {
		key := pair[0].Value
		if first, twice := seen[key]; twice {
			kept = slices.Concat(first, pair)
			break
		}
		if seen[key] = pair; key == "<<" || slices.Contains(keys, key) {
			kept = append(kept, pair...)
		}
	}
	n.Content = kept
}
