package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/input"
)

// MaxBytes is the largest cluster file that is read: a thousand servers in
// spec.static take a fifth of it, and user-data of its size is refused by every
// platform but those that carry files.
const MaxBytes = input.MaxDocument

// maxDepth is how deep mappings and lists may be nested: configuration of
// containerd, the deepest that is passed on, has eight levels.
const maxDepth = 64

// yaml12 is the line with which some programs begin a file. yaml.v3 reads such files, and
// refuses the line.
var yaml12 = regexp.MustCompile(`(?m)^%YAML 1\.2`)

// document parses text of a kind, Kind or LockKind, and returns its root; nil when it
// is none.
func (d *decoder) document(data []byte, kind string) *yaml.Node {
	if len(data) > MaxBytes {
		d.add(SeverityError, place{1, 1}, "", "check that this is a cluster file; `userdata init NAME` creates one of about 5 KB", fmt.Sprintf("the file exceeds the limit of %d bytes", MaxBytes))
		return nil
	}
	if at := bytes.IndexByte(data, 0); at >= 0 {
		line := bytes.Count(data[:at], []byte("\n")) + 1
		col := utf8.RuneCount(data[bytes.LastIndexByte(data[:at], '\n')+1:at]) + 1
		d.add(SeverityError, place{line, col}, "", "save it as plain text; archives and Word or Excel documents are not supported", "not a text file: contains a NUL byte")
		return nil
	}
	if bytes.HasPrefix(data, []byte(`{\rtf`)) {
		d.add(SeverityError, place{1, 1}, "", "save it as plain text", "this is rich text (RTF), not plain text")
		return nil
	}
	if is := userData(data); is != "" {
		d.add(SeverityError, place{1, 1}, "", "extract the cluster file with `userdata show`", is)
		return nil
	}
	if json.Valid(data) {
		data = bytes.ReplaceAll(data, []byte("\t"), []byte(" ")) // no string of JSON has one as it is
	}
	data = yaml12.ReplaceAll(data, []byte("%YAML 1.1"))
	data, masks := mask(data)
	dec := yaml.NewDecoder(bytes.NewReader(data))
	var doc, second yaml.Node
	if err := dec.Decode(&doc); errors.Is(err, io.EOF) {
		d.refuse(&yaml.Node{Line: 1, Column: 1}, "", "create a cluster file with `userdata init NAME`", "the file is empty")
		return nil
	} else if err != nil {
		switch {
		case d.strange(masks.misled(data)):
		case ours.Match(data):
			d.syntax(data)
		default: // a page, a script: its errors say nothing
			d.isOther(&yaml.Node{Kind: yaml.ScalarNode, Line: 1, Column: 1}, kind)
		}
		return nil
	}
	root := doc.Content[0]
	if d.strange(masks.unmask(root)) {
		return nil
	}
	if !d.shallow(root, 0) {
		return nil
	}
	if d.isOther(root, kind) {
		return nil
	}
	if err := dec.Decode(&second); err == nil {
		d.add(SeverityError, place{second.Line, second.Column}, "", "remove this `---` and everything after it", "multiple YAML documents are not supported")
	} else if !errors.Is(err, io.EOF) {
		d.syntax(data)
	}
	return root
}

// userData says that text is user-data around a cluster file.
func userData(data []byte) string {
	for _, head := range []string{"#cloud-config", "#!", "## template: jinja", "MIME-Version:", "Content-Type: multipart/"} {
		if bytes.HasPrefix(data, []byte(head)) {
			return "this is user-data, not a cluster file"
		}
	}
	return ""
}

var documentNames = map[string]string{Kind: "cluster file", LockKind: "lock file"}

// groups are the APIs of documents that people have beside a cluster file.
var groups = []struct{ group, is string }{
	{"kubeadm.k8s.io", "a kubeadm configuration"},
	{"kubelet.config.k8s.io", "a kubelet configuration"},
	{"kubeproxy.config.k8s.io", "a kube-proxy configuration"},
	{"cluster.x-k8s.io", "a Cluster API object"},
}

// shapes are documents without an apiVersion, by keys of which they have all.
var shapes = []struct{ keys, is string }{
	{"ignition", "user-data in Ignition format"},
	{"write_files", "a cloud-config"}, {"runcmd", "a cloud-config"}, {"packages", "a cloud-config"}, {"ssh_authorized_keys", "a cloud-config"}, {"users", "a cloud-config"},
	{"instance-id", "instance metadata"}, {"instance_id", "instance metadata"}, {"hostname", "instance metadata"}, {"local-hostname", "instance metadata"}, {"uuid", "instance metadata"},
	{"links networks", "instance network metadata"},
	{"ethernets", "a network configuration"}, {"network", "a network configuration or instance metadata"},
	{"machine cluster", "a Talos machine configuration"},
	{"services", "a Compose file"},
	{"all", "an Ansible inventory"},
}

