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

// KubeadmConfigMap is the ConfigMap in kube-system by which kubeadm joins servers. It writes
// the version there when it upgrades the cluster.
const (
	KubeadmConfigMap = "kubeadm-config"
	KubeadmConfigKey = "ClusterConfiguration"
)

// Encrypts says whether API servers encrypt Secrets with the keys that muster gives them.
func (c KubeadmConfig) Encrypts() bool {
	return slices.Contains(c.APIServer.ExtraArgs, struct{ Name, Value string }{encryption.ConfigFlag, layout.Encryption})
}

// KubeadmConfig is the cluster's version of Kubernetes, and what its components are told
// besides, by the ConfigMap from which kubeadm writes their manifests.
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

func ReadKubeadmConfig(ctx context.Context, authority seam.Authority) (KubeadmConfig, error) {
	var c KubeadmConfig
	data, _, err := authority.ConfigMap(ctx, KubeadmConfigMap)
	if err != nil {
		return c, fmt.Errorf("which version of Kubernetes the cluster runs is not known here: %w: %w", err, agent.ErrNotReady)
	}
	if err := yaml.Unmarshal([]byte(data[KubeadmConfigKey]), &c); err != nil {
		return c, fmt.Errorf("reading the ConfigMap kube-system/%s: %w", KubeadmConfigMap, err)
	}
	return c, nil
}
