package config

import (
	"fmt"

	"github.com/mustermetal/muster/pkg/kubeapi"
)

// Discovery is a kubeconfig for kubeadm join: a server and the CA that vouches
// for it. Its user has no credentials, but is there: a context without one is
// refused by client-go ("user was not specified for context"). kubeadm brings the
// bootstrap token in by itself (tlsBootstrapToken), and the kubelet.conf of a
// worker keeps the server of this file.
func Discovery(server string, caPEM []byte) ([]byte, error) {
	conf, err := kubeapi.Kubeconfig(server, caPEM, kubeapi.User{})
	if err != nil {
		return nil, fmt.Errorf("making the discovery file: %w", err)
	}
	return conf, nil
}
