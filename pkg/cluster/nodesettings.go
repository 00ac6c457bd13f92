package cluster

import (
	"fmt"
	"net"
	"net/netip"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
)

const kubeletKey, kubeProxyKey = "spec.kubernetes.kubelet.", "spec.kubernetes.kubeProxy."

// kubeletSettings finds settings that contradict muster's configuration or each other.
func (v *validator) kubeletSettings() {
	k := v.Spec.Kubernetes
	c := k.Kubelet
	if driver, ok := c["cgroupDriver"].(string); ok && driver != "systemd" && len(v.Spec.Containerd.Extra) == 0 {
		v.warnf(kubeletKey+"cgroupDriver", "remove it", "%q contradicts containerd, which muster configures with the systemd cgroup driver", abbreviate(driver))
	}
	if domain, ok := c["clusterDomain"].(string); ok && strings.TrimSuffix(domain, ".") != k.DNSDomain {
		v.warnf(kubeletKey+"clusterDomain", "remove it; spec.kubernetes.dnsDomain sets the domain for all components", "pods would search %q, but CoreDNS serves %s, so short Service names would not resolve", abbreviate(domain), k.DNSDomain)
	}
	if dir, ok := c["staticPodPath"].(string); ok && dir != "" && path.Clean(dir) != "/etc/kubernetes/manifests" {
		v.failf(kubeletKey+"staticPodPath", "remove it", "kubeadm writes the control plane's manifests to /etc/kubernetes/manifests, so the kubelet would not start the control plane")
	}
	if c["registerNode"] == false {
		v.failf(kubeletKey+"registerNode", "remove it", "kubeadm waits for the kubelet to register its node, so no server could join")
	}
	if swap, _ := c["memorySwap"].(map[string]any); swap["swapBehavior"] == "LimitedSwap" && c["failSwapOn"] != false {
		v.warnf(kubeletKey+"memorySwap", "set "+kubeletKey+"failSwapOn: false", "has no effect, because muster disables swap unless failSwapOn is false")
	}
	for key, own := range map[string]int{"port": 10250, "healthzPort": 10248, "readOnlyPort": 0} {
		if port, ok := c[key].(int); ok && port != own {
			v.freePort(v.failf, kubeletKey+key, port)
		}
	}
	v.clusterDNS()
	v.kubeletStarts(c)
}

// kubeletStarts checks combinations that the kubelet rejects at startup.
func (v *validator) kubeletStarts(c map[string]any) {
	fail := func(key, hint, format string, args ...any) {
		v.failf(kubeletKey+key, hint, format+", so the kubelet cannot start", args...)
	}
	reservesCPU := func(key string) bool { m, _ := c[key].(map[string]any); return m["cpu"] != nil }
	if c["cpuManagerPolicy"] == "static" && c["reservedSystemCPUs"] == nil && !reservesCPU("kubeReserved") && !reservesCPU("systemReserved") {
		fail("cpuManagerPolicy", "set "+kubeletKey+"systemReserved.cpu: 500m", "the static policy requires reserved CPUs, but none are reserved")
	}
	if c["memoryManagerPolicy"] == "Static" && c["reservedMemory"] == nil {
		fail("memoryManagerPolicy", "remove it, or set reservedMemory", "the Static policy requires reservedMemory, which is not set")
	}
	number := func(key string, standard int) int {
		if n, ok := c[key].(int); ok {
			return n
		}
		return standard
	}
	const lowKey, highKey = "imageGCLowThresholdPercent", "imageGCHighThresholdPercent"
	if low, high := number(lowKey, 80), number(highKey, 85); low >= high && high > 0 {
		key := lowKey
		if c[lowKey] == nil {
			key = highKey
		}
		fail(key, fmt.Sprintf("set %s%s: %d", kubeletKey, lowKey, max(high-5, 0)), "%s (%d) is not below %s (%d)", lowKey, low, highKey, high)
	}
	duration := func(key string) time.Duration {
		text, _ := c[key].(string)
		d, _ := time.ParseDuration(text)
		return d
	}
	if critical, all := duration("shutdownGracePeriodCriticalPods"), duration("shutdownGracePeriod"); critical > all {
		fail("shutdownGracePeriodCriticalPods", fmt.Sprintf("set %sshutdownGracePeriod: %s", kubeletKey, critical+all), "%s is longer than shutdownGracePeriod (%s), which includes it", critical, all)
	}
	if n := number("maxParallelImagePulls", 1); n > 1 && c["serializeImagePulls"] == true {
		fail("serializeImagePulls", "use false", "contradicts maxParallelImagePulls: %d", n)
	}
	enforced, _ := c["enforceNodeAllocatable"].([]any)
	for name, key := range map[string]string{"system-reserved": "systemReservedCgroup", "kube-reserved": "kubeReservedCgroup"} {
		if slices.Contains(enforced, any(name)) && c[key] == nil {
			fail("enforceNodeAllocatable", "use [pods], or set "+key, "%s requires %s, which is not set", name, key)
		}
	}
}

