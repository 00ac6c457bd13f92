package yamltext

import (
	"regexp"
	"strings"

	"gopkg.in/yaml.v3"
)

// typed matches the plain scalars that YAML 1.1, as PyYAML implements it, or the core schema of
// YAML 1.2 resolves to a number or a timestamp. The syntax alone decides, whereas yaml.v3 leaves
// text unquoted if it is out of range, such as 2026-13-45.
var typed = regexp.MustCompile(`^(?:` + strings.Join([]string{
	`[-+]?(?:0b[01_]+|0o[0-7]+|0x[0-9a-fA-F_]+|0[0-7_]+|[1-9][0-9_]*)`,
	`[-+]?[0-9][0-9_]*(?::[0-5]?[0-9])+(?:\.[0-9_]*)?`,
	`(?:[-+]?[0-9][0-9_]*\.|\.[0-9])[0-9_]*(?:[eE][-+][0-9]+)?`,
	`[-+]?(?:\.[0-9]+|[0-9]+(?:\.[0-9]*)?)(?:[eE][-+]?[0-9]+)?`,
	`[0-9]{4}-[0-9]{2}-[0-9]{2}`,
	`[0-9]{4}-[0-9]{1,2}-[0-9]{1,2}(?:[Tt]|[ \t]+)[0-9]{1,2}:[0-9]{2}:[0-9]{2}(?:\.[0-9]*)?(?:[ \t]*(?:Z|[-+][0-9]{1,2}(?::[0-9]{2})?))?`,
}, "|") + `)$`)

// ambiguous reports whether text needs quotes to be a string, beyond the words for null, true
// and false and the special floats, which yaml.v3 always quotes.
func ambiguous(text string) bool {
	switch text {
	case "":
		return false
	case "=", "<<", "y", "Y", "yes", "Yes", "YES", "on", "On", "ON", "n", "N", "no", "No", "NO", "off", "Off", "OFF":
		return true
	}
	// No number has two dots, which spares every IPv4 address the regular expression.
	return strings.ContainsAny(text[:1], "+-.0123456789") && strings.Count(text, ".") < 2 && typed.MatchString(text)
}

// fragile reports whether only double quotes preserve the white space in text. yaml.v3 drops or
// misplaces it at the start of a block, and only YAML 1.1 treats NEL, LS and PS as line breaks.
func fragile(text string) bool {
	return strings.Contains(text, "\n") && strings.ContainsAny(text[:1], "\n\t ") || strings.ContainsAny(text, "\u0085\u2028\u2029")
}

// String returns a node that every reader decodes as text. Invalid UTF-8 becomes !!binary.
func String(text string) *yaml.Node {
	n := &yaml.Node{}
	n.SetString(text)
	if n.Tag == "!!str" && (fragile(text) || ambiguous(text)) {
		n.Style = yaml.DoubleQuotedStyle
	}
	return n
}

// changes reports whether yaml.v3 would change the meaning of a scalar node by writing it in its
// style. A plain scalar that was parsed keeps its spelling: its author may mean yes as a boolean.
func changes(n *yaml.Node) bool {
	const quoted = yaml.SingleQuotedStyle | yaml.DoubleQuotedStyle | yaml.LiteralStyle
	switch {
	case n.Kind != yaml.ScalarNode || n.Tag != "" && n.Tag != "!!str":
		return false
	case n.Style&yaml.FoldedStyle != 0:
		return true // yaml.v3 adds line breaks around indented lines
	}
	return fragile(n.Value) || n.Line == 0 && n.Tag == "!!str" && n.Style&quoted == 0 && ambiguous(n.Value)
}

// protectNode returns n, or a copy in which the scalars that would change are double-quoted.
func protectNode(n *yaml.Node) *yaml.Node {
	if changes(n) {
		quoted := *n
		quoted.Style = n.Style&yaml.TaggedStyle | yaml.DoubleQuotedStyle
		return &quoted
	}
	out := n
	for i, child := range n.Content {
		protected := protectNode(child)
		if protected == child {
			continue
		}
		if out == n {
			copied := *n
			copied.Content = append([]*yaml.Node(nil), n.Content...)
			out = &copied
		}
		out.Content[i] = protected
	}
	return out
}
