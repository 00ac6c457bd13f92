package network

import (
	"fmt"
	"net/netip"

	"github.com/mustermetal/muster/pkg/device"
)

func (k *fakeKernel) ListLinks() (links []device.Link, _ error) {
	for link, p := range k.subnets {
		links = append(links, device.Link{Name: fmt.Sprint("link", link), Addresses: []netip.Prefix{p}})
	}
	return links, nil
}
