package cluster

import (
	"cmp"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"
)

// This file reads a hint as a user does: from its text alone.

// A change edits a parsed file in place.
type change func(root *yaml.Node) error

// A remedy is one of the alternatives that a hint offers.
type remedy struct {
	text    string
	changes []change
}

func (r remedy) apply(file string) (string, error) {
	var doc yaml.Node
	if err := yaml.Unmarshal(Text([]byte(file)), &doc); err != nil || len(doc.Content) == 0 {
		return "", fmt.Errorf("the file cannot be edited as YAML: %w", err)
	}
	for _, c := range r.changes {
		if err := c(doc.Content[0]); err != nil {
			return "", err
		}
	}
	data, err := yaml.Marshal(doc.Content[0])
	return string(data), err
}

// cutOutside splits text at a separator, except in brackets and quotes.
func cutOutside(text, separator string) (parts []string) {
	depth, quote, from := 0, byte(0), 0
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case quote != 0 && c == '\\':
			i++
		case quote != 0:
			if c == quote {
				quote = 0
			}
		case c == '"' || c == '`':
			quote = c
		case c == '[' || c == '{':
			depth++
		case c == ']' || c == '}':
			depth--
		case depth == 0 && i >= from && strings.HasPrefix(text[i:], separator):
			parts, from = append(parts, text[from:i]), i+len(separator)
		}
	}
	return append(parts, text[from:])
}

// afterValue is what may follow a value. Anything else makes the first word the start of a
// sentence, as in "use a shorter pattern".
var afterValue = regexp.MustCompile(`^(,|$| (for|to|if|with|or) )`)

// literal reads the YAML value at the start of text.
func literal(text string) (value *yaml.Node, rest string) {
	word := strings.TrimSuffix(cutOutside(text, " ")[0], ",")
	var doc yaml.Node
	if rest = text[len(word):]; !afterValue.MatchString(rest) || strings.Contains(word, "…") || yaml.Unmarshal([]byte(word), &doc) != nil || len(doc.Content) == 0 {
		return nil, ""
	}
	return doc.Content[0], rest
}

const keyPath = `((?:apiVersion|kind|spec|metadata|programs|runtime|lock)(?:[.\[]\S*[^\s:,])?)`

var (
	hintAllowed = regexp.MustCompile(`^(?:did you mean (\S+)\? )?allowed: (.*)$`)
	hintMeant   = regexp.MustCompile(`^did you mean (\S+)\?$|^rename it to (\S+)$`)
	hintBetween = regexp.MustCompile(`^must be between (\w+) and (\w+)|^the default is (\w+)$`)
	hintRemove  = regexp.MustCompile(`^(?:remove (?:it|the key|the duplicate)|keep one of them)(?:$|, | to | for )`)
	hintPath    = regexp.MustCompile(`^(?:remove )?` + keyPath + `(?:$| if )`)
	hintSet     = regexp.MustCompile(`^set (\S+): (.*)$`)
	hintAdd     = regexp.MustCompile(`^add (\{.*\}) to ` + keyPath)
	hintMove    = regexp.MustCompile(`^move (it|\S+) to (?:` + keyPath + `|a separate element)$`)
	hintValue   = regexp.MustCompile(`^(?:use|for example) (.*)$|such as (.*)$`)
	hintKeyed   = regexp.MustCompile(`^(\w+): (.*)$`)
	hintBare    = regexp.MustCompile(`^(?:[{"]|\S*\d|(?:true|false|UTC)\b)`)
	namedPath   = regexp.MustCompile(`\b(?:spec|kubernetes|network|servers)(?:\.[A-Za-z]\w*|\[\d*\])+`)
	firstQuoted = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)
)

// remediesOf returns every alternative in a hint that is an edit of the file.
func remediesOf(p Problem) (all []remedy) {
	for i, clause := range cutOutside(p.Hint, "; ") {
		replace := func(words ...string) {
			for _, word := range words {
				if value, _ := literal(word); value != nil {
					all = append(all, remedy{word, []change{replaceValue(p, value)}})
				}
			}
		}
		if m := hintAllowed.FindStringSubmatch(clause); m != nil {
			replace(append(strings.Split(m[2], ", "), m[1])...)
			continue
		}
		if m := hintBetween.FindStringSubmatch(clause); m != nil {
			replace(m[1:]...)
			continue
		}
		if i > 0 {
			continue // an explanation
		}
		for j, alternative := range cutOutside(clause, ", or ") {
			if j > 0 && hintBare.MatchString(alternative) {
				alternative = "use " + alternative
			}
			r := remedy{text: alternative}
			for _, step := range cutOutside(alternative, " and ") {
				if c := changeOf(p, step); c != nil {
					r.changes = append(r.changes, c)
				}
			}
			if len(r.changes) > 0 {
				all = append(all, r)
			}
			if _, other, ok := strings.Cut(alternative, " or "); ok && strings.HasPrefix(alternative, "for example ") {
				replace(other)
			}
		}
	}
	return all
}

