package podnetwork

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/internal/yamltext"
)

// object is a mapping in a manifest.
type object = map[string]any

// Calico configures the manifest that Calico publishes for a cluster, with the digests of
// images that a lock has. Its CRDs and roles stay as they are.
func Calico(published []byte, spec cluster.Spec, lock []cluster.Pin) ([]byte, error) {
	return Latest.Calico(published, spec, lock)
}

// Calico configures Calico's manifest for a cluster of this generation.
func (g Generation) Calico(published []byte, spec cluster.Spec, lock []cluster.Pin) ([]byte, error) {
	changes := map[string]func(object) error{
		"ConfigMap calico-config": func(o object) error { return calicoFamilies(o, spec.Kubernetes.Families()) },
		"DaemonSet calico-node":   func(o object) error { return configure(o, g.calicoNode(spec.Kubernetes), spec, lock) },
		// Without its controller that gives addresses to Services.
		"Deployment calico-kube-controllers": func(o object) error {
			return configure(o, map[string]string{"ENABLED_CONTROLLERS": "node"}, spec, lock)
		},
	}
	var out []any
	in := yaml.NewDecoder(bytes.NewReader(published))
	for {
		var o object
		err := in.Decode(&o)
		if errors.Is(err, io.EOF) {
			break
		}
		name := fmt.Sprint(o["kind"], " ", below(o, "metadata")["name"])
		if change := changes[name]; err == nil && change != nil {
			err = change(o)
			delete(changes, name)
		}
		if err == nil && o != nil {
			out = append(out, o)
		}
		if err != nil {
			return nil, fmt.Errorf("configuring Calico's manifest: %w", err)
		}
	}
	if len(changes) > 0 {
		return nil, fmt.Errorf("the Calico manifest is missing %q", slices.Sorted(maps.Keys(changes)))
	}
	return yamltext.Marshal(out...)
}

// calicoNode is the environment of calico-node. Tunnels run between the addresses that
// Kubernetes knows the nodes by, also within a subnet: providers drop other sources. Calico
// sets the pods' MTU to the uplink's minus the VXLAN header: 50 bytes, or 70 if there is IPv6.
func (g Generation) calicoNode(k cluster.Kubernetes) map[string]string {
	env := map[string]string{"IP": "none", "CALICO_IPV4POOL_CIDR": "none", "CLUSTER_TYPE": "k8s"}
	for _, p := range k.PodSubnets {
		address, pool := "IP", "CALICO_IPV4POOL_"
		if p.Addr().Is6() {
			address, pool = "IP6", "CALICO_IPV6POOL_"
			env["FELIX_IPV6SUPPORT"] = "true"
		}
		env[address], env[address+"_AUTODETECTION_METHOD"] = "autodetect", "kubernetes-internal-ip"
		env[pool+"CIDR"], env[pool+"VXLAN"], env[pool+"NAT_OUTGOING"] = p.String(), "Always", "true"
		if length := k.NodePrefixLength.For(p); length != 0 {
			// Calico allocates its own blocks, of at most 2^12 addresses, and ignores the node's podCIDR.
			env[pool+"BLOCK_SIZE"] = strconv.Itoa(max(length, p.Addr().BitLen()-12))
		}
	}
	if g.nftables(k) {
		env["FELIX_NFTABLESMODE"] = "Enabled"
	}
	return env
}

// calicoFamilies tells the CNI plugin of which families pods get an address.
func calicoFamilies(configMap object, families []int) error {
	const key, ipam = "cni_network_config", `"type": "calico-ipam"`
	data := below(configMap, "data")
	text, _ := data[key].(string) // a template, not JSON yet
	if !strings.Contains(text, ipam) {
		return fmt.Errorf("%s has no %s", key, ipam)
	}
	data[key] = strings.Replace(text, ipam, fmt.Sprintf(`%s, "assign_ipv4": "%t", "assign_ipv6": "%t"`, ipam, slices.Contains(families, 4), slices.Contains(families, 6)), 1)
	return nil
}

// configure pins the images of a workload, and sets variables of its containers.
func configure(workload object, env map[string]string, spec cluster.Spec, lock []cluster.Pin) error {
	pod, images := below(workload, "spec", "template", "spec"), spec.Network.Images()
	for _, c := range slices.Concat(objects(pod["initContainers"]), objects(pod["containers"])) {
		i := slices.IndexFunc(images, func(i cluster.Image) bool { return i.String() == c["image"] })
		if i < 0 {
			return fmt.Errorf("unexpected image %q, expected one of %v", c["image"], images)
		}
		c["image"] = pinned(images[i], lock)
	}
	for _, c := range objects(pod["containers"]) {
		list := slices.DeleteFunc(objects(c["env"]), func(e object) bool { return env[fmt.Sprint(e["name"])] != "" })
		for _, name := range slices.Sorted(maps.Keys(env)) {
			list = append(list, object{"name": name, "value": env[name]})
		}
		c["env"] = list
	}
	return nil
}

// below is the mapping under some keys, nil where there is none.
func below(o object, keys ...string) object {
	for _, key := range keys {
		o, _ = o[key].(object)
	}
	return o
}

// objects are the mappings in a list.
func objects(list any) (all []object) {
	elements, _ := list.([]any)
	for _, e := range elements {
		if o, is := e.(object); is {
			all = append(all, o)
		}
	}
	return all
}
