package kubeadm

import (
	"context"
	"fmt"

	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
)

// configurationMap is where kubeadm keeps what it gives to later control planes.
const configurationMap = "kubeadm-config"

// reconfigure changes what kubeadm gives to control planes that join later, and to all of
// them when it upgrades them.
func (k *Kubeadm) reconfigure(ctx context.Context, change config.Edit) error {
	data, version, err := k.ConfigMap(ctx, configurationMap)
	if err != nil {
		return err
	}
	text, err := config.Apply([]byte(data[config.ClusterKind]), change)
	if err != nil {
		return fmt.Errorf("ConfigMap kube-system/%s: %w", configurationMap, err)
	}
	if text == nil {
		return nil
	}
	data[config.ClusterKind] = string(text)
	next, err := k.WriteConfigMap(ctx, configurationMap, data, version)
	if err == nil && next == "" {
		err = fmt.Errorf("ConfigMap kube-system/%s was modified concurrently; try again", configurationMap)
	}
	return err
}
