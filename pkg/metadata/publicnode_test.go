package metadata

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/shape"
)

func TestPublicNodeAddressFromMetadata(t *testing.T) {
	public := netip.MustParsePrefix("147.75.100.3/32")
	for _, tt := range []struct {
		platform      string
		docs          shape.Documents
		onLink, fails string
	}{
		{platform: "hetzner", docs: shape.Documents{"metadata": []byte("instance-id: 1\nhostname: a\npublic-ipv4: 147.75.100.3\n"), "private-networks": []byte("[]")}, onLink: public.String()},
		{platform: "nocloud", docs: shape.Documents{"meta-data": []byte("instance-id: i\n")}, onLink: public.String()},
		{platform: "nocloud", docs: shape.Documents{"meta-data": []byte("instance-id: i\n")}, onLink: "10.0.0.3/24", fails: "has a public IPv4 address"},
	} {
		d, err := found{platform: tt.platform, docs: tt.docs}.device()
		if err != nil {
			t.Fatal(err)
		}
		r := Reader{spec: cluster.Spec{Network: cluster.Network{NodeAddress: cluster.AddressPublic}}}
		link := device.Link{Name: "eth0", Own: true, Addresses: []netip.Prefix{netip.MustParsePrefix(tt.onLink)}}
		f, err := r.conclude(Finding{Platform: tt.platform}, d, Facts{Hostname: "a", Links: []device.Link{link}})
		if tt.fails != "" {
			if err == nil || !strings.Contains(err.Error(), tt.fails) {
				t.Errorf("%s with %s: %v", tt.platform, tt.onLink, err)
			}
			continue
		}
		if a, _ := f.Device.Private(4); err != nil || a.Prefix != public || !a.Public || len(f.Missing) > 0 {
			t.Errorf("%s: %+v, %v", tt.platform, f, err)
		}
	}
}
