package cluster

import (
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"gopkg.in/yaml.v3"
)

// TestHintsPass does what each hint says, and checks again: the problem is gone, and
// none comes in its place.
func TestHintsPass(t *testing.T) {
	for _, row := range problemRows() {
		t.Run(row.name, func(t *testing.T) { hintsPass(t, row.name, strings.Replace(row.file, row.old, row.new, 1)) })
	}
}

func TestHintForBareStaticAddress(t *testing.T) {
	text := strings.Replace(staticFile, "{address: 10.99.14.9/31, gateway: 10.99.14.8}", "10.99.14.9", 1)
	_, problems := Parse("c.yaml", []byte(text))
	if want := "(use 10.99.14.9/24,"; !strings.Contains(fmt.Sprint(problems), want) {
		t.Errorf("got %v, want the hint %s", problems, want)
	}
}

// hintsPass follows the hints about a text. What a hint says in words alone stands in
// followed.
func hintsPass(t *testing.T, name, text string) {
	t.Helper()
	if changes, ok := followed[name]; ok {
		for i := 0; i+1 < len(changes); i += 2 {
			if !strings.Contains(text, changes[i]) {
				t.Fatalf("%q is not in\n%s", changes[i], text)
			}
			text = strings.Replace(text, changes[i], changes[i+1], 1)
		}
		if _, problems := Parse("c.yaml", []byte(text)); Err(problems) != nil && changes != nil { // nil: it takes more than this file
			t.Error(Err(problems))
		}
		return
	}
	for range 20 {
		_, problems := Parse("c.yaml", []byte(text))
		errs := errorsOf(problems)
		if len(errs) == 0 {
			return
		}
		next := follow(text, errs)
		if next == "" {
			t.Fatalf("no hint that was followed helps:\n%s", strings.Join(render(errs), "\n"))
		}
		text = next
	}
	t.Error("the hints come to no end")
}

func errorsOf(problems []Problem) []Problem {
	return slices.DeleteFunc(slices.Clone(problems), func(p Problem) bool { return p.Severity != SeverityError })
}

// follow does what one of the hints says, so that its problem is gone and no other has come.
func follow(text string, errs []Problem) string {
	for _, p := range errs {
		for _, edit := range understood(p) {
			var root yaml.Node
			if yaml.Unmarshal([]byte(text), &root) != nil || !edit(root.Content[0]) {
				continue
			}
			changed, err := yaml.Marshal(&root)
			if err != nil {
				continue
			}
			_, problems := Parse("c.yaml", changed)
			known := func(q Problem) bool {
				return slices.ContainsFunc(errs, func(e Problem) bool { return e.Path == q.Path && e.Message == q.Message })
			}
			if left := errorsOf(problems); len(left) < len(errs) && !slices.ContainsFunc(left, func(q Problem) bool { return !known(q) }) {
				return string(changed)
			}
		}
	}
	return ""
}

var (
	said    = regexp.MustCompile("(?:such as|for example|allowed:|did you mean|take|use|add|set|or|,|:) +")
	ends    = regexp.MustCompile(`, or |; |, which|\? |\?$|, in quotes| is | for | or |, |$`)
	length  = regexp.MustCompile(`^a /([0-9]+)$`)
	instead = regexp.MustCompile(`^set ([a-zA-Z.]+) to a range .* such as (.+)$`)
	pair    = regexp.MustCompile(`^([A-Za-z0-9.]+): (.+)$`)
)

// understood are the ways to understand a hint: what it has behind use, for example and their
// like, as a value, as the name of the key, or as a key with its value somewhere.
func understood(p Problem) (all []func(*yaml.Node) bool) {
	if regexp.MustCompile("^(remove|keep one)|remove it|remove the key").MatchString(p.Hint) {
		all = append(all, func(root *yaml.Node) bool { return put(root, p.Path, nil) })
	}
	if m := instead.FindStringSubmatch(p.Hint); m != nil {
		var v yaml.Node
		if yaml.Unmarshal([]byte(m[2]), &v) == nil {
			all = append(all, func(root *yaml.Node) bool { return put(root, "spec."+m[1], v.Content[0]) })
		}
	}
	for _, at := range said.FindAllStringIndex(" "+p.Hint, -1) {
		rest := (" " + p.Hint)[at[1]:]
		for _, end := range ends.FindAllStringIndex(rest, -1) {
			word := strings.Trim(rest[:end[0]], "`")
			var n yaml.Node
			if word == "" || yaml.Unmarshal([]byte(word), &n) != nil || len(n.Content) == 0 {
				continue
			}
			value := n.Content[0]
			all = append(all, func(root *yaml.Node) bool { return put(root, p.Path, value) })
			all = append(all, func(root *yaml.Node) bool { return rename(root, p.Path, word) })
			if m := length.FindStringSubmatch(word); m != nil {
				all = append(all, func(root *yaml.Node) bool { return resize(root, p.Path, m[1]) })
			}
			if m := pair.FindStringSubmatch(word); m != nil {
				var v yaml.Node
				if yaml.Unmarshal([]byte(m[2]), &v) == nil && len(v.Content) > 0 {
					for _, base := range []string{parent(p.Path), p.Path, "spec", ""} {
						all = append(all, func(root *yaml.Node) bool { return put(root, join(base, m[1]), v.Content[0]) })
					}
				}
			}
		}
	}
	return all
}

