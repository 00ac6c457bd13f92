package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// onLink is a cluster without BGP, in which cp1 holds the endpoint and seven workers hold 200 Service addresses.
func onLink() []member.Status {
	cp1 := serverStatus("cp1", "10.0.0.1", member.ControlPlane, member.Ready, time.Hour, decreed("sealed"))
	vip := netip.MustParsePrefix("10.0.0.50/32")
	cp1.Network = member.NetworkStatus{ElasticIPs: []netip.Prefix{vip}, Link: &member.LinkStatus{
		Interfaces: []member.LinkInterface{{Name: "eth0", MAC: "02:00:00:00:00:01", Carrier: true}},
		Addresses: []member.LinkAddress{{
			Address: vip.Addr(), Interface: "eth0", State: member.LinkHeld, Holder: "cp1", MAC: "02:00:00:00:00:01",
			Since: cp1.Time.Add(-time.Minute), Cause: member.MoveSilent, Former: "cp2", Moves: 1, RecentMoves: 1,
		}},
	}}
	cp2 := serverStatus("cp2", "10.0.0.2", member.ControlPlane, member.Ready, time.Hour, decreed("sealed"))
	cp2.Network.Link = &member.LinkStatus{Problem: "getting the status of muster-link: no response"}
	all := []member.Status{cp1, cp2}
	for i := range 7 {
		w := serverStatus(fmt.Sprint("w", i+1), fmt.Sprint("10.0.0.1", i), member.Worker, member.Ready, time.Hour, decreed("sealed"))
		w.Network = member.NetworkStatus{Services: &member.ServicesStatus{InUse: 200, Addresses: 256}, Link: &member.LinkStatus{}}
		for n := i; n < 200; n += 7 {
			w.Network.Link.Addresses = append(w.Network.Link.Addresses, member.LinkAddress{
				Address: netip.AddrFrom4([4]byte{10, 0, 1, byte(n)}), Service: fmt.Sprint("shop/web", n), State: member.LinkHeld,
				Since: w.Since.Add(time.Duration(n) * time.Second), Cause: member.MoveHandover, Former: "w1",
			})
		}
		all = append(all, w)
	}
	all[2].Network.Link.Addresses[0].State = member.LinkUnfit
	return all
}

func TestWideStatusListsLinkAddresses(t *testing.T) {
	var out strings.Builder
	mustDo(t, writeStatus(&out, serverList{Servers: onLink()}, true))
	if text := out.String(); strings.Count(text, " is held by ") != 200 || !strings.Contains(text, "link: 10.0.1.0 (shop/web0) has no holder\n") {
		t.Errorf("got:\n%s", text)
	}
}

func TestStatusWithoutElasticIPsOmitsTheColumn(t *testing.T) {
	var out strings.Builder
	mustDo(t, writeStatus(&out, serverList{Servers: onLink()[2:]}, false))
	if strings.Contains(out.String(), "ELASTIC IP") {
		t.Errorf("got:\n%s", &out)
	}
}

func TestNetStatusShowsLinkAddresses(t *testing.T) {
	inNamespace(t)
	args, _, _ := netFiles(t)
	status := *onLink()[0].Network.Link
	status.Addresses[0].RecentMoves = 0 // only the agent sets it
	status.Addresses = append(status.Addresses, member.LinkAddress{Address: netip.MustParseAddr("10.0.1.1"), Service: "shop/web", State: member.LinkBlocked, MAC: "00:11:22:33:44:55"})
	socket := agentAt(t, func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(status) })
	args = append([]string{"net", "status", "--link", socket, "--speaker", socket + ".none"}, args...)
	_, text, stderr := bootstrapRun(t, args...)
	for _, want := range []string{"10.0.0.50 - eth0 held cp1", "cp2 stopped responding", "10.0.1.1 shop/web - blocked - - 00:11:22:33:44:55 is answering", "eth0 (02:00:00:00:00:01), carrier: yes"} {
		if !strings.Contains(strings.Join(strings.Fields(text), " "), want) {
			t.Errorf("the output lacks %q:\n%s%s", want, text, stderr)
		}
	}
	_, text, _ = bootstrapRun(t, append(args, "-o", "json")...)
	schema, err := jsonschema.NewCompiler().Compile("../../docs/net.schema.json")
	mustDo(t, err)
	document, err := jsonschema.UnmarshalJSON(strings.NewReader(text))
	mustDo(t, err)
	if err := schema.Validate(document); err != nil || !strings.Contains(text, `"blocked"`) {
		t.Errorf("%v\n%s", err, text)
	}
}

func TestNetRenderKubeVIP(t *testing.T) {
	inNamespace(t)
	args, _, _ := netFiles(t)
	render := []string{"net", "render", "--kube-vip", "--config", args[1]}
	if code, _, stderr := bootstrapRun(t, render...); code != int(cli.Config) || !strings.Contains(stderr, "not an Elastic IP with via: link") {
		t.Errorf("without a link endpoint: exit code %d, %s", code, stderr)
	}
	c, err := readEffective(args[1])
	mustDo(t, err)
	c.Spec.Network.BGP = cluster.BGP{}
	for address, want := range map[string]string{"10.99.14.8": "value: up0", "10.99.15.8": "no interface of this server is on the subnet"} {
		c.Spec.Kubernetes.Endpoint = cluster.Endpoint{Address: address + ":6443"}
		c.Spec.Network.ElasticIPs = []cluster.ElasticIP{{Address: netip.MustParsePrefix(address + "/32"), On: cluster.OnControlPlanes, Via: cluster.ViaLink}}
		data, err := cluster.Marshal(c)
		mustDo(t, err)
		mustDo(t, os.WriteFile(args[1], data, 0o600))
		if _, stdout, stderr := bootstrapRun(t, render...); !strings.Contains(stdout+stderr, want) {
			t.Errorf("%s: want %q, got:\n%s%s", address, want, stdout, stderr)
		}
	}
}
