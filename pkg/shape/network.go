package shape

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/device"
)

// wiring is the network that a document describes: links and routes as the kernel would
// have them, so that one rule serves both.
type wiring struct {
	links  []device.Link
	routes []device.Route
}

func (w *wiring) link(name string) *device.Link {
	i := slices.IndexFunc(w.links, func(l device.Link) bool { return l.Name == name })
	if i < 0 {
		i = len(w.links)
		w.links = append(w.links, device.Link{Name: name})
	}
	return &w.links[i]
}

func (w *wiring) address(link string, p netip.Prefix) {
	if p.IsValid() {
		l := w.link(link)
		l.Addresses = append(l.Addresses, p)
	}
}

func (w *wiring) route(link string, everywhere bool, via netip.Addr, metric uint64) {
	if via.IsValid() {
		w.routes = append(w.routes, device.Route{Link: link, Default: everywhere, Via: via, Metric: uint32(metric)})
	}
}

// addTo adds the addresses to a device, the server's own first.
func (w *wiring) addTo(d *device.Device) {
	for i, r := range w.routes {
		if r.Link == "" { // of no link in the document: it is that with the next hop's subnet
			w.routes[i].Link = w.linkTo(r.Via)
		}
	}
	device.Routed(w.links, w.routes)
	for _, a := range device.Own(w.links, nil) {
		add(d, a)
	}
}

func (w *wiring) linkTo(via netip.Addr) string {
	for _, l := range w.links {
		if len(w.links) == 1 || slices.ContainsFunc(l.Addresses, func(p netip.Prefix) bool { return p.Masked().Contains(via) }) {
			return l.Name
		}
	}
	return ""
}

// networkConfig reads cloud-init's network configuration, version 1 or 2 (netplan).
// Only what is written in it is told: MAC addresses of cards, and static addresses.
func networkConfig(d *device.Device, root node) {
	if root.at("network").isMapping() {
		root = root.at("network")
	}
	var w wiring
	if config := root.at("config"); config.isList() {
		for _, item := range config.items() {
			w.version1(d, item)
		}
	} else {
		for _, kind := range []string{"ethernets", "bonds", "vlans", "bridges"} {
			links := root.at(kind)
			for _, id := range slices.Sorted(links.keys()) {
				if kind == "ethernets" {
					addMAC(d, links.at(id).at("match").at("macaddress"))
				}
				w.netplan(id, links.at(id))
			}
		}
	}
	w.addTo(d)
}

// version1 reads an item of version 1: a link, or a route of none.
func (w *wiring) version1(d *device.Device, item node) {
	name := item.at("name").text()
	switch item.at("type").text() {
	case "route":
		w.routeEntry("", item)
		return
	case "loopback":
		name = "lo"
	case "physical", "":
		addMAC(d, item.at("mac_address")) // a bond, VLAN or bridge may have any
	}
	if name == "" {
		name = item.path
	}
	for _, s := range item.at("subnets").items() {
		w.address(name, subnetAddress(s))
		w.route(name, true, s.at("gateway").addr(), 0)
		for _, r := range s.at("routes").items() {
			w.routeEntry(name, r)
		}
	}
}

// subnetAddress reads a subnet of version 1, or a network of network_data.json. As in cloud-init, a
// length in the address takes precedence over prefix, and prefix over netmask.
func subnetAddress(s node) netip.Prefix {
	address, none := s.at("address"), node{reading: s.reading}
	if address.text() == "" {
		address = s.at("ip_address")
	}
	if strings.Contains(address.text(), "/") {
		return prefix(address, none, none)
	}
	return prefix(address, s.at("prefix"), s.at("netmask"))
}

// routeEntry is a route of version 1, or of network_data.json. Writers have several keys
// for where it leads.
func (w *wiring) routeEntry(link string, r node) {
	var to node
	for _, key := range []string{"destination", "network", "address"} {
		if to = r.at(key); to.text() != "" {
			break
		}
	}
	metric, _ := r.at("metric").number(1<<32 - 1)
	w.route(link, isDefault(to, r.at("netmask"), r.at("prefix")), r.at("gateway").addr(), metric)
}

// netplan reads a link of version 2.
func (w *wiring) netplan(id string, link node) {
	name := id
	if set := link.at("set-name").text(); set != "" {
		name = set
	} else if link.at("match").at("name").text() == "lo" {
		name = "lo"
	}
	for _, a := range link.at("addresses").items() {
		if a.isMapping() { // an address with options is a key
			options, _ := a.value.(map[string]any)
			for text := range options {
				a.value = text
			}
		}
		w.address(name, prefix(a, node{reading: a.reading}, node{reading: a.reading}))
	}
	for _, key := range []string{"gateway4", "gateway6"} {
		w.route(name, true, link.at(key).addr(), 0)
	}
	for _, r := range link.at("routes").items() {
		if table := r.at("table").text(); table != "" && table != "254" && table != "main" {
			continue // for policies; the server's own traffic does not take it
		}
		metric, _ := r.at("metric").number(1<<32 - 1)
		w.route(name, isDefault(r.at("to"), node{reading: r.reading}, node{reading: r.reading}), r.at("via").addr(), metric)
	}
}

// isDefault says that a route leads everywhere: its destination is missing, the word, or
// the unspecified address with a length of nothing, however it is written.
func isDefault(to, netmask, bits node) bool {
	address, length, _ := strings.Cut(to.text(), "/")
	nothing := func(text string) bool {
		a, err := netip.ParseAddr(text)
		return text == "" || text == "0" || err == nil && a.IsUnspecified()
	}
	return address == "default" || nothing(address) && nothing(length) && nothing(netmask.text()) && nothing(bits.text())
}