// ours is a line with a key of a cluster file or of a lock file, in a text that is no YAML.
var ours = regexp.MustCompile(`(?m)^\W*(apiVersion|kind|metadata|spec|artifacts)\W`)

// isOther reports a document that is not of a kind.
func (d *decoder) isOther(root *yaml.Node, kind string) bool {
	is, hint := otherDocument(root, kind)
	if is != "" {
		d.add(SeverityError, place{root.Line, root.Column}, "", hint, "this is "+is+", not a "+documentNames[kind])
	}
	return is != ""
}

// otherDocument says what a document is that is not of a kind, and what to do; "" for
// one that is, or is meant to be.
func otherDocument(root *yaml.Node, kind string) (is, hint string) {
	hint = "create a cluster file with `userdata init NAME` and pass it with -f"
	if kind == LockKind {
		hint = "create it with `userdata lock`"
	}
	switch {
	case root.Kind == yaml.SequenceNode:
		return "a list", hint
	case root.Kind == yaml.ScalarNode && !isNull(root):
		return "text", hint
	}
	values := map[string]*yaml.Node{}
	for i := 0; i+1 < len(root.Content); i += 2 {
		values[root.Content[i].Value] = root.Content[i+1]
	}
	word := func(key string) string {
		if n := values[key]; n != nil && n.Kind == yaml.ScalarNode {
			return abbreviate(n.Value)
		}
		return ""
	}
	api, its := word("apiVersion"), word("kind")
	switch {
	case strings.HasPrefix(api, "muster/"):
		if its != kind && documentNames[its] != "" {
			return "a " + documentNames[its], hint
		}
		return "", ""
	case kind == Kind && isSpec(values["spec"]), kind == LockKind && values["artifacts"] != nil:
		return "", "" // with a wrong head
	case api == "v1" && its == "Config":
		return "a kubeconfig", hint
	case api != "":
		group, _, _ := strings.Cut(api, "/")
		for _, g := range groups {
			if group == g.group || strings.HasSuffix(group, "."+g.group) {
				return g.is + " (" + strings.TrimSpace(its+" in "+api) + ")", hint
			}
		}
		if its != "" && its != Kind || strings.Contains(api, ".") {
			return fmt.Sprintf("a manifest for another tool (%s in %s)", or(its, "kind"), api), hint
		}
		return "", ""
	case its != "" && nearest(its, []string{Kind, LockKind}) == "":
		return "a manifest for another tool (" + its + ")", hint
	}
	if is = shapeOf(values); strings.HasPrefix(is, "user-data") {
		hint = "if it contains a cluster file, extract it with `userdata show`"
	}
	return is, hint
}

// isSpec says that a node is meant as the spec of a cluster file: it has two of its keys.
func isSpec(n *yaml.Node) bool {
	if n == nil || n.Kind != yaml.MappingNode {
		return false
	}
	known, found := keysOf(reflect.TypeFor[Spec]()), 0
	for i := 0; i < len(n.Content); i += 2 {
		if slices.Contains(known, n.Content[i].Value) {
			found++
		}
	}
	return found > 1
}

// shapeOf names a document without an apiVersion by its keys, "" for one that has a key
// of a cluster file or of a lock file, or nearly.
func shapeOf(values map[string]*yaml.Node) string {
	for _, s := range shapes {
		if !slices.ContainsFunc(strings.Fields(s.keys), func(key string) bool { return values[key] == nil }) {
			return s.is
		}
	}
	known := append(keysOf(reflect.TypeFor[Cluster]()), "artifacts")
	keys := sortedKeys(values)
	if len(keys) == 0 || slices.ContainsFunc(keys, func(key string) bool { return nearest(key, known) != "" }) {
		return ""
	}
	return "a document with the keys " + abbreviate(strings.Join(keys, ", "))
}

// shallow says that nothing in the document is nested too deep to be meant.
func (d *decoder) shallow(n *yaml.Node, depth int) bool {
	if depth > maxDepth {
		d.add(SeverityError, place{n.Line, n.Column}, "", "check brackets and indentation", fmt.Sprintf("nested more than %d levels deep", maxDepth))
		return false
	}
	for _, c := range n.Content {
		if !d.shallow(c, depth+1) {
			return false // one place is enough
		}
	}
	return true
}
