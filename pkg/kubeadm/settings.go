package kubeadm

import (
	"fmt"
	"os"

	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/layout"
)

// settingsOf reads a component's manifest.
func (k *Kubeadm) settingsOf(p config.StaticPod) (config.Settings, error) {
	data, err := os.ReadFile(k.path(p.Manifest))
	if err != nil {
		return config.Settings{}, err
	}
	s, err := p.Parse(data, k.advertisedAddress())
	if err != nil {
		return s, fmt.Errorf("reading %s: %w", k.path(p.Manifest), err)
	}
	return s, nil
}

// advertisedAddress is that of this server's API server, or "" if there is none.
func (k *Kubeadm) advertisedAddress() string {
	manifest, _ := os.ReadFile(k.path(layout.APIServer))
	address, _ := config.FlagValue(manifest, "advertise-address")
	return address
}
