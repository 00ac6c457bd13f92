package cluster

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
)

// calledHost is a host that servers connect to, and that the file names.
type calledHost struct {
	path, what, name string
	addr             netip.Addr // invalid for a DNS name
}

// Kinds of called hosts that have rules of their own.
const (
	hostMirror   = "mirror"
	hostRegistry = "registry"
	hostS3       = "S3 endpoint"
	hostIssuer   = "OIDC issuer"
)

// calledHosts returns the hosts that the file gives by their IP addresses.
func (s Spec) calledHosts() []calledHost {
	return slices.DeleteFunc(s.namedHosts(), func(h calledHost) bool { return !h.addr.IsValid() })
}

func (s Spec) namedHosts() []calledHost {
	var out []calledHost
	add := func(path, what, address string) {
		if name := hostOf(address); name != "" {
			a, _ := netip.ParseAddr(name)
			out = append(out, calledHost{path, what, name, a.Unmap().WithZone("")})
		}
	}
	add("spec.metadata.url", "metadata service", s.MetadataSource.URL)
	add("spec.report.webhook", "webhook", s.Report.Webhook)
	add("spec.proxy.http", "proxy", s.Proxy.HTTP)
	add("spec.proxy.https", "proxy", s.Proxy.HTTPS)
	add("spec.upkeep.snapshots.s3.endpoint", hostS3, s.Upkeep.Snapshots.S3.Endpoint)
	add("spec.kubernetes.oidc.issuer", hostIssuer, s.Kubernetes.OIDC.Issuer)
	add("spec.kubernetes.imageRepository", "image repository", "//"+s.Kubernetes.ImageRepository)
	add("spec.network.bgp.kubeVIP.image", "image repository", "//"+s.Network.BGP.KubeVIP.Image)
	for i, a := range s.Kubernetes.APIServer.ExtraArgs {
		if a.Name == "oidc-issuer-url" {
			add(index("spec.kubernetes.apiServer.extraArgs", i)+".value", hostIssuer, a.Value)
		}
	}
	for i, d := range s.Discovery {
		add(index("spec.discovery", i)+".packetAPI.url", "API", d.PacketAPI.URL)
	}
	for i, u := range s.Agent.URLs {
		add(index("spec.agent.urls", i), hostMirror, u)
	}
	for i, u := range s.Artifacts.Mirrors {
		add(index("spec.artifacts.mirrors", i), hostMirror, u)
	}
	for i, image := range s.Artifacts.Images {
		for j, u := range image.URLs {
			add(fmt.Sprintf("spec.artifacts.images[%d].urls[%d]", i, j), hostMirror, u)
		}
	}
	for i, a := range s.Addons {
		add(index("spec.addons", i)+".url", "add-on host", a.URL)
	}
	for i, r := range s.Registries {
		at := index("spec.registries", i)
		add(at+".name", hostRegistry, "//"+r.Name)
		for j, u := range r.Mirrors {
			add(index(at+".mirrors", j), hostRegistry, u)
		}
	}
	return out
}

// called returns the addresses that must not be in the pod or Service range, in addition to those
// of spans. A cluster that has formed cannot change its ranges, so it only gets the warning of
// calledInRanges.
func (v *validator) called() []span {
	if _, onServer := v.values["secret"]; onServer || v.formed {
		return nil
	}
	var out []span
	add := func(path, what string, a netip.Addr) {
		if a.IsValid() && v.fine(path) {
			out = append(out, span{path: path, what: what, prefix: single(a), elsewhere: true})
		}
	}
	for _, h := range v.Spec.calledHosts() {
		// These may be Services of this cluster, or at an address that the cluster never assigns.
		if !slices.Contains([]string{hostRegistry, hostS3, hostIssuer, "proxy", "image repository"}, h.what) {
			add(h.path, h.what, h.addr)
		}
	}
	for i, server := range v.Spec.Static {
		at := index("spec.static", i)
		own := map[netip.Addr]bool{} // reported with their subnets
		for j, a := range server.Addresses {
			own[a.Address.Addr()] = true
			if !a.Address.Contains(a.Gateway) {
				add(fmt.Sprintf("%s.addresses[%d].gateway", at, j), "gateway", a.Gateway)
			}
		}
		if a, _ := netip.ParseAddr(server.Match.Address); !own[a] {
			add(at+".match.address", "server", a)
		}
		for j, n := range server.BGPNeighbors {
			if !own[n.CustomerIP] {
				add(fmt.Sprintf("%s.bgpNeighbors[%d].customerIP", at, j), "server", n.CustomerIP)
			}
		}
	}
	return out
}

