package kubeadm

import (
	"io"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/plan"
)

// The exported names that are implemented in internal packages.

// InitTokenTTL is the lifetime of the unused bootstrap token that kubeadm init creates.
const InitTokenTTL = config.InitTokenTTL

type (
	// InitInput is the input of InitConfig.
	InitInput = config.InitInput
	// JoinInput is the input of JoinConfig.
	JoinInput = config.JoinInput
)

// InitConfig returns the configuration file for kubeadm init.
func InitConfig(in InitInput) ([]byte, error) { return config.Init(in) }

// JoinConfig returns the configuration file for kubeadm join.
func JoinConfig(in JoinInput) ([]byte, error) { return config.Join(in) }

// ResetConfig returns the configuration file for kubeadm reset.
func ResetConfig() ([]byte, error) { return config.Reset() }

// Patches returns the files of kubeadm's patches directory, by name. resolver is the
// resolv.conf for the node's pods, or "" for the cluster-wide setting.
func Patches(n plan.Node, resolver string) map[string][]byte { return config.Patches(n, resolver) }

// Discovery returns the discovery kubeconfig for kubeadm join.
func Discovery(server string, caPEM []byte) ([]byte, error) { return config.Discovery(server, caPEM) }

// NewToken generates a bootstrap token.
func NewToken(random io.Reader) (cluster.Secret, error) { return config.NewToken(random) }
