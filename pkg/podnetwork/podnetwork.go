// Package podnetwork renders the pod network that muster installs, as the first add-on of
// a cluster: flannel or Calico, by their published images.
//
// Floor 1, for muster's own programs.
package podnetwork

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
)

// Generation selects the defaults of the manifests. A cluster keeps the generation that it was
// formed with, so that an agent upgrade does not reconfigure its pod network.
//
// Generation 0 uses nftables only if the cluster file sets that mode for kube-proxy. Generation 1
// follows the mode that kube-proxy runs in.
type Generation int

// Latest is the generation of new clusters.
const Latest Generation = 1

// nftables reports whether the pod network uses nftables instead of iptables.
func (g Generation) nftables(k cluster.Kubernetes) bool {
	// An explicit mode also applies if operators install kube-proxy themselves.
	return k.KubeProxy["mode"] == cluster.KubeProxyNFTables || g > 0 && k.KubeProxyMode() == cluster.KubeProxyNFTables
}

// Addon is the add-on that installs the pod network of a cluster, with images by their
// tags; false where operators bring their own.
//
// A later release may change the manifest. It reaches a running cluster with the next
// revision of the spec, one node after the other, and must not change how nodes reach each
// other meanwhile: kind of tunnel, its number and port.
func Addon(spec cluster.Spec) (cluster.Addon, bool) { return Latest.Addon(spec) }

// Addon returns the add-on for a cluster of this generation.
func (g Generation) Addon(spec cluster.Spec) (cluster.Addon, bool) {
	if spec.Network.PodNetwork == cluster.PodNetworkCalico {
		// By its publisher's URL: the add-on must be the same on control planes with other mirrors.
		return cluster.Addon{
			Name: cluster.PodNetworkAddon, URL: cluster.Spec{}.CalicoManifest()[0], SHA256: cluster.CalicoManifestSHA256,
			Wait: []cluster.AddonWait{{Rollout: "daemonset/calico-node", Namespace: "kube-system"}},
		}, true
	}
	if spec.Network.PodNetwork != cluster.PodNetworkFlannel {
		return cluster.Addon{}, false
	}
	return cluster.Addon{
		Name:   cluster.PodNetworkAddon,
		Inline: string(g.Manifest(spec, nil)),
		Wait:   []cluster.AddonWait{{Rollout: "daemonset/kube-flannel-ds", Namespace: "kube-flannel"}},
	}, true
}

//go:embed flannel.yaml
var flannel string

// Manifest is that of flannel for a cluster, with the digests of images that a lock has.
func Manifest(spec cluster.Spec, lock []cluster.Pin) []byte { return Latest.Manifest(spec, lock) }

// Manifest returns flannel's manifest for a cluster of this generation.
func (g Generation) Manifest(spec cluster.Spec, lock []cluster.Pin) []byte {
	daemon, plugin := cluster.FlannelImages()
	// Without an address flannel takes the interface of the default route, which may be
	// the public one.
	args := []string{"--kube-subnet-mgr", "--ip-masq", "--iface=$(HOST_IP)"}
	if f := spec.Kubernetes.Families(); len(f) == 2 && f[0] == 6 {
		args = append(args, "--public-ipv6=$(HOST_IP)") // else it looks for an IPv4 address
	}
	health := strconv.Itoa(cluster.FlannelHealthPort)
	args = append(args, "--healthz-ip=127.0.0.1", "--healthz-port="+health)
	return []byte(strings.NewReplacer(
		"@DAEMON@", pinned(daemon, lock), "@PLUGIN@", pinned(plugin, lock), "@NETWORK@", g.network(spec),
		"@ARGS@", strings.Join(args, ", "), "@ENDPOINT@", endpoint(spec.Kubernetes.Endpoint), "@HEALTH@", health,
		"@FORWARD@", blockPlaintext(spec)+g.allowForwarding(spec.Kubernetes),
	).Replace(flannel))
}

