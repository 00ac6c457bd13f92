package shape

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/input"
)

// reading collects what is wrong with documents while they are read.
type reading struct {
	problems []error
	elements int // of the lists read so far
}

// maxElements bounds the list elements that are read, because addresses, links and routes are
// compared with each other.
const maxElements = 2000

// node is a value in a document and the path that leads to it. Services of ten
// years write numbers as text, null for nothing, and leave out what is empty, so
// each reader below takes any of them; what is there and means nothing is a
// problem that names the path.
type node struct {
	reading *reading
	path    string
	value   any // nil, bool, json.Number, int, float64, string, []any, map[string]any
}

// json reads a JSON object, and tells apart the things that arrive in its place.
func (r *reading) json(document []byte) (node, error) {
	trimmed := bytes.TrimSpace(cluster.Text(document)) // templates and drives that people made
	switch {
	case len(trimmed) == 0:
		return node{}, errors.New("metadata document is empty")
	case trimmed[0] == '<':
		return node{}, fmt.Errorf("metadata document is HTML or XML (%q), not JSON: spec.metadata.url is wrong, or a proxy responded", head(trimmed))
	case trimmed[0] != '{':
		return node{}, fmt.Errorf("metadata document is not a JSON object: it begins with %q", head(trimmed))
	}
	if err := input.CheckValues("metadata document", trimmed); err != nil {
		return node{}, err
	}
	decoder := json.NewDecoder(bytes.NewReader(trimmed))
	decoder.UseNumber()
	var value map[string]any
	err := decoder.Decode(&value)
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return node{}, fmt.Errorf("metadata document is truncated after %d bytes: %w", len(document), err)
	case err != nil:
		return node{}, fmt.Errorf("metadata document cannot be parsed: %w", err)
	case decoder.More():
		return node{}, fmt.Errorf("metadata document cannot be parsed: unexpected data at byte %d", decoder.InputOffset())
	}
	return node{r, "", value}, nil
}

// yaml reads YAML, which JSON is too; name stands before its fields.
func (r *reading) yaml(name string, document []byte) (node, error) {
	document = cluster.Text(document)
	if trimmed := bytes.TrimSpace(document); len(trimmed) > 0 && trimmed[0] == '<' {
		return node{}, fmt.Errorf("%s: is HTML or XML (%q): spec.metadata.url is wrong, or a proxy responded", name, head(trimmed))
	}
	var value any
	root, err := input.ParseYAML(document)
	if err == nil && !root.IsZero() {
		keepText(root)
		err = root.Decode(&value)
	}
	if err != nil {
		return node{}, fmt.Errorf("%s: cannot be parsed: %w", name, err)
	}
	return node{r, name, value}, nil
}

// keepText keeps dates and numbers such as 1e3 as text, because ids and names look like
// them and cloud-init keeps them so. Other numbers stay numbers.
func keepText(n *yaml.Node) {
	if n.Tag == "!!timestamp" || n.Tag == "!!float" && !strings.Contains(n.Value, ".") {
		n.Tag = "!!str"
	}
	for _, c := range n.Content {
		keepText(c)
	}
}

// refuse notes a problem at this node.
func (n node) refuse(format string, args ...any) {
	n.reading.problems = append(n.reading.problems, fmt.Errorf("%s: %w", n.path, fmt.Errorf(format, args...)))
}

// at is the value of a key; a missing one is nothing, as null is.
func (n node) at(key string) node {
	child := node{reading: n.reading, path: join(n.path, key)}
	switch m := n.value.(type) {
	case nil:
	case map[string]any:
		child.value = m[key]
	default:
		n.refuse("expected a mapping, got %s", n.kind())
		return node{reading: n.reading, path: child.path}
	}
	return child
}

// items are the elements of a list.
func (n node) items() []node {
	switch l := n.value.(type) {
	case nil:
	case []any:
		if !n.fits(len(l)) {
			return nil
		}
		var items []node
		for i, v := range l {
			items = append(items, node{n.reading, fmt.Sprintf("%s[%d]", n.path, i), v})
		}
		return items
	default:
		n.refuse("expected a list, got %s", n.kind())
	}
	return nil
}