// changeOf reads one instruction. It returns nil for one that needs the user's knowledge.
func changeOf(p Problem, text string) change {
	if m := hintMeant.FindStringSubmatch(text); m != nil {
		value, _ := literal(m[1] + m[2])
		if m[2] == "" && !strings.HasPrefix(p.Message, "unknown") && !strings.HasSuffix(p.Message, strconv.Quote(lastKey(p.Path))) {
			return replaceValue(p, value)
		}
		return at(p.Path, func(holder *yaml.Node, i int) { holder.Content[i-1] = value })
	}
	if hintRemove.MatchString(text) && isDuplicateKey(p) {
		return at(p.Path, func(holder *yaml.Node, i int) {
			for j := len(holder.Content) - 2; j > i; j -= 2 {
				if holder.Content[j].Value == holder.Content[i-1].Value {
					holder.Content = slices.Delete(holder.Content, j, j+2)
				}
			}
		})
	} else if hintRemove.MatchString(text) {
		return removeAt(p.Path)
	}
	if m := hintPath.FindStringSubmatch(text); m != nil {
		return removeAt(m[1])
	}
	if m := hintSet.FindStringSubmatch(text); m != nil {
		if value, _ := literal(m[2]); value != nil {
			return setAt(resolve(p, m[1]), value)
		}
	}
	if m := hintAdd.FindStringSubmatch(text); m != nil {
		value, _ := literal(m[1])
		return appendAt(m[2], value)
	}
	if m := hintMove.FindStringSubmatch(text); m != nil {
		if m[1] == "it" {
			m[1] = p.Path
		}
		return move(m[1], strings.ReplaceAll(m[2], "[]", "[0]"))
	}
	if m := hintValue.FindStringSubmatch(text); m != nil && !strings.HasPrefix(text, "match ") && !strings.Contains(text, " file, such as") {
		words, path := m[1]+m[2], p.Path
		if _, example, ok := strings.Cut(words, "such as "); ok {
			words = example
		}
		if keyed := hintKeyed.FindStringSubmatch(words); keyed != nil {
			path, words = resolve(p, keyed[1]), keyed[2]
		}
		if value, _ := literal(words); value != nil && path == p.Path {
			return replaceValue(p, value)
		} else if value != nil {
			return setAt(path, value)
		}
	}
	edit := func(f func(n *yaml.Node)) change {
		return at(p.Path, func(holder *yaml.Node, i int) { f(holder.Content[i]) })
	}
	switch {
	case text == "quote the value":
		return edit(func(n *yaml.Node) { n.Tag, n.Style = "!!str", yaml.DoubleQuotedStyle })
	case strings.HasPrefix(text, "remove the tag "):
		return edit(func(n *yaml.Node) { n.Tag, n.Style = "", 0 })
	case strings.HasPrefix(text, "remove &"):
		return edit(func(n *yaml.Node) { n.Anchor = "" })
	case text == "replace them with straight quotes":
		return edit(func(n *yaml.Node) {
			n.Value, n.Style = strings.Trim(n.Value, "“”„‘’‚«»"), yaml.DoubleQuotedStyle
		})
	case text == unwrap:
		return edit(func(n *yaml.Node) {
			for n.Kind == yaml.SequenceNode && len(n.Content) > 0 {
				*n = *n.Content[0]
			}
		})
	}
	return nil
}

// resolve takes a single key for the closest key of that name.
func resolve(p Problem, key string) string {
	for path := p.Path; path != ""; path = parent(path) {
		if full := join(parent(path), key); !strings.Contains(key, ".") && isKeyPath(full) {
			return full
		}
	}
	return key
}

// isKeyPath reports whether the cluster file has such a key. Indices are optional.
func isKeyPath(path string) bool {
	t := reflect.TypeFor[Cluster]()
	for key := range strings.SplitSeq(path, ".") {
		if t.Kind() == reflect.Map {
			return true
		}
		key, _, indexed := strings.Cut(key, "[")
		var next reflect.Type
		for i := 0; t.Kind() == reflect.Struct && i < t.NumField(); i++ {
			if fieldKey(t.Field(i)) == key {
				next = t.Field(i).Type
			}
		}
		if t = next; t == nil || indexed && t.Kind() != reflect.Slice {
			return false
		} else if t.Kind() == reflect.Slice {
			t = t.Elem()
		}
	}
	return true
}

