package userdata

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/internal/yamltext"
)

// CloudConfigFile is a cloud-config to merge into user-data.
type CloudConfigFile struct {
	Name string // used in error messages
	Data []byte
}

// merged is the YAML that With adds to the cloud-config.
type merged struct {
	files, commands, keys string // elements of write_files, runcmd and ssh_authorized_keys
	settings              string // all other keys
	managesHosts          bool   // settings include manage_etc_hosts
	sizes                 map[string]int
}

// With returns the contents with cloud-configs merged in, replacing those of an earlier call.
// Lists are concatenated in order, and mappings are merged. Commands in runcmd run before muster
// starts. Two different values for a key, or a write to one of c.Files, is an error that names
// the file and line. Only the CloudConfig and MIME formats include the result.
func (c Contents) With(files ...CloudConfigFile) (Contents, error) {
	m := merger{origin: map[*yaml.Node]string{}}
	root := &yaml.Node{Kind: yaml.MappingNode}
	c.merged = merged{sizes: map[string]int{}}
	for _, f := range files {
		doc, err := m.parse(f)
		if err == nil {
			err = m.merge(root, doc, "")
		}
		if err != nil {
			return Contents{}, err
		}
		c.merged.sizes[f.Name] = len(f.Data)
	}
	if err := errors.Join(m.checkFiles(lookup(root, "write_files"), c.Files), m.checkUsers(root, c.AuthorizedKeys)); err != nil {
		return Contents{}, err
	}
	c.merged.managesHosts = lookup(root, "manage_etc_hosts") != nil
	lists := map[string]*string{"write_files": &c.merged.files, "runcmd": &c.merged.commands, "ssh_authorized_keys": &c.merged.keys}
	for pair := range slices.Chunk(root.Content, 2) {
		to, node := &c.merged.settings, &yaml.Node{Kind: yaml.MappingNode, Content: pair}
		if list := lists[pair[0].Value]; list != nil {
			to, node = list, pair[1]
			if node.Kind != yaml.SequenceNode && node.ShortTag() != "!!null" {
				return Contents{}, m.errorf(node, "%s must be a list; start each element with a hyphen", pair[0].Value)
			}
		}
		if len(node.Content) == 0 {
			continue
		}
		data, err := yamltext.Marshal(node)
		if err != nil {
			return Contents{}, m.errorf(pair[0], "%v", err)
		}
		*to += escapeYAML(string(data))
	}
	return c, nil
}

// merger works on YAML nodes instead of Go values, because cloud-init reads YAML 1.1: scalars
// such as yes and 0644 only keep their meaning if they keep their spelling.
type merger struct {
	origin map[*yaml.Node]string // the file of each node
}

// maxNodes stops aliases that are recursive or that expand exponentially.
const maxNodes = 50_000

func (m merger) place(n *yaml.Node) string { return fmt.Sprintf("%s:%d", m.origin[n], n.Line) }

func (m merger) errorf(n *yaml.Node, format string, args ...any) error {
	return fmt.Errorf("%s: %s", m.place(n), fmt.Sprintf(format, args...))
}

func (m merger) parse(f CloudConfigFile) (*yaml.Node, error) {
	text := cluster.Text(f.Data)
	if !begins(string(text), cloudConfigHeader) {
		return nil, fmt.Errorf("%s:1: the first line must be #cloud-config; scripts and templates cannot be merged, so put commands in runcmd", f.Name)
	}
	var doc, second yaml.Node
	d := yaml.NewDecoder(bytes.NewReader(text))
	if err := d.Decode(&doc); errors.Is(err, io.EOF) || err == nil && doc.Content[0].ShortTag() == "!!null" {
		return &yaml.Node{Kind: yaml.MappingNode}, nil
	} else if err != nil {
		return nil, fmt.Errorf("%s: %w", f.Name, err)
	}
	if err := d.Decode(&second); err == nil {
		return nil, fmt.Errorf("%s:%d: cloud-init only reads one YAML document; move this one to a separate file", f.Name, second.Line)
	} else if !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("%s: %w", f.Name, err)
	}
	if err := input.CheckTree(&doc); errors.Is(err, input.ErrTooLarge) { // normalise reports duplicate keys
		return nil, fmt.Errorf("%s: %w", f.Name, err)
	}
	root, err := m.normalise(doc.Content[0], f.Name)
	switch {
	case err != nil:
		return nil, err
	case root.Kind != yaml.MappingNode:
		return nil, m.errorf(root, "a cloud-config must be a mapping, with keys such as packages or runcmd")
	case lookup(root, "autoinstall") != nil:
		return nil, m.errorf(lookup(root, "autoinstall"), "autoinstall cannot be merged, because muster would run in the installer instead of the installed system; put the rendered user-data under autoinstall.user-data")
	case lookup(root, "<<") != nil:
		return nil, m.errorf(lookup(root, "<<"), "a merge key (<<) is not supported at the top level; specify the merged keys explicitly")
	}
	return root, nil
}

