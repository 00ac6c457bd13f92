package config

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/internal/yamltext"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// Repository returns the repository of the Kubernetes images.
func Repository(k cluster.Kubernetes) string { return cmp.Or(k.ImageRepository, "registry.k8s.io") }

// Reconfigure replaces the fields of a ClusterConfiguration that `bootstrap apply` can change. Fields
// without a key in the cluster file are kept. k.EncryptSecrets must say whether the API server has keys.
func Reconfigure(k cluster.Kubernetes) Edit {
	return func(configuration *yaml.Node) (bool, error) {
		stored, err := StaticPods[2].Configured(configuration)
		if err != nil {
			return false, err
		}
		// The FlexVolume directory depends on the version that formed the cluster.
		k.Version = ""
		manager := controllerManagerArgs(k)
		if slices.Contains(stored.ExtraArgs, flexVolumeDir) {
			manager = append(manager, flexVolumeDir)
		}
		errs := []error{
			setKey(configuration, "imageRepository", Repository(k)),
			setKey(configuration, "featureGates", kubeadmOnlyGates(k.FeatureGates)),
		}
		for i, c := range []Component{
			{ExtraArgs: args(k.Etcd.ExtraArgs)},
			apiServerOptions(k).with(k, k.APIServer),
			Component{ExtraArgs: manager}.with(k, k.ControllerManager),
			Component{}.with(k, k.Scheduler),
		} {
			section := StaticPods[i].section(configuration)
			errs = append(errs, setKey(section, "extraArgs", c.ExtraArgs), setKey(section, "extraVolumes", c.ExtraVolumes))
		}
		return true, errors.Join(errs...)
	}
}

var flexVolumeDir = Arg{"flex-volume-plugin-dir", layout.KubeletData + "/volumeplugins"}

// setKey sets a key of a mapping, or removes it if the value is nil or an empty collection.
func setKey(mapping *yaml.Node, key string, value any) error {
	if mapping == nil {
		return fmt.Errorf("the parent of %s is not a mapping", key)
	}
	node := &yaml.Node{}
	if err := yamltext.Encode(node, value); err != nil {
		return err
	}
	if at := slices.Index(mapping.Content, lookup(mapping, key)); at > 0 {
		mapping.Content = slices.Delete(mapping.Content, at-1, at+1)
	}
	if node.Kind == yaml.ScalarNode && value != nil || len(node.Content) > 0 {
		mapping.Style, mapping.Content = 0, append(mapping.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: key}, node)
	}
	return nil
}

// SetCertificatesDir sets the directory in which kubeadm looks for certificates.
func SetCertificatesDir(dir string) Edit {
	return func(configuration *yaml.Node) (bool, error) {
		return true, setKey(configuration, "certificatesDir", dir)
	}
}

// Replace replaces a whole ClusterConfiguration.
func Replace(with []byte) Edit {
	return func(configuration *yaml.Node) (bool, error) {
		var document yaml.Node
		err := yaml.Unmarshal(with, &document)
		*configuration = *lookup(&document)
		return true, err
	}
}

// SetFeatureGates gives a component's configuration the feature gates of desired. With onlyRemove, it
// omits those that it does not already have with the same value.
func SetFeatureGates(desired []byte, onlyRemove bool) Edit {
	return func(configuration *yaml.Node) (bool, error) {
		var want, have struct {
			Gates map[string]bool `yaml:"featureGates"`
		}
		if err := errors.Join(yaml.Unmarshal(desired, &want), configuration.Decode(&have)); err != nil {
			return false, err
		}
		for name, on := range want.Gates {
			if had, set := have.Gates[name]; onlyRemove && (!set || had != on) {
				delete(want.Gates, name)
			}
		}
		return true, setKey(configuration, "featureGates", want.Gates)
	}
}

// KeepEtcdArgs restores etcd's flags from a stored ClusterConfiguration, except those that the etcd of
// the given Kubernetes version rejects.
func KeepEtcdArgs(stored []byte, version string) Edit {
	return func(configuration *yaml.Node) (bool, error) {
		var was struct{ Etcd etcdSection }
		if err := yaml.Unmarshal(stored, &was); err != nil {
			return false, err
		}
		return true, setKey(EtcdPod.section(configuration), "extraArgs", slices.DeleteFunc(was.Etcd.Local.ExtraArgs, func(a Arg) bool {
			return len(plan.GoneArguments([]plan.Argument{{Component: "etcd", Name: a.Name}}, version)) > 0
		}))
	}
}

// KeepIdentity copies into a manifest what a reconfiguration must not change: the image's version and
// etcd's initial members. kubeadm init writes an etcd manifest that would found a new cluster.
func KeepIdentity(manifest, current []byte) ([]byte, error) {
	var keep []Arg
	for _, name := range []string{"initial-cluster", "initial-cluster-state"} {
		value, err := FlagValue(current, name)
		if err != nil {
			return nil, err
		}
		if have, _ := FlagValue(manifest, name); value != "" && value != have { // SetFlags reports the error
			keep = append(keep, Arg{name, value})
		}
	}
	image, errNew := Image("the new manifest", manifest)
	running, errOld := Image("the current manifest", current)
	if err := errors.Join(errNew, errOld); err != nil {
		return nil, err
	}
	manifest = bytes.Replace(manifest, []byte(image), []byte(WithVersionOf(image, running)), 1)
	if len(keep) == 0 {
		return manifest, nil
	}
	return SetFlags(manifest, keep)
}

// WithVersionOf returns an image name with the tag or digest of another.
func WithVersionOf(image, other string) string {
	end := func(s string) int {
		base := strings.LastIndex(s, "/") + 1
		return base + strings.IndexAny(s[base:]+":", ":@")
	}
	return image[:end(image)] + other[end(other):]
}

// ConfigMapValue returns a key of the first ConfigMap that has it in a stream of objects.
func ConfigMapValue(objects []byte, key string) ([]byte, error) {
	// Since v1.37, kubeadm reports on the patches that it reads before it prints the first object.
	for bytes.HasPrefix(objects, []byte("[")) {
		_, objects, _ = bytes.Cut(objects, []byte("\n"))
	}
	for decoder := yaml.NewDecoder(bytes.NewReader(objects)); ; {
		var document yaml.Node
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return nil, fmt.Errorf("no ConfigMap has the key %s", key)
		} else if err != nil {
			return nil, err
		}
		if value := lookup(&document, "data", key); value != nil {
			return []byte(value.Value), nil
		}
	}
}

// KeepNodeSettings takes the settings that kubeadm detects on each node from a stored
// KubeletConfiguration, unless the cluster file sets them, so that all control planes render the same one.
func KeepNodeSettings(k cluster.Kubernetes, stored []byte) Edit {
	return func(configuration *yaml.Node) (_ bool, err error) {
		var was map[string]any
		_ = yaml.Unmarshal(stored, &was) // an invalid one is replaced
		for _, key := range []string{"resolvConf", "containerRuntimeEndpoint"} {
			if k.Kubelet[key] == nil {
				err = errors.Join(err, setKey(configuration, key, was[key]))
			}
		}
		return true, err
	}
}