// step finds the node at the next step of a path in its parent.
func step(n *yaml.Node, path string) (i int, rest string) {
	if m := regexp.MustCompile(`^\[([0-9]+)\]\.?`).FindStringSubmatch(path); m != nil && n.Kind == yaml.SequenceNode {
		i, _ = strconv.Atoi(m[1])
		return i, path[len(m[0]):]
	}
	if n.Kind == yaml.MappingNode {
		for i := 0; i < len(n.Content); i += 2 {
			if rest, ok := strings.CutPrefix(path, n.Content[i].Value); ok && (rest == "" || strings.ContainsAny(rest[:1], ".[")) {
				return i + 1, strings.TrimPrefix(rest, ".")
			}
		}
	}
	return -1, path
}

// put sets the value at a path, making what is missing above it, or removes it.
func put(n *yaml.Node, path string, value *yaml.Node) bool {
	i, rest := step(n, path)
	switch {
	case i >= len(n.Content):
		return false
	case i < 0 && value != nil && n.Kind == yaml.MappingNode && !strings.Contains(path, "["):
		key, rest, deeper := strings.Cut(path, ".")
		child := value
		if deeper {
			child = &yaml.Node{Kind: yaml.MappingNode}
			if !put(child, rest, value) {
				return false
			}
		}
		n.Content = append(n.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: key}, child)
		return true
	case i < 0:
		return false
	case rest != "":
		if c := n.Content[i]; c.Kind == yaml.ScalarNode && c.Tag == "!!null" {
			n.Content[i] = &yaml.Node{Kind: yaml.MappingNode}
		}
		return put(n.Content[i], rest, value)
	case value != nil:
		n.Content[i] = value
	case n.Kind == yaml.MappingNode:
		n.Content = slices.Delete(n.Content, i-1, i+1)
	default:
		n.Content = slices.Delete(n.Content, i, i+1)
	}
	return true
}

// rename gives the last key of a path another name.
func rename(n *yaml.Node, path, name string) bool {
	i, rest := step(n, path)
	switch {
	case i < 0 || i >= len(n.Content):
		return false
	case rest != "":
		return rename(n.Content[i], rest, name)
	case n.Kind == yaml.MappingNode:
		n.Content[i-1].Value = name
		return true
	}
	return false
}

// resize gives the range at a path another length.
func resize(n *yaml.Node, path, bits string) bool {
	i, rest := step(n, path)
	if i < 0 || i >= len(n.Content) {
		return false
	} else if rest != "" {
		return resize(n.Content[i], rest, bits)
	}
	a, err := netip.ParsePrefix(n.Content[i].Value)
	p, no := netip.ParsePrefix(fmt.Sprintf("%s/%s", a.Addr(), bits))
	n.Content[i].Value = p.Masked().String()
	return err == nil && no == nil
}

