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

var pairsFlag = regexp.MustCompile(`^--(feature-gates|node-labels)[= ]`)

// isPair reports whether a word is KEY=VALUE, or a role label, whose value is empty by convention.
func isPair(word string) bool {
	return strings.Index(word, "=") > 0 || strings.HasPrefix(word, "node-role.kubernetes.io/")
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
		for _, pair := range splitList(item.Value[len(pairsFlag.FindString(item.Value)):], isPair) {
			key, value, _ := strings.Cut(pair, "=")
			if !isPair(pair) {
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

var (
	taintLine    = regexp.MustCompile(`^([^=:\s]+)(?:=([^=:\s]*))?:([^=:]+)$`)
	taintRemoval = regexp.MustCompile(`-\s*(,|$)`)
)

// spellTaint takes KEY=VALUE:EFFECT and KEY:EFFECT, as kubectl does, and the kubelet's list of them.
func spellTaint(n *yaml.Node) []*yaml.Node {
	if !isWord(n) || taintRemoval.MatchString(n.Value) {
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
// values is joined with commas, because a repeated string flag keeps only its last value.
func spellArgs(n *yaml.Node) *yaml.Node {
	if n.Kind != yaml.MappingNode || hasKeyLike(n, "name", "value") {
		return n
	}
	list := sequenceAt(n)
	for pair := range slices.Chunk(n.Content, 2) {
		values := pair[1:]
		if pair[1].Kind == yaml.SequenceNode && isRewritable(pair[1]) {
			values = flagValues(pair[0].Value, pair[1])
		}
		for _, value := range values {
			arg := mappingAt(pair[0])
			arg.Content = []*yaml.Node{wordAt(pair[0], "name"), pair[0], wordAt(value, "value"), value}
			list.Content = append(list.Content, arg)
		}
	}
	return list
}

// repeatedFlags take one value each time, and do not split it at commas.
var repeatedFlags = []string{"oidc-required-claim", "service-account-issuer", "service-account-key-file", "tls-sni-cert-key"}

func flagValues(flag string, list *yaml.Node) []*yaml.Node {
	var words []string
	for _, n := range list.Content {
		if !isWord(n) {
			return []*yaml.Node{list}
		}
		words = append(words, n.Value)
	}
	if len(words) < 2 || slices.Contains(repeatedFlags, spellFlag(flag)) {
		return list.Content
	}
	return []*yaml.Node{wordAt(list, strings.Join(words, ","))}
}

var (
	// flagLine matches FLAG=VALUE and FLAG: VALUE with any dashes, --FLAG VALUE and --FLAG.
	flagLine   = regexp.MustCompile(`^(?:-*(\w[\w.-]*)(?:=|: +)(.*)|--(\w[\w.-]*)(?: +(\S+|".*"|'.*'))?)$`)
	shellWord  = regexp.MustCompile(`(?:"[^"]*"|'[^']*'|\S)+`)
	quotedPart = regexp.MustCompile(`"([^"]*)"|'([^']*)'`)
	quotedList = regexp.MustCompile(`^(?:(?:"[^"]*"|'[^']*'|[^"',]*)(?:,|$))+$`)
	flagPair   = regexp.MustCompile(`^[a-z][a-z0-9-]*(=|: )`)
)

// mergeArg takes [--FLAG, VALUE], and [--FLAG=A,B], which YAML splits at the comma, for one flag.
func mergeArg(items []*yaml.Node) (*yaml.Node, int) {
	first := items[0]
	if !isWord(first) || !strings.HasPrefix(first.Value, "--") || strings.ContainsAny(first.Value, " \n") {
		return first, 1
	}
	parts := []string{first.Value}
	hasValue, hasPairs := strings.Contains(first.Value, "="), strings.Count(first.Value, "=") > 1
	for i, n := range items[1:] {
		if !isWord(n) && (hasValue || n.Tag != "!!bool") || n.Value == "" || n.Value[0] == '-' {
			break
		}
		adjacent := n.Line == items[i].Line && n.Column == items[i].Column+len(items[i].Value)+1
		if flagPair.MatchString(n.Value) && (!adjacent || !hasPairs) || hasValue && !adjacent && !unicode.IsUpper(rune(n.Value[0])) {
			break
		}
		separator := "="
		if hasValue {
			separator = ","
		}
		parts, hasValue = append(parts, separator+n.Value), true
	}
	return respelt(first, func(string) string { return strings.Join(parts, "") }), len(parts)
}

// splitFlags splits text before each line, and before each --FLAG outside quotes.
func splitFlags(text string) []string {
	var flags []string
	for line := range strings.Lines(text) {
		line = strings.TrimSuffix(strings.TrimSpace(line), " \\")
		start := 0
		for _, word := range shellWord.FindAllStringIndex(line, -1) {
			if word[0] > 0 && strings.HasPrefix(line[word[0]:], "--") {
				flags, start = append(flags, strings.TrimSpace(line[start:word[0]])), word[0]
			}
		}
		if line != "" {
			flags = append(flags, line[start:])
		}
	}
	return flags
}

// flagsIn returns the flags in a string, or none if any part of it is not a flag.
func flagsIn(n *yaml.Node) []*yaml.Node {
	var args []*yaml.Node
	for _, flag := range splitFlags(n.Value) {
		m := flagLine.FindStringSubmatch(flag)
		if m == nil {
			return nil
		}
		name, value := m[1], m[2]
		if name == "" {
			name, value = m[3], or(m[4], "true")
		}
		if quotedList.MatchString(value) {
			value = quotedPart.ReplaceAllString(value, "$1$2") // a shell would remove the quotes
		}
		args = append(args, mappingAt(n, "name", name, "value", value))
	}
	return args
}

func spellArg(n *yaml.Node) []*yaml.Node {
	args := []*yaml.Node{n}
	if list := spellArgs(n); list != n {
		args = list.Content
	} else if isWord(n) {
		args = flagsIn(n)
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

// typedKubeletKeys are commonly used numbers and booleans. The kubelet refuses them as strings.
var typedKubeletKeys = strings.Fields(`maxPods podsPerCore podPidsLimit maxOpenFiles maxParallelImagePulls containerLogMaxFiles
	imageGCHighThresholdPercent imageGCLowThresholdPercent evictionMaxPodGracePeriod kubeAPIQPS kubeAPIBurst registryPullQPS
	registryBurst eventRecordQPS eventBurst readOnlyPort healthzPort serverTLSBootstrap rotateCertificates failSwapOn failCgroupV1
	serializeImagePulls protectKernelDefaults seccompDefault cpuCFSQuota`)

func spellKubelet(n *yaml.Node) *yaml.Node {
	for _, key := range typedKubeletKeys {
		i := valueIndex(n, key)
		if i < 0 || !isWord(n.Content[i]) || n.Content[i].Tag != "!!str" {
			continue
		}
		value := wordAt(n.Content[i], strings.ToLower(strings.TrimSpace(n.Content[i].Value)))
		if number, err := strconv.Atoi(value.Value); err == nil {
			value.Tag, value.Value = "!!int", strconv.Itoa(number)
		} else if is, ok := oldTruth[value.Value]; ok || value.Value == "true" || value.Value == "false" {
			value.Tag, value.Value = "!!bool", strconv.FormatBool(is || value.Value == "true")
		} else {
			continue
		}
		value.Style = 0
		n = withValue(n, i, value)
	}
	return n
}

func spellKubeProxy(n *yaml.Node) *yaml.Node {
	if i := valueIndex(n, "mode"); i >= 0 {
		return withValue(n, i, respelt(n.Content[i], oneOf([]string{"iptables", "ipvs", "nftables"})))
	}
	return n
}
