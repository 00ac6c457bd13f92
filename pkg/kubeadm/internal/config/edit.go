package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/internal/yamltext"
)

// ClusterKind is the kind of a ClusterConfiguration, and its key in the kubeadm-config ConfigMap.
const ClusterKind = "ClusterConfiguration"

// Edit modifies a ClusterConfiguration, and reports whether anything changed.
type Edit func(configuration *yaml.Node) (changed bool, err error)

// Apply returns the edited ClusterConfiguration, or nil if nothing changed.
func Apply(configuration []byte, change Edit) ([]byte, error) {
	document := &yaml.Node{}
	if err := yaml.Unmarshal(configuration, document); err != nil {
		return nil, fmt.Errorf("parsing the kubeadm %s: %w", ClusterKind, err)
	}
	root := lookup(document)
	if root.Kind != yaml.MappingNode {
		return nil, fmt.Errorf("kubeadm %s not found", ClusterKind)
	}
	changed, err := change(root)
	if err != nil || !changed {
		return nil, err
	}
	return marshalDocuments(document)
}

// ApplyToInit edits the ClusterConfiguration document in a file for kubeadm init.
func ApplyToInit(config []byte, change Edit) ([]byte, error) {
	var all []any
	for decoder := yaml.NewDecoder(bytes.NewReader(config)); ; {
		document := &yaml.Node{}
		err := decoder.Decode(document)
		if errors.Is(err, io.EOF) {
			return marshalDocuments(all...)
		}
		if kind := lookup(document, "kind"); err == nil && kind != nil && kind.Value == ClusterKind {
			_, err = change(lookup(document))
		}
		if err != nil {
			return nil, err
		}
		all = append(all, document)
	}
}

// Chain applies edits in order.
func Chain(edits ...Edit) Edit {
	return func(configuration *yaml.Node) (changed bool, err error) {
		for _, e := range edits {
			one, err := e(configuration)
			if err != nil {
				return false, err
			}
			changed = changed || one
		}
		return changed, nil
	}
}

// SetVersion sets kubernetesVersion, unless version is empty.
func SetVersion(version string) Edit {
	return func(configuration *yaml.Node) (bool, error) {
		if version == "" {
			return false, nil
		}
		stored := child(configuration, "kubernetesVersion", yaml.ScalarNode)
		if stored == nil {
			return false, errors.New("kubernetesVersion is not a string")
		}
		changed := stored.Value != version
		stored.SetString(version)
		return changed, nil
	}
}

// MergeSettings returns StaticPod.Merge as an Edit.
func MergeSettings(p StaticPod, was, is Settings) Edit {
	return func(configuration *yaml.Node) (bool, error) { return p.Merge(configuration, was, is) }
}

// AddAPIServerFlags adds the API server flags that a ClusterConfiguration does not have yet.
func AddAPIServerFlags(configuration *yaml.Node, args []Arg) (changed bool, err error) {
	list := child(child(configuration, "apiServer", yaml.MappingNode), "extraArgs", yaml.SequenceNode)
	if list == nil {
		return false, errors.New("apiServer.extraArgs must be a list in " + apiVersion)
	}
	var have []Arg
	if err := list.Decode(&have); err != nil {
		return false, fmt.Errorf("reading apiServer.extraArgs: %w", err)
	}
	before := len(have)
	for _, a := range args {
		if slices.ContainsFunc(have, func(h Arg) bool { return h.Name == a.Name }) {
			continue
		}
		have = append(have, a)
	}
	if len(have) == before {
		return false, nil
	}
	return true, yamltext.Encode(list, have)
}

// AddCertSANs adds the SANs that a ClusterConfiguration does not have yet.
func AddCertSANs(configuration *yaml.Node, names []string) (changed bool, err error) {
	list := child(child(configuration, "apiServer", yaml.MappingNode), "certSANs", yaml.SequenceNode)
	if list == nil {
		return false, errors.New("apiServer.certSANs must be a list in " + apiVersion)
	}
	var have []string
	if err := list.Decode(&have); err != nil {
		return false, fmt.Errorf("reading apiServer.certSANs: %w", err)
	}
	for _, name := range names {
		if !slices.Contains(have, name) {
			have, changed = append(have, name), true
		}
	}
	if !changed {
		return false, nil
	}
	return true, yamltext.Encode(list, have)
}

// child returns the node for a key, and creates it if it is missing. It returns nil if the node
// has a different kind.
func child(n *yaml.Node, key string, kind yaml.Kind) *yaml.Node {
	if n == nil {
		return nil
	}
	found := lookup(n, key)
	if found == nil {
		found = &yaml.Node{Kind: kind}
		n.Content = append(n.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: key}, found)
	}
	if found.Kind == yaml.ScalarNode && found.Tag == "!!null" {
		*found = yaml.Node{Kind: kind}
	}
	if found.Kind != kind {
		return nil
	}
	return found
}
