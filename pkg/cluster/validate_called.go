package cluster

import (
	"fmt"
	"net/netip"
	"net/url"
)

// called are the addresses that servers call, beyond those of spans: pods and Services may
// not hide them. A cluster that has formed lives with its ranges, so that its servers'
// files are not judged by this.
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
	host := func(path, what, address string) {
		if u, err := url.Parse(address); err == nil {
			a, _ := netip.ParseAddr(u.Hostname()) // a name is none
			add(path, what, a)
		}
	}
	s := v.Spec
	host("spec.metadata.url", "metadata service", s.MetadataSource.URL)
	host("spec.report.webhook", "webhook", s.Report.Webhook)
	for i, d := range s.Discovery {
		host(index("spec.discovery", i)+".packetAPI.url", "API", d.PacketAPI.URL)
	}
	for i, u := range s.Agent.URLs {
		host(index("spec.agent.urls", i), "mirror", u)
	}
	for i, u := range s.Artifacts.Mirrors {
		host(index("spec.artifacts.mirrors", i), "mirror", u)
	}
	for i, image := range s.Artifacts.Images {
		for j, u := range image.URLs {
			host(fmt.Sprintf("spec.artifacts.images[%d].urls[%d]", i, j), "mirror", u)
		}
	}
	for i, a := range s.Addons {
		host(index("spec.addons", i)+".url", "add-on host", a.URL)
	}
	for i, server := range s.Static {
		at := index("spec.static", i)
		own := func(a netip.Addr) bool { // said with the subnet
			for _, b := range server.Addresses {
				if b.Address.IsValid() && b.Address.Masked().Contains(a) {
					return true
				}
			}
			return false
		}
		if a, _ := netip.ParseAddr(server.Match.Address); !own(a) {
			add(at+".match.address", "server", a)
		}
		for j, a := range server.Addresses {
			if !own(a.Gateway) {
				add(fmt.Sprintf("%s.addresses[%d].gateway", at, j), "gateway", a.Gateway)
			}
		}
		for j, n := range server.BGPNeighbors {
			if !own(n.CustomerIP) {
				add(fmt.Sprintf("%s.bgpNeighbors[%d].customerIP", at, j), "server", n.CustomerIP)
			}
		}
	}
	return out
}
