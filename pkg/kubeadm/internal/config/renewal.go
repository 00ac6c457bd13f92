package config

import (
	"time"

	"github.com/mustermetal/muster/pkg/plan"
)

// renewalConfiguration and renewalCluster are the part of kubeadm's configuration that
// its certs renew goes by; without one it takes its defaults when no API server answers,
// with RSA keys.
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

func Renewal(version string, n plan.Node, life time.Duration) ([]byte, error) {
	server := renewalConfiguration{APIVersion: apiVersion, Kind: "InitConfiguration", LocalAPIEndpoint: apiEndpoint{AdvertiseAddress: n.Private, BindPort: plan.APIServerPort}}
	server.NodeRegistration.Name, server.NodeRegistration.CRISocket = n.Name, CRISocket
	return documents(server, renewalCluster{
		APIVersion: apiVersion, Kind: "ClusterConfiguration", KubernetesVersion: version,
		EncryptionAlgorithm: "ECDSA-P256", CertificateValidityPeriod: life.Round(time.Second).String(),
	})
}
