package cluster

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestSpecWithoutBGPForEarlierAgents(t *testing.T) {
	const (
		vip      = "static K.endpoint: 10.0.1.50:6443 && N.elasticIPs: [{address: 10.0.1.50/32, on: control-planes, via: link}]"
		external = "static K.endpoint.address: 10.0.1.50:6443"
		routed   = "N.bgp.services: builtin && N.loadBalancer.pools: [{name: b, addresses: [147.75.40.8/29]}"
		onLink   = "{name: a, addresses: [10.0.1.200/30], via: link}"
		plain    = "K.version: v1.36.3"
		text     = `addons: [{name: a, inline: "apiVersion: v1\nkind: Secret\nmetadata: {name: a} # for earlier agents\n"}]`
	)
	for _, row := range []struct{ today, earlier string }{
		{vip + " && N.link.interface: bond0 && ports.link: 9770", external},
		{vip + " && " + text, external + " && " + text},
		{"N.elasticIPs[1]: {address: 10.0.1.50/32, on: control-planes, via: link}", plain},
		{"N.loadBalancer: {class: own, pools: [" + onLink + "]}", plain},
		{routed + ", " + onLink + ", {name: c, via: nodes, of: public}]", routed + "]"},
		{"static K.endpoint: {local: true}", "static K.endpoint.address: api.lab.internal:6443"},
		{"N.podNetwork: flannel && N.podEncryption: wireguard", plain},
		{
			"N.podNetwork: flannel && N.podEncryption: wireguard && N.nodeAddress: public && static: [{match: {hostname: a}, addresses: [10.0.1.1/24, {address: 65.108.1.9/26, public: true}]}]",
			`N.firewall.mode: "on" && static: [{match: {hostname: a}, addresses: [10.0.1.1/24, 65.108.1.9/26]}]`,
		},
	} {
		t.Run(row.today, func(t *testing.T) {
			parse := func(file string) Cluster {
				c, problems := ParseSpec("spec", []byte(file), Beside{})
				if err := Err(problems); err != nil {
					t.Fatalf("%v\n%s", err, file)
				}
				return Shared(c)
			}
			c := parse(edited(t, row.today))
			spec, err := MarshalSpec(c)
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(c, parse(string(spec)), equal); diff != "" {
				t.Errorf("today's agent reads (-want +got)\n%s", diff)
			}
			seen := strings.ReplaceAll(string(releases[0].unmark(spec)), releases[1].head(), "")
			if diff := cmp.Diff(parse(edited(t, row.earlier)), parse(seen), equal); diff != "" {
				t.Errorf("6396cf5 reads (-want +got)\n%s", diff)
			}
			own, err := MarshalServer(c)
			if err != nil {
				t.Fatal(err)
			}
			for _, key := range []string{" via: ", " local: ", " nodeAddress: ", " podEncryption: ", " external: "} {
				if all, _ := Marshal(c); strings.Count(uncommented(string(own)), key) != strings.Count(string(all), key) {
					t.Errorf("the server's own file changes%sfor earlier agents:\n%s", key, own)
				}
			}
		})
	}
}
