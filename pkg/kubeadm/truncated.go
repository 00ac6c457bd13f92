package kubeadm

import (
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/layout"
)

// leafCertificates are the certificates that kubeadm makes on a node, below the PKI's directory.
// A worker's ca.crt has no key, nor has a certificate that an operator laid there.
var leafCertificates = []string{"apiserver", "apiserver-kubelet-client", "apiserver-etcd-client", "front-proxy-client", "etcd/server", "etcd/peer", "etcd/healthcheck-client"}

// removeTorn removes files of kubeadm that a power loss left empty, with the other
// half of a pair: kubeadm replaces missing files and stops at unreadable ones. It
// leaves the authorities, which the agent repairs, and the kubelet's configuration,
// which kubeadm overwrites.
func removeTorn(root string) error {
	for _, path := range leftBehind(root) {
		if !strings.HasPrefix(path, layout.Kubernetes+"/") || !torn(filepath.Join(root, path)) {
			continue
		}
		remove := []string{path}
		if base, isPair := pairBase(path); isPair {
			if !slices.Contains(leafCertificates, strings.TrimPrefix(base, layout.KubernetesPKI+"/")) {
				continue
			}
			remove = []string{base + ".crt", base + ".key"}
		}
		for _, p := range remove {
			if err := os.Remove(filepath.Join(root, p)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("removing a file truncated by a power loss: %w", err)
			}
		}
	}
	return nil
}

// torn says whether a file has not the form that its name promises, or lacks the
// other half of its pair.
func torn(path string) bool {
	data, err := os.ReadFile(path)
	if err != nil {
		return false // gone, with its pair
	}
	if base, isPair := pairBase(path); isPair {
		block, _ := pem.Decode(data)
		_, missing := os.Stat(base + ".crt")
		_, alone := os.Stat(base + ".key")
		return block == nil || missing != nil || alone != nil
	}
	var document map[string]any
	return yaml.Unmarshal(data, &document) != nil || len(document) == 0
}

// pairBase is the common part of the names of a certificate and its key.
func pairBase(path string) (string, bool) {
	for _, suffix := range []string{".crt", ".key"} {
		if base, ok := strings.CutSuffix(path, suffix); ok {
			return base, true
		}
	}
	return "", false
}