// followed are hints in words: what a person changes who follows them.
var followed = map[string][]string{
	"unknown key beside the right one":         {"expect: 2\n    expct: 5", "expect: 3"},
	"unknown key far from any":                 {"\n  flavour: 3", ""},
	"key of another place":                     {"  controlPlanes: 3\n  discovery:", "  discovery:"},
	"artefacts without a lock":                 nil, // `userdata lock` makes it: cmd/userdata
	"artefacts":                                nil,
	"mirrors and images":                       nil,
	"second document":                          {"---\napiVersion: muster/v1alpha1\n", ""},
	"name is a truth value":                    {"name: false", `name: "off"`},
	"tab":                                      {"\tid:", "  id:"},
	"wrong type, number as text":               {`"5"`, "5"},
	"wrong type, text as number":               {"three", "3"},
	"wrong type, mapping":                      {"metadata: k8s-bgp", "metadata: {name: k8s-bgp}"},
	"wrong type, scalar":                       {"[v1.36.3]", "v1.36.3"},
	"no value":                                 {"version:", "version: v1.36.3"},
	"anchor":                                   {"&p packet", "packet"},
	"id":                                       {"5B0C", "0f1e2d3c4b5a69788796a5b4c3d2e1f0"},
	"expect too small":                         {"expect: 2", "expect: 3"},
	"expect zero":                              {"expect: 0", "expect: 1000", "controlPlanes: 3", "controlPlanes: 3"},
	"two control planes":                       {"controlPlanes: 2", "controlPlanes: 3"},
	"eligible too few":                         {"[a, a]", "[a, b, c]"},
	"two entries for one server":               {`"52:54:00:ab:00:01"`, `"52:54:00:ab:00:02"`},
	"eligible that are no nodes":               {"CP1, cp_2", "cp2"},
	"electors":                                 {"12ab, ", "", ", 5b0c6d1f9e2a47b88c3d4e5f60718293]", "]"},
	"join":                                     {"sha256:E3B0, token: x", "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"},
	"a server is replaced too early":           {"after: 5s", "after: 1m"},
	"deadline":                                 {"deadline: 1s", "deadline: 10s"},
	"discovery addresses":                      {"10.99.14.9/31, 127.0.0.1, 10.99.14.11, 10.99.14.11, cp1", "10.99.14.9, 10.99.14.11"},
	"agent without sha256":                     {`b_ARCH"]`, `b_ARCH"], sha256: {amd64: e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855}`},
	"agent":                                    {"u:p@a.example/ARCH", "a.example/ARCH", "/$(id)", "/%24ARCH", "a.example/b\", a.example/b", "a.example/b_ARCH\"", "{amd64: abc,", "{", ", mips: 0000000000000000000000000000000000000000000000000000000000000000", ""},
	"version too new":                          {"v1.38.0", "v1.37.0"},
	"families of pods and Services":            {", \"fd00::/40\"", "", "Cluster_Local", "cluster.local"},
	"endpoint absent":                          {"    podSubnets", "    endpoint: 147.75.194.92:6443\n    podSubnets"},
	"ports":                                    {"7946", "9770", "31000", "9771", "9763", "9772"},
	"port of flannel":                          {"gossip: 8472", "gossip: 9760"},
	"port range":                               {"70000", "65535"},
	"overlay, the same for all":                {"id: x, hostname: a, addresses: [{address: 10.0.0.1/31}]", "tags: [x]"},
	"static, too few":                          nil, // it takes a description of the other server
	"static, public only":                      {", public: true", ""},
	"static, neighbours":                       {"customerAS: 0, peerAS: -1, peerIPs: [169.254.255.1, fe80::1]", "customerAS: 65000, peerAS: 4294967295, peerIPs: [169.254.255.1]"},
	"static, duplicates":                       {"id: one\n      hostname: cp1\n      addresses: [{address: 10.99.14.9/31}]", "id: two\n      hostname: cp2\n      addresses: [{address: 10.99.14.11/31}]"},
	"EIP twice":                                {"      - {address: 147.75.194.92/32, on: control-planes}\n", ""},
	"kube-vip too old":                         {"v0.8.10", "v1.2.0"},
	"kube-vip of no release":                   {":latest", ":v1.2.3"},
	"two sessions with one router":             {"peerIPs: [169.254.255.2]}", "peerIPs: [169.254.255.3]}"},
	"pools, wrong":                             {"Kube_System", "kube-system", "pub_ic", "public", "40.9/29, 169.254.255.0/24, 11.0.0.0/8", "40.8/29, 11.0.0.0/12", "addresses: []", "addresses: [147.75.41.8/29]", "{name: a, addresses: [fe80::/64]}", "{name: b, addresses: [2604:1380:1::/64]}"},
	"pools overlap":                            {"172.16.1.0/24, 192.168.0.0/24", "147.75.1.0/24", "147.75.194.92/31, 10.99.14.8/29", "147.75.195.92/31", "147.75.194.93/32", "147.75.195.94/32"},
	"pools and the subnets of servers":         {"10.99.14.9/32]", "147.75.194.9/32]"},
	"pools without a neighbour of the family":  {", 2604:1380:1::/64", ""},
	"services without any neighbour":           {"services: metallb}\n    loadBalancer: {pools: [{name: a, addresses: [147.75.40.8/29]}]}", "services: none}"},
	"EIP without a neighbour of the family":    {"      bgpNeighbors:", "      bgpNeighbors:\n        - {customerAS: 65000, peerAS: 65530, peerIPs: ['fd00::1']}"},
	"pod range too wide":                       {"172.0.0.0/7", "172.0.0.0/8"},
	"IPv6 alone, of IPv4 servers":              {"podSubnets: ['fd01::/64']\n    serviceSubnets: ['fd98::/108']", ""},
	"IPv6 first, of IPv4 servers":              {"['fd01::/64', 10.1.0.0/16]", "[10.1.0.0/16, 'fd01::/64']", "['fd98::/108', 10.152.183.0/24]", "[10.152.183.0/24, 'fd98::/108']"},
	"IPv6 servers, default ranges":             {"10.99.14.11", "'fd66::b'", "[172.16.0.0/12]", "['fd01::/64']", "[192.168.0.0/16]", "['fd98::/108']"},
	"static, no address of the first family":   {"podSubnets: ['fd01::/64']\n    serviceSubnets: ['fd98::/108']", ""},
	"static, no address of the second family":  {", 'fd01::/64'", "", ", 'fd98::/108'", ""},
	"static, an endpoint that it cannot reach": {"[2604:1380::1]", "147.75.194.92"},
	"firewall that trusts everybody":           {"{trusted: [0.0.0.0/0]}", "{mode: off}"},
	"firewall opens what is not guarded":       {"port: 22,", "port: 6443,", "32768", "32767"},
	"firewall opens backwards, to nobody":      {"30400", "30444", "{port: 30443}", "{port: 30443, from: [0.0.0.0/0]}"},
	"empty file":                               nil,
}
