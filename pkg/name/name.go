// Package name holds the rules for names by which servers are known, and a type for those
// of nodes that can hold nothing else. What another server says its name is becomes a path of the
// Kubernetes API, a selector, a row that others are looked up by: with a string
// there, a server called "." stands for all nodes. Whoever has a Node
// needs no further check; whoever has a string checks it where it arrives.
//
// Floor -1: everything may import it. For muster's own programs.
package name

import (
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
)

// maxNode is shorter than DNS-1123 allows (253): the kubelet repeats the node name
// in the label kubernetes.io/hostname, and a label value has at most 63 characters.
const maxNode = 63

// Node is the name of a node in Kubernetes. The zero value is no name.
type Node struct{ text string }

// ParseNode accepts what a node can be called, letter by letter: a DNS-1123 subdomain
// that fits into a label and is not what every server is called.
func ParseNode(text string) (Node, error) {
	if err := CheckNode(text); err != nil {
		return Node{}, fmt.Errorf("node name %s %w", quote(text), err)
	}
	return Node{text}, nil
}

// CheckNode is the rule for names of nodes. Its error is the rest of a sentence that
// begins with the name: "cannot be a node name: …".
func CheckNode(text string) error {
	switch {
	case text == "":
		return errors.New("is empty")
	case text == "localhost" || strings.HasPrefix(text, "localhost."):
		return errors.New("is not unique; give this server its own name")
	case len(text) > maxNode:
		return fmt.Errorf("has %d characters; a node name can have at most %d, because it is also used as a label value", len(text), maxNode)
	}
	for label := range strings.SplitSeq(text, ".") {
		if err := checkLabel(label); err != nil {
			return fmt.Errorf("is not a valid node name: %w", err)
		}
	}
	return nil
}

func checkLabel(label string) error {
	if label == "" {
		return errors.New("DNS labels must not be empty")
	}
	for _, r := range label {
		if (r < 'a' || r > 'z') && (r < '0' || r > '9') && r != '-' {
			return fmt.Errorf("invalid character %q: only a-z, 0-9, hyphens and dots are allowed", r)
		}
	}
	if label[0] == '-' || label[len(label)-1] == '-' {
		return fmt.Errorf("%q starts or ends with a hyphen", label)
	}
	return nil
}

// String returns the name, and "" for none.
func (n Node) String() string { return n.text }

// IsZero says that there is no name.
func (n Node) IsZero() bool { return n.text == "" }

// CheckInstance is the rule for the id of one life of one disk: 32 lower-case hex digits.
func CheckInstance(text string) error { return checkHex("instance ID", text) }

// CheckHardware is the rule for the id of a machine, whatever is installed on it.
func CheckHardware(text string) error { return checkHex("hardware ID", text) }

func checkHex(what, text string) error {
	const digits = 32
	if b, err := hex.DecodeString(text); err != nil || len(text) != digits || hex.EncodeToString(b) != text {
		return fmt.Errorf("%s %s is not %d lower-case hex digits", what, quote(text), digits)
	}
	return nil
}

// quote writes what somebody sent so that it cannot pass for anything else: escaped,
// and no longer than a line.
func quote(text string) string {
	const most = 80
	if len(text) > most {
		return fmt.Sprintf("%q…", text[:most])
	}
	return fmt.Sprintf("%q", text)
}
