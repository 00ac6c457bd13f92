package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"
)

// FlagValue returns the value of a flag in a static pod manifest, or "" if it is not set.
func FlagValue(manifest []byte, name string) (string, error) {
	_, command, err := commandOf(manifest)
	if err != nil {
		return "", err
	}
	for _, word := range command.Content {
		if value, found := strings.CutPrefix(word.Value, "--"+name+"="); found {
			return value, nil
		}
	}
	return "", nil
}

// SetFlags sets flags in a static pod manifest.
func SetFlags(manifest []byte, args []Arg) ([]byte, error) {
	document, command, err := commandOf(manifest)
	if err != nil {
		return nil, err
	}
	for _, a := range args {
		command.Content = slices.DeleteFunc(command.Content, func(word *yaml.Node) bool { return strings.HasPrefix(word.Value, "--"+a.Name+"=") })
		command.Content = append(command.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: "--" + a.Name + "=" + a.Value})
	}
	return marshalDocuments(document)
}

// commandOf finds the command of the first container.
func commandOf(manifest []byte) (document, command *yaml.Node, err error) {
	document = &yaml.Node{}
	if err := yaml.Unmarshal(manifest, document); err != nil {
		return nil, nil, fmt.Errorf("parsing the static pod manifest: %w", err)
	}
	command = lookup(document, "spec", "containers", "", "command")
	if command == nil || command.Kind != yaml.SequenceNode {
		return nil, nil, errors.New("the static pod manifest has no command")
	}
	return document, command, nil
}

// lookup returns the node at a path of keys, or nil if there is none. The key "" selects the first
// element of a list.
func lookup(n *yaml.Node, keys ...string) *yaml.Node {
	if n.Kind == yaml.DocumentNode && len(n.Content) == 1 {
		n = n.Content[0]
	}
	for _, key := range keys {
		var next *yaml.Node
		switch {
		case n.Kind == yaml.SequenceNode && key == "" && len(n.Content) > 0:
			next = n.Content[0]
		case n.Kind == yaml.MappingNode:
			for i := 0; i+1 < len(n.Content); i += 2 {
				if n.Content[i].Value == key {
					next = n.Content[i+1]
				}
			}
		}
		if next == nil {
			return nil
		}
		n = next
	}
	return n
}

// Image returns the image of a static pod. path names the manifest in errors.
func Image(path string, manifest []byte) (string, error) {
	var document yaml.Node
	if err := yaml.Unmarshal(manifest, &document); err != nil {
		return "", fmt.Errorf("reading %s: %w", path, err)
	}
	image := lookup(&document, "spec", "containers", "", "image")
	if image == nil {
		return "", fmt.Errorf("no image found in %s", path)
	}
	return image.Value, nil
}
