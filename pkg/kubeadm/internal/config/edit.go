package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"gopkg.in/yaml.v3"
)

// ClusterKind is the kind of a ClusterConfiguration, and its key in the kubeadm-config ConfigMap.
const ClusterKind = "ClusterConfiguration"

// Edit changes a ClusterConfiguration, and says whether it did.
type Edit func(configuration *yaml.Node) (changed bool, err error)

// Apply is the text of a changed ClusterConfiguration, nil when nothing was to be changed.
func Apply(configuration []byte, change Edit) ([]byte, error) {
	document := &yaml.Node{}
	if err := yaml.Unmarshal(configuration, document); err != nil {
		return nil, fmt.Errorf("reading kubeadm's %s: %w", ClusterKind, err)
	}
	root := below(document)
	if root.Kind != yaml.MappingNode {
		return nil, fmt.Errorf("it has no %s of kubeadm", ClusterKind)
	}
	changed, err := change(root)
	if err != nil || !changed {
		return nil, err
	}
	return documents(document)
}

// ApplyToInit changes the ClusterConfiguration among the documents of a file for kubeadm init.
func ApplyToInit(config []byte, change Edit) ([]byte, error) {
	var all []any
	for decoder := yaml.NewDecoder(bytes.NewReader(config)); ; {
		document := &yaml.Node{}
		err := decoder.Decode(document)
		if errors.Is(err, io.EOF) {
			return documents(all...)
		}
		if kind := below(document, "kind"); err == nil && kind != nil && kind.Value == ClusterKind {
			_, err = change(below(document))
		}
		if err != nil {
			return nil, err
		}
		all = append(all, document)
	}
}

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

func MergeSettings(p StaticPod, was, is Settings) Edit {
	return func(configuration *yaml.Node) (bool, error) { return p.Merge(configuration, was, is) }
}

// AddAPIServerFlags adds arguments of the API server to a ClusterConfiguration that lacks them.
func AddAPIServerFlags(configuration *yaml.Node, args []Arg) (changed bool, err error) {
	list := child(child(configuration, "apiServer", yaml.MappingNode), "extraArgs", yaml.SequenceNode)
	if list == nil {
		return false, errors.New("apiServer.extraArgs is not a list, as in " + apiVersion)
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
	return true, list.Encode(have)
}

// AddCertSANs adds names to a ClusterConfiguration that lacks them.
func AddCertSANs(configuration *yaml.Node, names []string) (changed bool, err error) {
	list := child(child(configuration, "apiServer", yaml.MappingNode), "certSANs", yaml.SequenceNode)
	if list == nil {
		return false, errors.New("apiServer.certSANs is not a list, as in " + apiVersion)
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
	return true, list.Encode(have)
}

// child is the node of a key, which is made where it is missing; nil when it is of another
// kind.
func child(n *yaml.Node, key string, kind yaml.Kind) *yaml.Node {
	if n == nil {
		return nil
	}
	found := below(n, key)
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
