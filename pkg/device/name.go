package device

import (
	"errors"
	"fmt"
	"strings"

	"github.com/mustermetal/muster/pkg/name"
)

// NodeName returns the Kubernetes node name for a hostname: lower case, a
// trailing dot removed, otherwise as given. It refuses what is no DNS-1123
// subdomain and what every server would be called.
func NodeName(hostname string) (string, error) {
	node := strings.ToLower(strings.TrimSuffix(strings.TrimSpace(hostname), "."))
	if node == "" {
		return "", errors.New("the hostname is empty; set one, because it is used as the node name")
	}
	if err := name.CheckNode(node); err != nil {
		return "", fmt.Errorf("hostname %q %w", hostname, err)
	}
	return node, nil
}