var leadingIndex = regexp.MustCompile(`^\[(\d+)\]\.?`)

// find returns the last node on a path that is in the file, as an index in its holder, and the
// rest of the path. Of two equal keys, it takes the first.
func find(root *yaml.Node, path string) (holder *yaml.Node, i int, rest string) {
	holder = &yaml.Node{Content: []*yaml.Node{root}}
	for path != "" {
		n, next, length := holder.Content[i], -1, 0
		if m := leadingIndex.FindStringSubmatch(path); m != nil {
			if j, _ := strconv.Atoi(m[1]); n.Kind == yaml.SequenceNode && j < len(n.Content) {
				next, length = j, len(m[0])
			} else if j == 0 && n.Kind != yaml.SequenceNode && !isNull(n) { // one element without its list
				path = path[len(m[0]):]
				continue
			}
		}
		for j := 0; n.Kind == yaml.MappingNode && j < len(n.Content); j += 2 {
			key := abbreviate(n.Content[j].Value)
			if after, ok := strings.CutPrefix(path, key); ok && len(key) > length && (after == "" || after[0] == '.' || after[0] == '[') {
				next, length = j+1, len(key)
			}
		}
		if next < 0 {
			break
		}
		holder, i, path = n, next, strings.TrimPrefix(path[length:], ".")
	}
	return holder, i, path
}

func at(path string, f func(holder *yaml.Node, i int)) change {
	return func(root *yaml.Node) error {
		holder, i, rest := find(root, path)
		if rest != "" && holder.Content[i].Kind != yaml.ScalarNode {
			return fmt.Errorf("%s is not in the file", path)
		}
		f(holder, i)
		return nil
	}
}

func removeAt(path string) change {
	return at(path, func(holder *yaml.Node, i int) {
		from := i
		if holder.Kind == yaml.MappingNode {
			from--
		}
		holder.Content = slices.Delete(holder.Content, from, i+1)
	})
}

// setAt creates the keys and elements that are missing.
func setAt(path string, value *yaml.Node) change {
	return func(root *yaml.Node) error {
		for {
			holder, i, rest := find(root, path)
			n := holder.Content[i]
			empty := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!null"}
			switch {
			case rest == "":
				holder.Content[i] = value
				return nil
			case rest[0] == '[' && n.Kind == yaml.SequenceNode:
				n.Content = append(n.Content, empty)
			case rest[0] == '[':
				holder.Content[i] = sequenceAt(n)
			case n.Kind == yaml.MappingNode:
				n.Content = append(n.Content, wordAt(&yaml.Node{}, rest[:strings.IndexAny(rest+".", ".[")]), empty)
			default:
				holder.Content[i] = mappingAt(n)
			}
		}
	}
}

func appendAt(list string, value *yaml.Node) change {
	return func(root *yaml.Node) error {
		elements := []*yaml.Node{value}
		if holder, i, rest := find(root, list); rest == "" && holder.Content[i].Kind == yaml.SequenceNode {
			elements = append(holder.Content[i].Content, value)
		} else if rest == "" && !isNull(holder.Content[i]) {
			elements = []*yaml.Node{holder.Content[i], value}
		}
		return setAt(list, sequenceAt(value, elements...))(root)
	}
}

// move without a destination makes a key a new element of its list.
func move(from, to string) change {
	return func(root *yaml.Node) error {
		holder, i, _ := find(root, from)
		put := setAt(to, holder.Content[i])
		if to == "" {
			put = appendAt(parent(parent(from)), &yaml.Node{Kind: yaml.MappingNode, Content: slices.Clone(holder.Content[i-1 : i+1])})
		}
		return cmp.Or(removeAt(from)(root), put(root))
	}
}

// replaceValue replaces only the quoted part of a string that stands for several values, such as
// a taint on one line.
func replaceValue(p Problem, value *yaml.Node) change {
	return func(root *yaml.Node) error {
		holder, i, rest := find(root, p.Path)
		n := holder.Content[i]
		part, _ := strconv.Unquote(firstQuoted.FindString(p.Message))
		several := rest != "" || strings.Contains(n.Value, ",") && strings.HasSuffix(p.Path, "]")
		if several && value.Kind == yaml.ScalarNode && part != "" && part != n.Value && strings.Contains(n.Value, part) {
			n.Value = strings.Replace(n.Value, part, value.Value, 1)
			return nil
		}
		if p.Path == "spec.kubernetes.endpoint" && value.Kind == yaml.ScalarNode && valueIndex(n, "external") >= 0 && strings.HasPrefix(p.Hint, "use the") {
			return setAt(p.Path+".address", value)(root)
		}
		return setAt(p.Path, value)(root)
	}
}
