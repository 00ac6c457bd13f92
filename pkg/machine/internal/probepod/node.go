package probepod

import (
	"context"
	"crypto/x509"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/layout"
)

// Kubelet implements Node with the kubelet's credentials, which workers have too.
type Kubelet struct{ Root string }

func (k Kubelet) load() (access kubeapi.Access, node string, err error) {
	access, err = kubeapi.Load(k.Root, layout.KubeletConf)
	if err != nil {
		return access, "", fmt.Errorf("reading the kubelet's credentials: %w", err)
	}
	if access.Client != nil {
		if cert, err := x509.ParseCertificate(access.Client.Certificate[0]); err == nil {
			if node, ok := strings.CutPrefix(cert.Subject.CommonName, "system:node:"); ok {
				return access, node, nil
			}
		}
	}
	return access, "", fmt.Errorf("%s has no node certificate yet", layout.KubeletConf)
}

// Name returns the node's name.
func (k Kubelet) Name() (string, error) {
	_, node, err := k.load()
	return node, err
}

// API returns a client with the kubelet's credentials, and the node's name.
func (k Kubelet) API() (*kubeapi.API, string, error) {
	access, node, err := k.load()
	if err != nil {
		return nil, "", err
	}
	return access.API(), node, nil
}

// Full compares the node's pods that have not terminated with its allocatable pods.
func (k Kubelet) Full(ctx context.Context) (bool, error) {
	api, name, err := k.API()
	if err != nil {
		return false, err
	}
	var node struct {
		Status struct{ Allocatable struct{ Pods string } }
	}
	if err := api.Call(ctx, http.MethodGet, kubeapi.At("/api/v1/nodes").Object(name), nil, &node); err != nil {
		return false, err
	}
	// The API server writes 1000 as 1k.
	room, err := strconv.Atoi(strings.NewReplacer("k", "000", "M", "000000").Replace(node.Status.Allocatable.Pods))
	if err != nil {
		return false, fmt.Errorf("node %s reports %q allocatable pods", name, node.Status.Allocatable.Pods)
	}
	pods, err := kubeapi.List[struct{ Status struct{ Phase string } }](ctx, api, kubeapi.At("/api/v1/pods").Where("spec.nodeName", name))
	if err != nil {
		return false, err
	}
	for _, pod := range pods {
		if pod.Status.Phase != "Succeeded" && pod.Status.Phase != "Failed" {
			room--
		}
	}
	return room <= 0, nil
}
