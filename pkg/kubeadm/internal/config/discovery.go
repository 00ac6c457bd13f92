package config

import (
	"fmt"

	"github.com/mustermetal/muster/pkg/kubeapi"
)

// Discovery returns a kubeconfig for kubeadm join, with a server and its CA. It has a user without
// credentials, because client-go rejects a context without one ("user was not specified for
// context"). kubeadm adds the bootstrap token (tlsBootstrapToken), and a worker's kubelet.conf
// keeps the server from this file.
func Discovery(server string, caPEM []byte) ([]byte, error) {
	conf, err := kubeapi.Kubeconfig(server, caPEM, kubeapi.User{})
	if err != nil {
		return nil, fmt.Errorf("generating the discovery file: %w", err)
	}
	return conf, nil
}