// fits counts the elements of a list, and reports whether they are within the limit.
func (n node) fits(elements int) bool {
	before := n.reading.elements
	if n.reading.elements += elements; before <= maxElements && n.reading.elements > maxElements {
		n.refuse("the metadata %w of %d list elements", input.ErrTooLarge, maxElements)
	}
	return n.reading.elements <= maxElements
}

// isList and isMapping say what a value is, for fields that have two forms.
func (n node) isList() bool    { _, ok := n.value.([]any); return ok }
func (n node) isMapping() bool { _, ok := n.value.(map[string]any); return ok }

// text is a word; numbers are taken as they are written.
func (n node) text() string {
	switch v := n.value.(type) {
	case nil:
		return ""
	case string:
		return strings.TrimSpace(v)
	case json.Number, int, int64, uint64, float64, bool:
		return fmt.Sprint(v)
	}
	n.refuse("expected a string, got %s", n.kind())
	return ""
}

// number is a whole number from 0 to most, and whether one is there.
func (n node) number(most uint64) (uint64, bool) {
	text := n.text()
	if text == "" {
		return 0, false
	}
	v, err := strconv.ParseUint(text, 10, 64)
	if err != nil || v > most {
		n.refuse("%.40q is not a number from 0 to %d", text, most)
		return 0, false
	}
	return v, true
}

// boolean is the value of a field that is true or false, and whether it is there.
func (n node) boolean() (is, given bool) {
	switch text := n.text(); strings.ToLower(text) {
	case "":
		return false, false
	case "true", "1", "yes":
		return true, true
	case "false", "0", "no":
		return false, true
	default:
		n.refuse("%.40q is not true or false", text)
		return false, false
	}
}

// addr is an address, invalid where there is none.
func (n node) addr() netip.Addr {
	text := n.text()
	if text == "" {
		return netip.Addr{}
	}
	a, err := netip.ParseAddr(text)
	if err != nil {
		n.refuse("%.60q is not an IP address", text)
		return netip.Addr{}
	}
	return a.Unmap().WithZone("")
}

// words are the elements of a list of text, or the words of one text that has
// commas or lines.
func (n node) words() []string {
	var words []string
	if n.isList() {
		for _, item := range n.items() {
			if w := item.text(); w != "" {
				words = append(words, w)
			}
		}
		return words
	}
	if words = split(n.text()); !n.fits(len(words)) {
		return nil
	}
	return words
}

// tags are words, or KEY=VALUE for each key of a mapping; EC2 has such a one below
// instance. A key without a value is a tag by itself.
func (n node) tags() []string {
	if !n.isMapping() {
		return n.words()
	}
	if instance := n.at("instance"); instance.isMapping() {
		return instance.tags()
	}
	var tags []string
	for _, key := range slices.Sorted(n.keys()) {
		tags = append(tags, tag(key, n.at(key).text()))
	}
	return tags
}

func tag(key, value string) string {
	if value == "" {
		return key
	}
	return key + "=" + value
}

// keys are those of a mapping.
func (n node) keys() iter.Seq[string] {
	m, _ := n.value.(map[string]any)
	return maps.Keys(m)
}

// parsed is a document that stands in another one as text.
func (n node) parsed() node {
	text, ok := n.value.(string)
	if !ok {
		return n
	}
	inner, err := n.reading.yaml(n.path, []byte(text))
	if err != nil {
		n.reading.problems = append(n.reading.problems, err)
	}
	return inner
}

func split(text string) []string {
	var words []string
	for _, w := range strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == '\n' || r == '\r' }) {
		if w = strings.TrimSpace(w); w != "" {
			words = append(words, w)
		}
	}
	return words
}

func (n node) kind() string {
	switch n.value.(type) {
	case map[string]any, map[any]any:
		return "a mapping"
	case []any:
		return "a list"
	}
	return fmt.Sprintf("%.40q", fmt.Sprint(n.value))
}

func join(path, key string) string {
	if path == "" {
		return key
	}
	return path + "." + key
}

// head returns the beginning of what came in place of a document, for a person.
func head(b []byte) string {
	const most = 120
	if len(b) > most {
		return string(b[:most]) + "…"
	}
	return string(b)
}
