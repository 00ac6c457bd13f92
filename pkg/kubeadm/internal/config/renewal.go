package config

import (
	"time"

	"github.com/mustermetal/muster/pkg/plan"
)

// renewalConfiguration and renewalCluster are the subset of kubeadm's configuration that kubeadm
// certs renew uses. Without them it falls back to its defaults, including RSA keys, when no API
// server is reachable.
type renewalConfiguration struct {
	APIVersion       string `yaml:"apiVersion"`
	Kind             string `yaml:"kind"`
	NodeRegistration struct {
		Name      string `yaml:"name"`
		CRISocket string `yaml:"criSocket"`
	} `yaml:"nodeRegistration"`
	LocalAPIEndpoint apiEndpoint `yaml:"localAPIEndpoint"`
}

type renewalCluster struct {
	APIVersion                string `yaml:"apiVersion"`
	Kind                      string `yaml:"kind"`
	KubernetesVersion         string `yaml:"kubernetesVersion"`
	EncryptionAlgorithm       string `yaml:"encryptionAlgorithm"`
	CertificateValidityPeriod string `yaml:"certificateValidityPeriod"`
}

// Renewal returns the file for kubeadm certs renew. life is the validity period of the new certificates.
func Renewal(version string, n plan.Node, life time.Duration) ([]byte, error) {
	server := renewalConfiguration{APIVersion: apiVersion, Kind: "InitConfiguration", LocalAPIEndpoint: apiEndpoint{AdvertiseAddress: n.Private, BindPort: plan.APIServerPort}}
	server.NodeRegistration.Name, server.NodeRegistration.CRISocket = n.Name, CRISocket
	return marshalDocuments(server, renewalCluster{
		APIVersion: apiVersion, Kind: "ClusterConfiguration", KubernetesVersion: version,
		EncryptionAlgorithm: "ECDSA-P256", CertificateValidityPeriod: life.Round(time.Second).String(),
	})
}
