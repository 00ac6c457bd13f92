package shape

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/mustermetal/muster/pkg/device"
)

// openStack reads meta_data.json and network_data.json, as Nova and Ironic give
// them out over HTTP or on a config drive.
func openStack(docs Documents) (device.Device, error) {
	r := &reading{}
	meta, err := r.json(docs["meta_data.json"])
	if err != nil {
		return device.Device{}, fmt.Errorf("meta_data.json: %w", err)
	}
	d := device.Device{ID: meta.at("uuid").text()}
	openStackMeta(&d, meta)
	if network := docs["network_data.json"]; len(network) > 0 {
		root, err := r.json(network)
		if err != nil {
			return device.Device{}, fmt.Errorf("network_data.json: %w", err)
		}
		networkData(&d, root)
	}
	return r.done(d, docs)
}

// openStackMeta reads names and the user's own keys. A key of meta is a tag
// KEY=VALUE; bgp_neighbors is JSON in the Packet form, since values are text.
func openStackMeta(d *device.Device, root node) {
	// As cloud-init names the server. Ironic's `name` may be that of the provisioner's object.
	for _, key := range []string{"hostname", "local-hostname", "local_hostname", "name"} {
		d.Hostname = cmp.Or(d.Hostname, root.at(key).text())
	}
	meta := root.at("meta")
	for _, key := range slices.Sorted(meta.keys()) {
		switch key {
		case "bgp_neighbors":
			bgpText(d, meta.at(key))
		case "tags":
			d.Tags = append(d.Tags, meta.at(key).tags()...)
		default:
			d.Tags = append(d.Tags, tag(key, meta.at(key).text()))
		}
	}
}

// bgpText reads neighbours that are a list, or a text that holds one.
func bgpText(d *device.Device, n node) {
	neighbors(d, n.parsed())
}

// networkData reads links and static addresses. What comes by DHCP or router
// advertisement has none here; the kernel has it. The address of a bond or VLAN may be
// one that the network gave it: it says nothing of the cards.
func networkData(d *device.Device, root node) {
	links := root.at("links").items()
	bondOf, names := map[string]string{}, map[string]string{}
	for _, l := range links {
		id := l.at("id").text()
		names[id] = id
		if l.at("type").text() == "loopback" {
			names[id] = "lo"
		}
		for _, port := range l.at("bond_links").items() {
			bondOf[port.text()] = id
		}
	}
	var bonds bondGroups
	for _, l := range links {
		if isVirtual(l) {
			continue
		}
		addMAC(d, l.at("ethernet_mac_address"))
		bonds.add(bondOf[l.at("id").text()], l.at("ethernet_mac_address").text())
	}
	d.Bonds = bonds.macs
	var w wiring
	for _, n := range root.at("networks").items() {
		link := cmp.Or(names[n.at("link").text()], n.at("link").text(), n.path)
		w.address(link, subnetAddress(n))
		w.route(link, true, n.at("gateway").addr(), 0)
		for _, r := range n.at("routes").items() {
			w.routeEntry(link, r)
		}
	}
	w.addTo(d)
}

// isVirtual says that a link stands on others. One of type bridge does not: to Nova that is
// how the host has it.
func isVirtual(link node) bool {
	switch link.at("type").text() {
	case "bond", "vlan", "loopback":
		return true
	}
	return link.at("bond_links").value != nil || link.at("vlan_link").value != nil
}