// clusterDNS checks that pods are sent to CoreDNS, or to a cache on the node.
func (v *validator) clusterDNS() {
	const at = kubeletKey + "clusterDNS"
	k := v.Spec.Kubernetes
	dns := k.ServiceSubnets[0].Addr()
	for range 10 { // kubeadm gives CoreDNS the tenth address
		dns = dns.Next()
	}
	if text, ok := k.Kubelet["clusterDNS"].(string); ok {
		v.failf(at, "use ["+strconv.Quote(abbreviate(text))+"]", "must be a list, or kubeadm cannot read the kubelet configuration")
	}
	list, _ := k.Kubelet["clusterDNS"].([]any)
	ownDNS := slices.ContainsFunc(k.SkipPhases, func(phase string) bool { return phase == "addon" || phase == "addon/all" || phase == "addon/coredns" })
	usable := func(entry any) bool {
		a, _ := netip.ParseAddr(fmt.Sprint(entry))
		isService := slices.ContainsFunc(k.ServiceSubnets, func(p netip.Prefix) bool { return p.Contains(a) })
		return a == dns || a.IsLinkLocalUnicast() || ownDNS && isService
	}
	if len(list) > 0 && !usable(list[0]) {
		v.warnf(at, "remove it", "%q is not the address of the cluster's DNS Service (%s in %s), so pods may be unable to resolve Service names", abbreviate(fmt.Sprint(list[0])), dns, k.ServiceSubnets[0])
	}
}

func (v *validator) kubeProxySettings() {
	k := v.Spec.Kubernetes
	mode := k.KubeProxyMode()
	if mode == "" {
		return
	}
	if modes := []string{KubeProxyNFTables, "iptables", "ipvs"}; !slices.Contains(modes, mode) {
		v.failf(kubeProxyKey+"mode", "use "+or(nearest(strings.ToLower(mode), modes), KubeProxyNFTables), "%q is not one of nftables, iptables and ipvs, so kube-proxy cannot start", abbreviate(mode))
	}
	if text, ok := k.KubeProxy["clusterCIDR"].(string); ok && text != "" {
		for word := range strings.SplitSeq(text, ",") {
			if p, _ := netip.ParsePrefix(word); !slices.ContainsFunc(k.PodSubnets, p.Overlaps) {
				v.warnf(kubeProxyKey+"clusterCIDR", "remove it; muster sets it from podSubnets", "%q is not the pod range, so kube-proxy would masquerade the wrong traffic", abbreviate(word))
				break
			}
		}
	}
	for key, own := range map[string]int{"metricsBindAddress": 10249, "healthzBindAddress": 10256} {
		address, _ := k.KubeProxy[key].(string)
		_, text, _ := net.SplitHostPort(address)
		if port, err := strconv.Atoi(text); err == nil && port != own {
			v.freePort(v.warnf, kubeProxyKey+key, port) // kube-proxy runs without these listeners
		}
	}
}

// freePort checks that nothing else on a server listens on a TCP port.
func (v *validator) freePort(report func(path, hint, format string, args ...any), at string, port int) {
	for _, l := range v.Spec.Listeners() {
		if l.Protocol == "tcp" && l.PortRange != NodePorts && int(l.First) <= port && port <= int(l.Last) {
			report(at, "remove it, or use a free port", "port %d is already used by %s", port, l.Program)
			return
		}
	}
}
