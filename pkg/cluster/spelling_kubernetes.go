package cluster

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/input"
)

// wordsAt makes a list of the parts of a scalar.
func wordsAt(n *yaml.Node, parts []string) *yaml.Node {
	list := sequenceAt(n)
	for _, part := range parts {
		list.Content = append(list.Content, wordAt(n, part))
	}
	return list
}

// spellNameList takes "cp1, cp2" for a list.
func spellNameList(n *yaml.Node) *yaml.Node {
	if parts := splitCommas(n.Value); isWord(n) && len(parts) > 1 {
		return wordsAt(n, parts)
	}
	return n
}

// spellLines takes the content of an authorized_keys file for a list.
func spellLines(n *yaml.Node) *yaml.Node {
	var lines []string
	for line := range strings.Lines(n.Value) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			lines = append(lines, line)
		}
	}
	if !isWord(n) || len(lines) == 0 {
		return n
	}
	return wordsAt(n, lines)
}

// spellDigests rewrites a mapping from architectures to digests.
func spellDigests(n *yaml.Node) *yaml.Node {
	if n.Kind != yaml.MappingNode {
		return n
	}
	m := mappingAt(n)
	for pair := range slices.Chunk(n.Content, 2) {
		m.Content = append(m.Content, respelt(pair[0], oneOf(architectures)), respelt(pair[1], spellDigest))
	}
	return m
}

// spellPairs takes "a=1,b=2", or a list of such strings, for a mapping.
func spellPairs(n *yaml.Node) *yaml.Node {
	items := []*yaml.Node{n}
	if n.Kind == yaml.SequenceNode {
		items = n.Content
	}
	m := mappingAt(n)
	for _, item := range items {
		if !isWord(item) {
			return n
		}
		for _, pair := range splitCommas(item.Value) {
			key, value, ok := strings.Cut(pair, "=")
			if !ok || key == "" {
				return n
			}
			m.Content = append(m.Content, wordAt(item, strings.TrimSpace(key)), wordAt(item, strings.TrimSpace(value)))
		}
	}
	return m
}

// hasKeyLike reports whether a mapping has one of the keys, or a misspelling of one.
func hasKeyLike(n *yaml.Node, keys ...string) bool {
	for i := 0; i < len(n.Content); i += 2 {
		if nearest(n.Content[i].Value, keys) != "" {
			return true
		}
	}
	return false
}

// spellTaints takes {KEY: "VALUE:EFFECT"}, as Talos has it, for a list.
func spellTaints(n *yaml.Node) *yaml.Node {
	if n.Kind != yaml.MappingNode || hasKeyLike(n, "key", "value", "effect") {
		return n
	}
	list := sequenceAt(n)
	for pair := range slices.Chunk(n.Content, 2) {
		if !isWord(pair[0]) || !isWord(pair[1]) {
			return n
		}
		separator := ":"
		if strings.Contains(pair[1].Value, ":") {
			separator = "="
		}
		list.Content = append(list.Content, wordAt(pair[0], pair[0].Value+separator+pair[1].Value))
	}
	return list
}

var taintLine = regexp.MustCompile(`^([^=:\s]+)(?:=([^=:\s]*))?:([^=:]+)$`)

// spellTaint takes KEY=VALUE:EFFECT and KEY:EFFECT, as kubectl does, and the kubelet's list of them.
func spellTaint(n *yaml.Node) []*yaml.Node {
	if !isWord(n) {
		return nil
	}
	var taints []*yaml.Node
	for _, text := range splitCommas(n.Value) {
		switch m := taintLine.FindStringSubmatch(text); {
		case m == nil:
			return nil
		case m[2] == "":
			taints = append(taints, mappingAt(n, "key", m[1], "effect", m[3]))
		default:
			taints = append(taints, mappingAt(n, "key", m[1], "value", m[2], "effect", m[3]))
		}
	}
	return taints
}

// spellArgs takes {FLAG: VALUE}, as kubeadm's v1beta3 and Talos have it, for a list. A list of
// values repeats the flag.
func spellArgs(n *yaml.Node) *yaml.Node {
	if n.Kind != yaml.MappingNode || hasKeyLike(n, "name", "value") {
		return n
	}
	list := sequenceAt(n)
	for pair := range slices.Chunk(n.Content, 2) {
		values := pair[1:]
		if pair[1].Kind == yaml.SequenceNode && isRewritable(pair[1]) {
			values = pair[1].Content
		}
		for _, value := range values {
			arg := mappingAt(pair[0])
			arg.Content = []*yaml.Node{wordAt(pair[0], "name"), pair[0], wordAt(value, "value"), value}
			list.Content = append(list.Content, arg)
		}
	}
	return list
}

// flagLine matches FLAG=VALUE with any dashes, --FLAG VALUE and --FLAG.
var flagLine = regexp.MustCompile(`^(?:-*(\w[\w.-]*)=(.*)|--(\w[\w.-]*)(?: +(\S+))?)$`)

func spellArg(n *yaml.Node) []*yaml.Node {
	args := []*yaml.Node{n}
	if list := spellArgs(n); list != n {
		args = list.Content
	} else if m := flagLine.FindStringSubmatch(n.Value); isWord(n) && m != nil && !strings.Contains(n.Value, " --") {
		name, value := m[1], m[2]
		if name == "" {
			name, value = m[3], or(m[4], "true")
		}
		if last := len(value) - 1; last > 0 && value[0] == value[last] && strings.ContainsAny(value[:1], `"'`) {
			value = value[1:last] // a shell would remove them
		}
		args[0] = mappingAt(n, "name", name, "value", value)
	}
	for i, arg := range args {
		// Flags such as etcd's --quota-backend-bytes take no unit.
		if at := valueIndex(arg, "value"); at >= 0 && strings.HasSuffix(spellFlag(scalarAt(arg, "name")), "-bytes") {
			args[i] = withValue(arg, at, respelt(arg.Content[at], spellBytes))
		}
	}
	return args
}

func spellBytes(text string) string {
	if size, err := input.Size(text); err == nil && strings.ContainsFunc(text, unicode.IsLetter) {
		return strconv.FormatInt(size, 10)
	}
	return text
}

// withoutMetadata drops the metadata of an audit policy, which the API server does not use.
func withoutMetadata(n *yaml.Node) *yaml.Node {
	i := valueIndex(n, "metadata")
	if i < 0 {
		return n
	}
	m := mappingAt(n)
	m.Content = slices.Concat(n.Content[:i-1], n.Content[i+1:])
	return m
}
