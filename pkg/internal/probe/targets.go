package probe

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// Target is the far end of one path.
type Target struct {
	Path    member.Path
	To      string // as in member.Probe
	Address netip.AddrPort
	Size    int    // pod: the size of a full-size packet
	Name    string // dns: the name to resolve
}

// Packets returns the fewest packets that show that the path works. A full-size echo also tests what a
// small one does.
func (t Target) Packets() []Packet {
	switch t.Path {
	case member.PathPod:
		return []Packet{t.echo(t.Size), t.syn()}
	case member.PathDNS:
		return []Packet{t.query()}
	}
	return []Packet{t.syn()}
}

func (t Target) echo(size int) Packet { return Packet{Kind: Echo, To: t.Address, Size: size} }
func (t Target) syn() Packet          { return Packet{Kind: SYN, To: t.Address} }
func (t Target) query() Packet        { return Packet{Kind: DNS, To: t.Address, Name: t.Name} }

// Works returns the result for a path that has answered these packets.
func (t Target) Works(replies []Reply) member.Probe {
	result := t.result()
	for _, r := range replies {
		if micros := max(1, r.Took.Microseconds()); r.Outcome == Answered && (result.Micros == 0 || micros < result.Micros) {
			result.Micros = micros
		}
	}
	return result
}

// Undecided returns the result for a path that has lost packets, and has no verdict.
func (t Target) Undecided(reason string) member.Probe {
	result := t.Skipped(reason)
	result.Undecided = true
	return result
}

// Skipped returns the result for a path that cannot be probed.
func (t Target) Skipped(reason string) member.Probe {
	result := t.result()
	result.Skipped, result.Detail = true, reason
	return result
}

func (t Target) result() member.Probe {
	return member.Probe{Path: t.Path, To: t.To, Address: t.Address.Addr()}
}

// AllAnswered reports whether every packet got the expected reply.
func AllAnswered(replies []Reply) bool {
	return !slices.ContainsFunc(replies, func(r Reply) bool { return r.Outcome != Answered })
}

// HasCoreDNS reports whether kubeadm installs CoreDNS.
func HasCoreDNS(k cluster.Kubernetes) bool {
	return !slices.ContainsFunc(k.SkipPhases, func(phase string) bool { return phase == "addon" || phase == "addon/all" || phase == "addon/coredns" })
}

// Services returns the Services to probe: the API server's, and CoreDNS if pods are meant to use it.
func Services(k cluster.Kubernetes) (targets []Target) {
	if len(k.ServiceSubnets) == 0 {
		return nil
	}
	// The API server takes the first address, and kubeadm gives CoreDNS the tenth.
	api := k.ServiceSubnets[0].Masked().Addr().Next()
	dns := api
	for range 9 {
		dns = dns.Next()
	}
	// A replacement for kube-proxy may translate the address in connect(2), which a SYN probe bypasses.
	if k.KubeProxyMode() != "" {
		targets = []Target{{Path: member.PathClusterIP, To: "default/kubernetes", Address: netip.AddrPortFrom(api, 443)}}
	}
	if !HasCoreDNS(k) {
		return targets
	}
	if list, _ := k.Kubelet["clusterDNS"].([]any); len(list) > 0 {
		if first, _ := netip.ParseAddr(fmt.Sprint(list[0])); first != dns {
			return targets
		}
	}
	return append(targets, Target{Path: member.PathDNS, To: "kube-system/kube-dns", Address: netip.AddrPortFrom(dns, 53), Name: "kubernetes.default.svc." + k.DNSDomain + "."})
}

// minMTU is the packet size that every IPv4 host must accept.
const minMTU = 576

// CheckPod validates what another server says about its probe pod, so that no probe leaves the cluster.
// own are the addresses of this server's probe pod.
func CheckPod(spec cluster.Spec, own, addresses []netip.Addr, mtu int) error {
	if len(addresses) > 2 || len(addresses) == 2 && addresses[0].Is4() == addresses[1].Is4() {
		return errors.New("its probe pod has more than one address in a family")
	}
	if mtu < minMTU {
		return fmt.Errorf("its probe pod has an MTU of %d", mtu)
	}
	for _, a := range addresses {
		if !a.IsGlobalUnicast() || a.Is4In6() || a.Zone() != "" || !inPodNetwork(spec, own, a) {
			return fmt.Errorf("its probe pod's address %q is outside the pod network", a.WithZone(""))
		}
	}
	return nil
}

func inPodNetwork(spec cluster.Spec, own []netip.Addr, a netip.Addr) bool {
	contains := func(p netip.Prefix) bool { return p.Contains(a) }
	if slices.ContainsFunc(spec.Kubernetes.PodSubnets, contains) {
		return true
	}
	if n := spec.Network.PodNetwork; n == cluster.PodNetworkFlannel || n == cluster.PodNetworkCalico || slices.ContainsFunc(spec.Kubernetes.ServiceSubnets, contains) {
		return false
	}
	// Other CNI plugins can have their own address pools, which this server's pod is in too.
	return slices.ContainsFunc(own, func(o netip.Addr) bool {
		bits := 48
		switch {
		case o.Is4() && o.IsPrivate() && a.IsPrivate():
			bits = 8
		case o.Is4():
			bits = 16
		}
		return netip.PrefixFrom(o, bits).Contains(a)
	})
}
