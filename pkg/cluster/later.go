package cluster

import (
	"bytes"
	_ "embed"
	"fmt"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"
)

// An agent refuses a spec with a key that it does not know, and would then never learn of the
// agent that is pinned to replace it. So lines that a release cannot read begin with that
// release's mark, which makes them comments. Later releases remove the mark.
type agentRelease struct {
	// keys has a line for each key that the release knows, with its allowed values, if any.
	keys string
	// mark begins with #, and with no other release's mark.
	mark string
	// refuses returns known keys, or KEY=VALUE, that the release would refuse in this document.
	refuses func(root *yaml.Node) []string
	// replaces maps known keys that the release would refuse or misuse in this spec to a safe value,
	// or to "" to hide the key. It is nil for a server's own file, which the release must refuse.
	replaces func(root *yaml.Node) map[string]string
}

var (
	//go:embed released-45a8af9.txt
	keys45a8af9 string
	//go:embed released-6396cf5.txt
	keys6396cf5 string
	//go:embed released-15ca649.txt
	keys15ca649 string
)

// laterMark is the mark of the first release.
const laterMark = "#+"

// releases are oldest first. docs/compatibility.md says how to add one.
var releases = []agentRelease{
	{keys45a8af9, laterMark, refusedBy45a8af9, replacedWithoutBGP},
	{keys6396cf5, "#2+", refusedBy6396cf5, replacedWithoutBGP},
	{keys15ca649, "#3+", func(*yaml.Node) []string { return nil }, nil},
}

// 45a8af9 refuses address pools unless it knows what announces them.
func refusedBy45a8af9(root *yaml.Node) []string {
	if scalarAt(root, "spec.network.bgp.services") == ServicesBuiltin {
		return append(onLinkGateways(root), "spec.network.loadBalancer")
	}
	return onLinkGateways(root)
}

// 6396cf5 needs the S3 key in the file, and a lock if spec.artifacts is set.
func refusedBy6396cf5(root *yaml.Node) (keys []string) {
	const s3 = "spec.upkeep.snapshots.s3"
	keys = []string{"lock[].name=" + NetworkPolicyImage().Pin} // it would try to install the image as a program
	if scalarAt(root, s3+".secretName") != "" {
		keys = append(keys, s3)
	}
	if !slices.ContainsFunc(root.Content, func(n *yaml.Node) bool { return n.Value == "lock" }) {
		keys = append(keys, "spec.artifacts")
	}
	return append(keys, onLinkGateways(root)...)
}

// scalarAt returns the value at a path of keys, or "" if there is none.
func scalarAt(n *yaml.Node, path string) string { return nodeAt(n, path).Value }

// nodeAt returns the node at a path of keys, or an empty node.
func nodeAt(n *yaml.Node, path string) *yaml.Node {
	key, rest, deeper := strings.Cut(path, ".")
	for i := 0; n.Kind == yaml.MappingNode && i < len(n.Content); i += 2 {
		switch {
		case n.Content[i].Value != key:
		case deeper:
			return nodeAt(n.Content[i+1], rest)
		default:
			return n.Content[i+1]
		}
	}
	return &yaml.Node{}
}

// head is the comment above a text that has lines with the release's mark.
func (r agentRelease) head() string {
	return "# Agents that know the keys read lines with " + r.mark + " too.\n"
}

// knownKeys maps each key that the release knows to the values that it allows.
func (r agentRelease) knownKeys() map[string][]string {
	keys := map[string][]string{}
	for line := range strings.Lines(r.keys) {
		words := strings.Fields(line)
		keys[words[0]] = words[1:]
	}
	return keys
}

// MarshalSpec writes the spec that the servers of a cluster share, so that agents of every
// earlier release can read it; ParseSpec reads it back. A new key needs no change here,
// unless it lets the file omit a key that a release requires (agentRelease.refuses).
func MarshalSpec(c Cluster) ([]byte, error) { return marshalFor(releases, c) }

// MarshalServer writes the copy of the cluster file that lies on a server, so that the server
// can go back to an agent of the release 6396cf5 or later; ParseServer reads it back.
func MarshalServer(c Cluster) ([]byte, error) {
	readers := slices.Clone(releases[1:]) // 6396cf5 does not remove #+ from this file
	for i := range readers {
		readers[i].keys += strings.Join(neverIgnored, "\n") + "\n"
		readers[i].replaces = nil
	}
	return marshalFor(readers, c)
}

