package kubeconfig

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"gopkg.in/yaml.v3"
)

// ErrInvalid means that a file is not a kubeconfig that can be edited safely.
var ErrInvalid = errors.New("cannot be edited")

// document is one kubeconfig file.
type document struct {
	path          string
	root          yaml.Node
	json, changed bool
}

// fields are the values to set in a mapping. An empty string removes the key.
type fields map[string]any

func parse(path string, data []byte) (*document, error) {
	d := &document{path: path, json: json.Valid(data)}
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	err := decoder.Decode(&d.root)
	if errors.Is(err, io.EOF) { // empty, or only comments
		return d, yaml.Unmarshal(append(data, "\napiVersion: v1\nkind: Config\n"...), &d.root)
	}
	if err != nil {
		return nil, d.invalid(err.Error())
	}
	if !errors.Is(decoder.Decode(new(yaml.Node)), io.EOF) {
		return nil, d.invalid("it contains several YAML documents")
	}
	var shape struct {
		Kind                      string
		Clusters, Users, Contexts []struct{ Cluster, User, Context map[string]any }
	}
	// The decoder's error is not shown, because it could quote a token.
	if d.top().Kind != yaml.MappingNode || d.root.Decode(&shape) != nil || shape.Kind != "" && shape.Kind != "Config" {
		return nil, d.invalid("it is not a valid kubeconfig")
	}
	return d, nil
}

func (d *document) invalid(reason string) error {
	return fmt.Errorf("%s %w: %s", d.path, ErrInvalid, reason)
}

func (d *document) top() *yaml.Node { return d.root.Content[0] }

// find returns the cluster, user or context with a name, or nil.
func (d *document) find(kind, name string) *yaml.Node {
	if list := child(d.top(), kind+"s"); list != nil {
		for _, entry := range list.Content {
			if text(entry, "name") == name {
				return entry
			}
		}
	}
	return nil
}

// put creates or updates an entry. Other fields, such as a context's namespace, are kept.
func (d *document) put(kind, name string, f fields) error {
	d.changed = true
	list, entry := ensure(d.top(), kind+"s", yaml.SequenceNode), d.find(kind, name)
	if entry == nil {
		entry = &yaml.Node{Kind: yaml.MappingNode}
		list.Content = append(list.Content, entry)
	}
	if list.Alias != nil || list.Anchor != "" || shared(entry) {
		return d.invalid(fmt.Sprintf("%s %q uses a YAML anchor or alias, so a change could affect other entries", kind, name))
	}
	return errors.Join(set(entry, fields{"name": name}), set(ensure(entry, kind, yaml.MappingNode), f))
}

func (d *document) encode() ([]byte, error) {
	if d.json {
		var value any
		if err := d.root.Decode(&value); err != nil {
			return nil, err
		}
		data, err := json.MarshalIndent(value, "", "  ")
		return append(data, '\n'), err
	}
	var b bytes.Buffer
	encoder := yaml.NewEncoder(&b)
	encoder.SetIndent(2)
	if err := errors.Join(encoder.Encode(&d.root), encoder.Close()); err != nil {
		return nil, err
	}
	_, err := parse(d.path, b.Bytes()) // fails if a replaced value had an anchor
	return b.Bytes(), err
}

func shared(n *yaml.Node) bool {
	return n.Anchor != "" || n.Alias != nil || slices.ContainsFunc(n.Content, shared)
}

// index returns the position of a key's value in a mapping, or -1.
func index(mapping *yaml.Node, key string) int {
	for i := 1; mapping != nil && i < len(mapping.Content); i += 2 {
		if mapping.Content[i-1].Value == key {
			return i
		}
	}
	return -1
}

func child(mapping *yaml.Node, key string) *yaml.Node {
	if i := index(mapping, key); i >= 0 {
		return mapping.Content[i]
	}
	return nil
}

// text returns a key's value, or "" if it is missing or not a scalar.
func text(mapping *yaml.Node, key string) (value string) {
	if n := child(mapping, key); n != nil {
		_ = n.Decode(&value)
	}
	return value
}

// ensure returns a key's value. A missing, null or empty value becomes a node of the given kind.
func ensure(mapping *yaml.Node, key string, kind yaml.Kind) *yaml.Node {
	n := child(mapping, key)
	if n == nil {
		n = new(yaml.Node)
		mapping.Content = append(mapping.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: key}, n)
	}
	if len(n.Content) == 0 && n.Alias == nil {
		n.Kind, n.Tag, n.Value, n.Style = kind, "", "", 0
	}
	return n
}

func set(mapping *yaml.Node, f fields) error {
	for _, key := range slices.Sorted(maps.Keys(f)) {
		if f[key] == "" {
			if i := index(mapping, key); i >= 0 {
				mapping.Content = slices.Delete(mapping.Content, i-1, i+1)
			}
			continue
		}
		n := ensure(mapping, key, yaml.ScalarNode)
		comment := n.LineComment
		if err := n.Encode(f[key]); err != nil {
			return err
		}
		n.LineComment = comment
	}
	return nil
}
