package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/internal/yamltext"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/etcd"
	"github.com/mustermetal/muster/pkg/layout"
)

// StaticPod is a control plane component: its manifest, and its place in a ClusterConfiguration.
type StaticPod struct{ Manifest, key string }

// The static pods that kubeadm writes.
var (
	EtcdPod      = StaticPod{layout.Manifests + "/etcd.yaml", "etcd.local"}
	APIServerPod = StaticPod{layout.APIServer, "apiServer"}
	StaticPods   = []StaticPod{
		EtcdPod, APIServerPod,
		{layout.Manifests + "/kube-controller-manager.yaml", "controllerManager"},
		{layout.Manifests + "/kube-scheduler.yaml", "scheduler"},
	}
)

// Settings are the flags and volumes of a manifest that also apply to other control planes.
type Settings struct {
	Args    map[string][]string // a flag may be repeated
	Volumes map[string]Volume
}

var (
	perServerFlags = regexp.MustCompile(`^(name|data-dir|wal-dir|initial-cluster.*|force-new-cluster|advertise-address)$`)
	// versionedFlags are defaults that only some versions of kubeadm and etcd have.
	versionedFlags = regexp.MustCompile(`^--(feature-gates=InitialCorruptCheck=true|experimental-initial-corrupt-check=true|(experimental-)?watch-progress-notify-interval=5s)$`)
	// kubeadmVolumes are added by kubeadm, some only if the server has the directory.
	kubeadmVolumes = regexp.MustCompile(`^(k8s-certs|kubeconfig|flexvolume-dir|etcd-(certs|data)|ca-certs|etc-pki(-ca-trust|-tls-certs)?|(etc|usr-share|usr-local-share)-ca-certificates)$`)
)

// podManifest is the part of a static pod that settings come from.
type podManifest struct {
	Spec struct {
		Containers []struct {
			Command []string
			Mounts  []struct {
				Name      string
				MountPath string `yaml:"mountPath"`
				ReadOnly  bool   `yaml:"readOnly"`
			} `yaml:"volumeMounts"`
		}
		Volumes []struct {
			Name     string
			HostPath struct{ Path, Type string } `yaml:"hostPath"`
		}
	}
}

// Parse reads the component's manifest. It omits flags that contain own, the server's address.
func (p StaticPod) Parse(data []byte, own string) (Settings, error) {
	s := Settings{Args: map[string][]string{}, Volumes: map[string]Volume{}}
	var pod podManifest
	if err := yaml.Unmarshal(data, &pod); err != nil || len(pod.Spec.Containers) == 0 {
		return s, cmp.Or(err, errors.New("the pod has no containers"))
	}
	container := pod.Spec.Containers[0]
	for i, word := range container.Command {
		flag, isFlag := strings.CutPrefix(word, "--")
		name, value, joined := strings.Cut(flag, "=")
		if !isFlag || perServerFlags.MatchString(name) || versionedFlags.MatchString(word) {
			continue
		}
		if !joined {
			value = "true"
			if rest := container.Command[i+1:]; len(rest) > 0 && !strings.HasPrefix(rest[0], "--") {
				value = rest[0]
			}
		}
		s.Args[name] = append(s.Args[name], value)
	}
	if own != "" {
		namesServer := regexp.MustCompile(`\b` + regexp.QuoteMeta(own) + `\b`).MatchString
		maps.DeleteFunc(s.Args, func(_ string, values []string) bool { return slices.ContainsFunc(values, namesServer) })
	}
	for _, v := range pod.Spec.Volumes {
		for _, m := range container.Mounts {
			if m.Name == v.Name && v.HostPath.Path != "" && p != EtcdPod && !kubeadmVolumes.MatchString(v.Name) { // etcd has no extraVolumes
				s.Volumes[v.Name] = Volume{Name: v.Name, HostPath: v.HostPath.Path, MountPath: m.MountPath, ReadOnly: m.ReadOnly, PathType: v.HostPath.Type}
			}
		}
	}
	return s, nil
}

// section returns the component's part of a ClusterConfiguration, and adds it if it is missing.
func (p StaticPod) section(configuration *yaml.Node) *yaml.Node {
	for key := range strings.SplitSeq(p.key, ".") {
		configuration = child(configuration, key, yaml.MappingNode)
	}
	return configuration
}

// Configured returns the flags and volumes that a ClusterConfiguration adds to the component.
func (p StaticPod) Configured(configuration *yaml.Node) (c Component, err error) {
	if section := lookup(configuration, strings.Split(p.key, ".")...); section != nil {
		if err := section.Decode(&c); err != nil {
			return c, fmt.Errorf("reading %s: %w", p.key, err)
		}
	}
	return c, nil
}

// Merge applies the differences between was and is to a ClusterConfiguration, and keeps the rest.
func (p StaticPod) Merge(configuration *yaml.Node, was, is Settings) (changed bool, err error) {
	before, err := p.Configured(configuration)
	if err != nil {
		return false, err
	}
	args, volumes := slices.Clone(before.ExtraArgs), slices.Clone(before.ExtraVolumes)
	for _, name := range keysOfBoth(was.Args, is.Args) {
		if values := is.Args[name]; !slices.Equal(was.Args[name], values) && !slices.Equal(FlagValues(args, name), values) {
			args = slices.DeleteFunc(args, func(a Arg) bool { return a.Name == name })
			for _, value := range values {
				args = append(args, Arg{name, value})
			}
		}
	}
	for _, name := range keysOfBoth(was.Volumes, is.Volumes) {
		if v, kept := is.Volumes[name]; v != was.Volumes[name] && !slices.Contains(volumes, v) {
			if volumes = slices.DeleteFunc(volumes, func(o Volume) bool { return o.Name == name }); kept {
				volumes = append(volumes, v)
			}
		}
	}
	newArgs, errArgs := setList(p, configuration, "extraArgs", before.ExtraArgs, args)
	newVolumes, errVolumes := setList(p, configuration, "extraVolumes", before.ExtraVolumes, volumes)
	return newArgs || newVolumes, errors.Join(errArgs, errVolumes)
}

func setList[T comparable](p StaticPod, configuration *yaml.Node, key string, before, after []T) (changed bool, err error) {
	if slices.Equal(before, after) {
		return false, nil
	}
	list := child(p.section(configuration), key, yaml.SequenceNode)
	if list == nil {
		return false, fmt.Errorf("%s.%s must be a list in %s", p.key, key, apiVersion)
	}
	return true, yamltext.Encode(list, after)
}

func keysOfBoth[V any](a, b map[string]V) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b)))))
}

// FlagValues returns all values of a flag.
func FlagValues(args []Arg, name string) (values []string) {
	for _, a := range args {
		if a.Name == name {
			values = append(values, a.Value)
		}
	}
	return values
}

// Only returns the named flags.
func (s Settings) Only(names ...string) Settings {
	args := maps.Clone(s.Args)
	maps.DeleteFunc(args, func(name string, _ []string) bool { return !slices.Contains(names, name) })
	return Settings{Args: args}
}

// BackendQuotaFlag sets etcd's database size limit.
const BackendQuotaFlag = "quota-backend-bytes"

// BackendQuota returns the limit that values of that flag set, as etcd reads them.
func BackendQuota(values []string) int64 {
	var bytes int64
	if len(values) > 0 {
		bytes, _ = strconv.ParseInt(values[len(values)-1], 0, 64) // etcd does not start with an invalid one
	}
	if bytes < 0 {
		return 1 << 62 // disabled
	}
	return cmp.Or(bytes, etcd.DefaultQuota)
}