func marshalFor(readers []agentRelease, c Cluster) ([]byte, error) {
	data, err := Marshal(c)
	if err != nil {
		return nil, err
	}
	if data, err = markLater(readers, data); err != nil {
		return nil, fmt.Errorf("encoding the spec of %s: %w", c.Metadata.Name, err)
	}
	return data, nil
}

// markLater gives each line of what Marshal wrote the mark of the newest release that cannot read it.
func markLater(readers []agentRelease, data []byte) ([]byte, error) {
	var document yaml.Node
	if err := yaml.Unmarshal(data, &document); err != nil || len(document.Content) == 0 {
		return nil, fmt.Errorf("parsing the encoded spec: %w", err)
	}
	root, lines := document.Content[0], bytes.SplitAfter(data, []byte("\n"))
	marks, standIns := make([]string, len(lines)), map[int]string{}
	for _, r := range readers {
		l := laterLines{keys: r.knownKeys(), gone: r.refuses(root), hidden: make([]bool, len(lines)), standIns: standIns}
		if r.replaces != nil {
			l.replaced = r.replaces(root)
		}
		l.look("", root, len(lines)+1)
		for i, hidden := range l.hidden {
			if hidden {
				marks[i] = r.mark
			}
		}
	}
	var out []byte
	for _, r := range readers {
		if slices.Contains(marks, r.mark) {
			out = append(out, r.head()...)
		}
	}
	for i, line := range lines {
		out = append(append(append(out, standIns[i]...), marks[i]...), line...)
	}
	return out, nil
}

// withLater removes the marks that markLater wrote.
func withLater(data []byte) []byte {
	for _, r := range releases {
		data = r.unmark(data)
	}
	return data
}

func (r agentRelease) unmark(data []byte) []byte {
	if !bytes.Contains(data, []byte(r.head())) {
		return data
	}
	data = withoutStandIns(data, r.mark)
	return bytes.ReplaceAll(data, []byte("\n"+r.mark), []byte("\n"))
}

// laterLines finds the lines of keys and values that the release does not know.
type laterLines struct {
	keys   map[string][]string
	gone   []string
	hidden []bool // by line, from 0 on

	replaced map[string]string
	standIns map[int]string // by the line that each precedes
}

// look goes through what stands at a path, up to the line end, and says whether all of it
// is later than the release.
func (l laterLines) look(path string, n *yaml.Node, end int) bool {
	all := len(n.Content) > 0
	step := 1
	if n.Kind == yaml.MappingNode {
		step = 2
	}
	for i := 0; i < len(n.Content); i += step {
		next := end
		if i+step < len(n.Content) {
			next = n.Content[i+step].Line
		}
		first := n.Content[i].Line
		var later bool
		if n.Kind == yaml.MappingNode {
			key := n.Content[i]
			value, replaced := l.replaced[join(path, key.Value)]
			if value != "" {
				l.standIns[first-1] = strings.Repeat(" ", key.Column-1) + key.Value + ": " + value + standInEnd
				all = false
			}
			later = replaced || l.isLater(join(path, key.Value), n.Content[i+1], next)
		} else {
			// An element whose first line goes cannot stay: its dash is there.
			later = l.look(path+"[]", n.Content[i], next) || l.hidden[first-1]
			// Without its `via`, the release would take an Elastic IP or a pool for one that uses BGP.
			if _, known := l.keys[path+"[].via"]; !known && scalarAt(n.Content[i], "via") != "" {
				later = true
			}
		}
		for line := first; later && line < next; line++ {
			l.hidden[line-1] = true
		}
		all = all && later
	}
	return all
}

// isLater says whether the release cannot read a key with this value.
func (l laterLines) isLater(path string, value *yaml.Node, end int) bool {
	allowed, known := l.keys[path]
	switch {
	case !known || slices.Contains(l.gone, path) || slices.Contains(l.gone, path+"="+value.Value):
		return true
	case value.Kind == yaml.ScalarNode:
		return len(allowed) > 0 && !slices.Contains(allowed, value.Value)
	}
	below := path + "."
	if value.Kind == yaml.SequenceNode {
		below = path + "[]."
	}
	for key := range l.keys {
		if strings.HasPrefix(key, below) {
			return l.look(path, value, end)
		}
	}
	return false // words, or what is passed on
}
