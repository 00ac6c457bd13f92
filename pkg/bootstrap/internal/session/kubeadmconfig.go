package session

import (
	"context"
	"fmt"
	"slices"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// The ConfigMap in kube-system that kubeadm reads when a server joins, and its key. kubeadm updates the
// version in it during an upgrade.
const (
	KubeadmConfigMap = "kubeadm-config"
	KubeadmConfigKey = "ClusterConfiguration"
)

// Encrypts reports whether the API servers encrypt Secrets with the keys that muster manages.
func (c KubeadmConfig) Encrypts() bool {
	return slices.Contains(c.APIServer.ExtraArgs, struct{ Name, Value string }{encryption.ConfigFlag, layout.Encryption})
}

// KubeadmConfig holds the cluster's Kubernetes version and the extra arguments of its components, from the
// ConfigMap that kubeadm generates their manifests from.
type KubeadmConfig struct {
	Version string `yaml:"kubernetesVersion"`
	Etcd    struct {
		Local componentArgs `yaml:"local"`
	} `yaml:"etcd"`
	APIServer         componentArgs `yaml:"apiServer"`
	ControllerManager componentArgs `yaml:"controllerManager"`
	Scheduler         componentArgs `yaml:"scheduler"`
}

type componentArgs struct {
	ExtraArgs []struct{ Name, Value string } `yaml:"extraArgs"`
}

// Arguments lists the extra arguments of all components, without their values.
func (c KubeadmConfig) Arguments() (all []plan.Argument) {
	for _, of := range []struct {
		component string
		args      componentArgs
	}{{"etcd", c.Etcd.Local}, {"kube-apiserver", c.APIServer}, {"kube-controller-manager", c.ControllerManager}, {"kube-scheduler", c.Scheduler}} {
		for _, a := range of.args.ExtraArgs {
			all = append(all, plan.Argument{Component: of.component, Name: a.Name})
		}
	}
	return all
}

// ReadKubeadmConfig reads the ClusterConfiguration from the kubeadm-config ConfigMap.
func ReadKubeadmConfig(ctx context.Context, authority seam.Authority) (KubeadmConfig, error) {
	var c KubeadmConfig
	data, _, err := authority.ConfigMap(ctx, KubeadmConfigMap)
	if err != nil {
		return c, fmt.Errorf("cannot determine the cluster's Kubernetes version: %w: %w", err, agent.ErrNotReady)
	}
	if err := yaml.Unmarshal([]byte(data[KubeadmConfigKey]), &c); err != nil {
		return c, fmt.Errorf("parsing ConfigMap kube-system/%s: %w", KubeadmConfigMap, err)
	}
	return c, nil
}
