package input

import (
	"fmt"
	"strings"

	"gopkg.in/yaml.v3"
)

// CheckValues refuses YAML or JSON with too many values, without parsing it. It counts the
// punctuation that can start a value, including that in strings and comments.
func CheckValues(name string, text []byte) error {
	count := 0
	for i, c := range text {
		switch c {
		case ',', '[', '{':
			count++
		case '-', ':', '?':
			if i+1 == len(text) || text[i+1] <= ' ' || text[i+1] > '~' { // YAML has line breaks outside ASCII
				count++
			}
		}
	}
	if count > MaxValues {
		return fmt.Errorf("%s %w of %d values; check that it is the right file", name, ErrTooLarge, MaxValues)
	}
	return nil
}

// CheckTree refuses parsed YAML that would be too costly to decode or to write with its aliases
// expanded, or that has duplicate keys.
func CheckTree(root *yaml.Node) error { return new(treeSize).add(root, 0) }

type treeSize struct{ values, bytes int }

func (s *treeSize) add(n *yaml.Node, depth int) error {
	line := n.Line
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	s.values++
	s.bytes += len(n.Tag) + len(n.Value) + depth*strings.Count(n.Value, "\n") // every line is indented
	switch {
	case depth > maxDepth:
		return fmt.Errorf("line %d: the nesting %w of %d levels; check for an alias that refers to itself", line, ErrTooLarge, maxDepth)
	case s.values > MaxValues || s.bytes > MaxUserData:
		return fmt.Errorf("line %d: with its aliases expanded, the document %w of %d values or %s", line, ErrTooLarge, MaxValues, FormatSize(MaxUserData))
	case n.Kind == yaml.MappingNode && len(n.Content) > 2*MaxKeys:
		return fmt.Errorf("line %d: the mapping %w of %d keys", line, ErrTooLarge, MaxKeys)
	}
	seen := map[string]bool{}
	for i, child := range n.Content {
		if n.Kind == yaml.MappingNode && i%2 == 0 {
			if seen[child.Value] {
				return fmt.Errorf("line %d: duplicate key %.64q; merge the two entries", child.Line, child.Value)
			}
			seen[child.Value] = true
		}
		if err := s.add(child, depth+1); err != nil {
			return err
		}
	}
	return nil
}

// ParseYAML parses the first document of a text within the limits of CheckValues and CheckTree.
func ParseYAML(text []byte) (*yaml.Node, error) {
	var root yaml.Node
	if err := CheckValues("the document", text); err != nil {
		return nil, err
	}
	if err := yaml.Unmarshal(text, &root); err != nil {
		return nil, err
	}
	return &root, CheckTree(&root)
}