// normalise copies a node without comments, and expands aliases, whose names could collide
// between files.
func (m merger) normalise(n *yaml.Node, file string) (*yaml.Node, error) {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	out := &yaml.Node{Kind: n.Kind, Tag: n.Tag, Value: n.Value, Style: n.Style &^ yaml.FlowStyle, Line: n.Line}
	if m.origin[out] = file; len(m.origin) > maxNodes {
		return nil, m.errorf(out, "more than %d values after expanding aliases; check for an alias that refers to itself", maxNodes)
	}
	multiline := strings.Contains(n.Value, "\n")
	switch tagged := n.Style & yaml.TaggedStyle; {
	case multiline && isPlain(n.Value):
		out.Style = tagged | yaml.LiteralStyle
	case multiline || n.Style&(yaml.FoldedStyle|yaml.LiteralStyle) != 0 || escapeYAML(n.Value) != n.Value:
		out.Style = tagged | yaml.DoubleQuotedStyle
	}
	for i, child := range n.Content {
		child, err := m.normalise(child, file)
		if err != nil {
			return nil, err
		}
		if n.Kind == yaml.MappingNode && i%2 == 0 && lookup(out, child.Value) != nil {
			return nil, m.errorf(child, "duplicate key %q; merge the two entries", child.Value)
		}
		out.Content = append(out.Content, child)
	}
	return out, nil
}

// lookup returns the value of a key in a mapping, or nil.
func lookup(mapping *yaml.Node, key string) *yaml.Node {
	for pair := range slices.Chunk(mapping.Content, 2) {
		if pair[0].Value == key {
			return pair[1]
		}
	}
	return nil
}

// merge adds the mapping from to the mapping into. Errors omit the values, which may be passwords.
func (m merger) merge(into, from *yaml.Node, prefix string) error {
	for pair := range slices.Chunk(from.Content, 2) {
		key, value := pair[0].Value, pair[1]
		switch old := lookup(into, key); {
		case old == nil:
			into.Content = append(into.Content, pair...)
		case value.ShortTag() == "!!null":
		case old.ShortTag() == "!!null":
			into.Content[slices.Index(into.Content, old)] = value
		case old.Kind != value.Kind || old.Value != value.Value:
			return m.errorf(value, "%q has a different value in %s; remove one of them", prefix+key, m.place(old))
		case old.Kind == yaml.SequenceNode:
			old.Content = append(old.Content, value.Content...)
		case old.Kind == yaml.MappingNode:
			if err := m.merge(old, value, prefix+key+"."); err != nil {
				return err
			}
		}
	}
	return nil
}

func (m merger) checkFiles(list *yaml.Node, own []File) error {
	if list == nil || list.Kind != yaml.SequenceNode {
		return nil
	}
	for _, entry := range list.Content {
		var f writeFile
		if entry.Decode(&f) != nil || f.Path == "" {
			return m.errorf(entry, "each element of write_files must be a mapping with a path, and its content must be a string")
		}
		at := path.Clean("/" + f.Path)
		for _, o := range own {
			if strings.HasPrefix(o.Path+"/", at+"/") || strings.HasPrefix(at, o.Path+"/") {
				return m.errorf(entry, "write_files path %q conflicts with %s, which muster writes; change the cluster file instead, or use a drop-in for a unit", f.Path, o.Path)
			}
		}
	}
	return nil
}

// checkUsers prevents a lockout: a users list without "default" removes the account that gets the
// keys, and cloud-init blocks root logins unless disable_root says otherwise.
func (m merger) checkUsers(root *yaml.Node, keys []string) error {
	users := lookup(root, "users")
	if len(keys) == 0 || users == nil || users.Kind != yaml.SequenceNode || lookup(root, "user") != nil || lookup(root, "disable_root") != nil {
		return nil
	}
	if slices.ContainsFunc(users.Content, func(n *yaml.Node) bool { return n.Value == "default" }) {
		return nil
	}
	return m.errorf(users, `the users list omits the default user, so you would be unable to log in with spec.ssh.authorizedKeys; add "- default" to the list`)
}