// calledInRanges warns about the hosts in the pod or Service range that called leaves out.
func (v *validator) calledInRanges(hosts []calledHost) {
	k := v.Spec.Kubernetes
	for what, ranges := range map[string][]netip.Prefix{podRange: k.PodSubnets, serviceRange: k.ServiceSubnets} {
		for _, p := range ranges {
			hint := sync.OnceValue(func() string { return v.rangeHint(what, p, hosts) })
			for _, h := range hosts {
				if p.Contains(h.addr) {
					v.warnf(h.path, hint(), "%s %s is in the %s %s; unless it runs in this cluster, servers cannot reach it reliably", h.what, h.addr, what, p)
				}
			}
		}
	}
}

// rangeHint suggests a replacement for the pod or Service range p that contains none of the hosts.
func (v *validator) rangeHint(what string, p netip.Prefix, hosts []calledHost) string {
	spans := v.spans()
	for _, h := range hosts {
		spans = append(spans, span{what: h.what, prefix: single(h.addr)})
	}
	if hint := v.replaceRange(what, familyOf(p.Addr()), spans); hint != "" && !v.formed {
		return hint
	}
	return "use an address outside " + p.String()
}

// serviceNames finds names that only the cluster's DNS resolves. Servers and pods on the host
// network use the host's resolver. It only warns, because that resolver may have been told the name.
func (v *validator) serviceNames() {
	endpoint, _, _ := v.Spec.Kubernetes.Endpoint.HostPort()
	hosts := append(v.Spec.namedHosts(), calledHost{path: endpointKey, what: "endpoint", name: endpoint})
	for i, d := range v.Spec.Discovery {
		hosts = append(hosts, calledHost{path: index("spec.discovery", i) + ".dns", what: "discovery name", name: d.DNS})
	}
	qualified := ".svc." + v.Spec.Kubernetes.DNSDomain
	for _, h := range hosts {
		if h.what == hostRegistry && strings.HasSuffix(h.path, ".name") {
			continue // its mirrors may be contacted instead
		}
		if name := strings.TrimSuffix(strings.ToLower(h.name), "."); strings.HasSuffix(name, ".svc") || strings.HasSuffix(name, qualified) || strings.HasSuffix(name, ".svc.cluster.local") {
			v.warnf(h.path, "use a name or an address that the servers can reach without the cluster's DNS", "%s %q is the name of a Service, which only pods resolve; servers and control plane components use the host's DNS", h.what, abbreviate(h.name))
		}
	}
}

// calledServer warns about a host that is one of the cluster's own servers.
func (v *validator) calledServer(h calledHost, known knownServers) {
	switch server := known.byAddress[h.addr]; {
	case h.addr.IsLoopback() && (h.what == hostS3 || h.what == hostIssuer):
		v.warnf(h.path, "use the "+h.what+"'s address on the network", "%s is a loopback address, so each control plane connects to itself", h.addr)
	case h.what == hostMirror && server != nil && !h.addr.IsLoopback() && !v.formed:
		v.warnf(h.path, "remove it, or use the address of the machine that runs `userdata serve`", "%s is the address of server %s, which serves no files while it is being installed", h.addr, server.name())
	}
}