// blockPlaintext returns shell commands that discard pod traffic while the WireGuard device is
// missing. flannel deletes the device when it stops, and the default route would then carry that
// traffic unencrypted. flannel's own routes have a lower metric.
func blockPlaintext(spec cluster.Spec) (script string) {
	if spec.Network.PodEncryption != cluster.PodEncryptionWireGuard {
		return ""
	}
	for _, pods := range spec.Kubernetes.PodSubnets {
		script += fmt.Sprintf("ip route replace blackhole %s metric 4096; ", pods)
	}
	return script
}

// allowForwarding returns shell commands that exempt pod traffic from a DROP policy in the FORWARD
// chain of iptables, which Docker and ufw set. flannel does that in iptables mode. In nftables mode
// it only accepts the traffic in its own table, which does not override a drop in another table.
func (g Generation) allowForwarding(k cluster.Kubernetes) string {
	if g == 0 || !g.nftables(k) {
		return ""
	}
	var script strings.Builder
	for _, pods := range k.PodSubnets {
		iptables := "iptables -w"
		if pods.Addr().Is6() {
			iptables = "ip6tables -w"
		}
		fmt.Fprintf(&script, `case $(%[1]s -S FORWARD 2>&1) in *'-P FORWARD DROP'*) for side in -s -d; do `+
			`%[1]s -C FORWARD $side %[2]s -j ACCEPT || %[1]s -A FORWARD $side %[2]s -j ACCEPT; done;; esac; `, iptables, pods)
	}
	return script.String()
}

// pinned is the name of an image, with its digest where the lock has one: that of the list
// of all architectures, which is the same for each.
func pinned(i cluster.Image, lock []cluster.Pin) string {
	for _, p := range lock {
		sum := p.AMD64.SHA256
		if sum == "" {
			sum = p.ARM64.SHA256
		}
		if image, _ := p.Image(); p.Name == i.Pin && p.Version == image.Tag && sum != "" {
			return image.String() + "@sha256:" + sum
		}
	}
	return i.String()
}

// network returns flannel's own configuration. flannel subtracts the tunnel's header from the MTU,
// which defaults to that of the uplink.
func (g Generation) network(spec cluster.Spec) string {
	k := spec.Kubernetes
	c := struct {
		EnableIPv4, EnableIPv6 bool
		Network, IPv6Network   string `json:",omitempty"`
		EnableNFTables         bool
		Backend                struct {
			Type string
			Port uint16 `json:",omitempty"`
			MTU  int    `json:",omitempty"`
		}
	}{EnableNFTables: g.nftables(k)}
	c.Backend.Type, c.Backend.Port, c.Backend.MTU = "vxlan", spec.Network.Flannel.Port, spec.Network.Flannel.MTU
	if spec.Network.PodEncryption == cluster.PodEncryptionWireGuard {
		// flannel keeps its key in /run/flannel, a host path, so the key survives pod restarts.
		// Keepalives stay off: nodes are not behind NAT, and their traffic would grow quadratically.
		c.Backend.Type = "wireguard"
	}
	for _, p := range k.PodSubnets {
		if p.Addr().Is4() {
			c.EnableIPv4, c.Network = true, p.String()
		} else {
			c.EnableIPv6, c.IPv6Network = true, p.String()
		}
	}
	text, err := json.Marshal(c)
	if err != nil {
		panic(err) // words and numbers
	}
	return string(text)
}

// endpoint has flannel ask the API server at the cluster's endpoint. At the Service that
// pods are told of nobody answers before kube-proxy has written its rules, and a try that
// comes too early lasts half a minute.
func endpoint(e cluster.Endpoint) string {
	host, port, ok := e.HostPort()
	if !ok {
		return ""
	}
	const indent = "            "
	return fmt.Sprintf("%s# As kube-proxy does: without it, the Service of the API server leads nowhere.\n"+
		"%s- {name: KUBERNETES_SERVICE_HOST, value: %q}\n%s- {name: KUBERNETES_SERVICE_PORT, value: %q}\n", indent, indent, host, indent, strconv.Itoa(int(port)))
}
