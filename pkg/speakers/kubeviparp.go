package speakers

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"

	"github.com/mustermetal/muster/pkg/cluster"
)

// kubeVIPImage is the release whose settings KubeVIPARP writes.
const kubeVIPImage = "ghcr.io/kube-vip/kube-vip:v1.2.3"

// KubeVIPARP returns a static pod with which kube-vip holds an endpoint with `via: link` after muster
// has been removed. interfaceFor finds this server's interface on the subnet of an address, and is
// called unless the spec names one.
func KubeVIPARP(spec cluster.Spec, interfaceFor func(netip.Addr) (string, error)) (Document, error) {
	address, _ := spec.Kubernetes.Endpoint.Addr()
	if !slices.Contains(spec.Network.ElasticIPsVia(cluster.ViaLink), netip.PrefixFrom(address, address.BitLen())) {
		return Document{}, fmt.Errorf("spec.kubernetes.endpoint %q is not an Elastic IP with via: link, so kube-vip cannot hold it in ARP mode", spec.Kubernetes.Endpoint.Address)
	}
	name := spec.Network.Link.Interface
	if name == "" {
		var err error
		if name, err = interfaceFor(address); err != nil {
			return Document{}, err
		}
	}
	// kube-vip reaches the Lease through the local API server, so it does not need the address to
	// start. Its health check is not used in ARP mode.
	pod := kubeVIPPod(cmp.Or(spec.Network.BGP.KubeVIP.Image, kubeVIPImage), []envVar{
		{Name: "vip_arp", Value: "true"},
		{Name: "cp_enable", Value: "true"},
		{Name: "svc_enable", Value: "false"},
		{Name: "cp_namespace", Value: "kube-system"},
		{Name: "port", Value: strconv.Itoa(apiServerPort)},
		{Name: "vip_interface", Value: name},
		{Name: envAddress, Value: address.String()},
		{Name: "vip_subnet", Value: strconv.Itoa(address.BitLen())},
		{Name: "vip_nodename", ValueFrom: &valueFrom{fieldRef{"spec.nodeName"}}},
		{Name: "vip_leaderelection", Value: "true"},
		{Name: "prometheus_server", Value: KubeVIPMetrics},
	})
	// With muster's label, the agent and bootstrap net reset would delete the manifest as their own.
	return document("v1", "Pod", metadata{Name: "kube-vip", Namespace: "kube-system", Labels: map[string]string{"app.kubernetes.io/name": "kube-vip"}}, pod), nil
}
