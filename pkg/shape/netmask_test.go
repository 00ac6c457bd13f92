package shape

import (
	"strings"
	"testing"
)

func TestNetmasksOfCloudInit(t *testing.T) {
	const v4, v6, single = "10.0.0.5/24 10.0.0.1", "fd00::5/64 fd00::1", "10.0.0.5/32 10.9.9.1"
	check := func(t *testing.T, platform string, docs Documents, want string) {
		s, _ := Of(platform)
		d, err := s.Device(docs)
		if err != nil || len(d.Addresses) != 1 || d.Addresses[0].Prefix.String()+" "+d.Addresses[0].Gateway.String() != want {
			t.Errorf("%s: got %v, %v, expected %s", docs, d.Addresses, err, want)
		}
	}
	noCloud := func(config, want string) {
		check(t, "nocloud", Documents{"meta-data": []byte("instance-id: a"), "network-config": []byte(config)}, want)
	}
	for subnet, want := range map[string]string{
		`"address": "10.0.0.5", "netmask": "255.255.255.0", "gateway": "10.0.0.1"`:                    v4,
		`"address": "10.0.0.5", "netmask": 24, "gateway": "10.0.0.1"`:                                 v4,
		`"address": "10.0.0.5", "netmask": "0.0.0.255", "gateway": "10.0.0.1"`:                        v4,
		`"address": "10.0.0.5", "prefix": 24, "gateway": "10.0.0.1"`:                                  v4,
		`"address": "10.0.0.5/255.255.255.0", "gateway": "10.0.0.1"`:                                  v4,
		`"address": "10.0.0.5/24", "netmask": "255.0.0.0", "gateway": "10.0.0.1"`:                     v4,
		`"address": "fd00::5/ffff:ffff:ffff:ffff::", "gateway": "fd00::1"`:                            v6,
		`"address": "fd00::5", "netmask": "ffff:ffff:ffff:ffff::", "gateway": "fd00::1"`:              v6,
		`"address": "10.0.0.5", "netmask": "255.255.255.255", "gateway": "10.9.9.1"`:                  single,
		`"address": "10.0.0.5/32", "routes": [{"network": "0.0.0.0/0.0.0.0", "gateway": "10.9.9.1"}]`: single,
	} {
		other := strings.Replace(subnet, "address", "ip_address", 1)
		noCloud("{version: 1, config: [{type: physical, name: e, subnets: [{type: static, "+subnet+"}]}]}", want)
		noCloud("{version: 1, config: [{type: physical, name: e, subnets: [{type: static, "+other+"}]}]}", want)
		check(t, "openstack", Documents{"meta_data.json": []byte(`{"uuid": "a"}`), "network_data.json": []byte(`{"networks": [{"link": "e", ` + other + `}]}`)}, want)
	}
	noCloud("ethernets: {e: {addresses: [10.0.0.5/255.255.255.0], gateway4: 10.0.0.1}}", v4)
	noCloud("ethernets: {e: {addresses: [10.0.0.5/32], routes: [{to: default, via: 10.9.9.1, on-link: true}]}}", single)
}
