package hostfirewall

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/test/golden"
)

type activeUnits []string

func (a activeUnits) Active(_ context.Context, unit string) (bool, error) {
	return slices.Contains(a, unit), nil
}

// rootWith copies a directory of testdata, if one is named, and adds files to it. The directories
// hold what ufw 0.36 and firewalld 1.3 stored after running the commands for labServer.
func rootWith(t *testing.T, dir string, files map[string]string) string {
	t.Helper()
	root := t.TempDir()
	if dir != "" {
		if err := os.CopyFS(root, os.DirFS("testdata/"+dir)); err != nil {
			t.Fatal(err)
		}
	}
	for name, text := range files {
		path := filepath.Join(root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

var installed = map[string]string{"etc/default/ufw": "IPV6=yes\n", "usr/sbin/ufw": "", "usr/bin/firewall-cmd": ""}

func prefixes(list ...string) (out []netip.Prefix) {
	for _, p := range list {
		out = append(out, netip.MustParsePrefix(p))
	}
	return out
}

func labServer() (spec cluster.Spec, d device.Device) {
	spec.Ports = cluster.Ports{Gossip: 9760, Agents: 9761, Enrolment: 9762, Directory: 9763}
	spec.Discovery = []cluster.Discovery{{Multicast: true}}
	spec.Kubernetes.PodSubnets = prefixes("10.244.0.0/16", "fd01::/48")
	spec.Network.PodNetwork = cluster.PodNetworkFlannel
	spec.Network.Firewall.Allow = []cluster.Opening{{Port: 30443, From: prefixes("0.0.0.0/0")}}
	for _, p := range prefixes("10.20.0.11/24", "fd20::11/64") {
		d.Addresses = append(d.Addresses, device.Address{Prefix: p})
	}
	return spec, d
}

func lines(commands []Command) (text string) {
	for _, c := range commands {
		text += c.String() + "\n"
	}
	return text
}

func TestRulesForAPublicRack(t *testing.T) {
	spec, _ := labServer()
	spec.Discovery, spec.Kubernetes.PodSubnets = nil, prefixes("10.244.0.0/16")
	spec.Network.PodNetwork, spec.Network.BGP.Services = cluster.PodNetworkCalico, cluster.ServicesCalico
	spec.Network.ElasticIPs = []cluster.ElasticIP{{Address: netip.MustParsePrefix("192.0.2.1/32")}}
	spec.Network.Firewall = cluster.Firewall{APIServerFrom: prefixes("198.51.100.0/24")}
	rules := Rules(spec, device.Device{BGPNeighbors: []device.Neighbor{{PeerIPs: []netip.Addr{netip.MustParseAddr("169.254.255.1")}}}})
	for _, r := range rules {
		if err := r.Validate(); err != nil {
			t.Errorf("%+v: %v", r, err)
		}
	}
	root := rootWith(t, "", installed)
	golden.Compare(t, "testdata/rack.txt", lines(Changes(root, UFW, rules))+lines(Changes(root, Firewalld, rules)))
}

func TestStoredRulesAreRecognised(t *testing.T) {
	for _, name := range []string{UFW, Firewalld} {
		root := rootWith(t, name, installed)
		if got := Changes(root, name, Rules(labServer())); len(got) > 0 || Blocks(root, name, 9762) {
			t.Errorf("%s is not up to date:\n%s", name, lines(got))
		}
	}
}

func TestUFWAddsBeforeItDeletes(t *testing.T) {
	spec, d := labServer()
	spec.Network.Firewall.Allow[0].From = prefixes("198.51.100.7/32")
	want := `ufw allow from 198.51.100.7 to 0.0.0.0/0 port 30443 proto tcp comment muster
ufw allow from 198.51.100.7 to 0.0.0.0/0 port 30443 proto udp comment muster
ufw delete allow from 0.0.0.0/0 to 0.0.0.0/0 port 30443 proto tcp comment muster
ufw delete allow from 0.0.0.0/0 to 0.0.0.0/0 port 30443 proto udp comment muster
`
	if diff := cmp.Diff(want, lines(Changes(rootWith(t, UFW, installed), UFW, Rules(spec, d)))); diff != "" {
		t.Error(diff)
	}
}

func TestUFWWithoutIPv6(t *testing.T) {
	if got := lines(Changes(rootWith(t, "", map[string]string{"etc/default/ufw": "IPV6=no"}), UFW, Rules(labServer()))); got == "" || strings.Contains(got, "::") {
		t.Errorf("got:\n%s", got)
	}
}

func TestRemovalKeepsOtherRules(t *testing.T) {
	got, err := Removal(t.Context(), rootWith(t, UFW, installed), activeUnits{})
	if err != nil || len(got) != len(Rules(labServer())) || strings.Contains(lines(got), "port 22 ") {
		t.Errorf("got %v:\n%s", err, lines(got))
	}
	got, err = Removal(t.Context(), rootWith(t, Firewalld, installed), activeUnits{})
	if want := "firewall-offline-cmd --delete-policy=muster-input\nfirewall-offline-cmd --delete-policy=muster-forward\n"; err != nil || lines(got) != want {
		t.Errorf("got %v:\n%s", err, lines(got))
	}
}

func TestFailedReloadIsRepeated(t *testing.T) {
	root, commands := rootWith(t, Firewalld, nil), []Command{{"firewall-cmd", "--reload"}}
	for _, c := range []struct {
		result error
		want   string
	}{{errors.New("timeout"), "firewall-cmd --reload\n"}, {nil, ""}} {
		err := Apply(t.Context(), root, commands, func(context.Context, string, ...string) ([]byte, error) { return nil, c.result })
		if commands = Changes(root, Firewalld, Rules(labServer())); !errors.Is(err, c.result) || lines(commands) != c.want {
			t.Errorf("got %v, and then %q", err, commands)
		}
	}
}

func TestActive(t *testing.T) {
	const conf, link = "etc/ufw/ufw.conf", "etc/systemd/system/multi-user.target.wants/ufw.service"
	for name, c := range map[string]struct {
		files map[string]string
		units activeUnits
		want  string
	}{
		"stock Ubuntu":        {map[string]string{"usr/sbin/ufw": "", conf: "ENABLED=no"}, activeUnits{"ufw.service"}, ""},
		"enabled since boot":  {map[string]string{"usr/sbin/ufw": "", conf: "ENABLED=yes", link: ""}, nil, UFW},
		"service disabled":    {map[string]string{"usr/sbin/ufw": "", conf: "ENABLED=yes"}, nil, ""},
		"removed, not purged": {map[string]string{conf: "ENABLED=yes", link: ""}, nil, ""},
		"firewalld stopped":   {installed, nil, ""},
		"firewalld":           {installed, activeUnits{"firewalld.service"}, Firewalld},
	} {
		if got, err := Active(t.Context(), rootWith(t, "", c.files), c.units); err != nil || strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
}

func TestBlocks(t *testing.T) {
	const rules, zone = "etc/ufw/user.rules", "etc/firewalld/zones/public.xml"
	for _, c := range []struct {
		name, file, text string
		want             bool
	}{
		{UFW, rules, "### tuple ### allow tcp 22 0.0.0.0/0 any 0.0.0.0/0 OpenSSH - in", true},
		{UFW, rules, "### tuple ### deny any any 0.0.0.0/0 any 10.0.0.0/8 in", true},
		{UFW, rules, "### tuple ### allow tcp 80,9000:9999 0.0.0.0/0 any 0.0.0.0/0 in", false},
		{UFW, rules, "### tuple ### allow any any 0.0.0.0/0 any 0.0.0.0/0 in_eth1", false},
		{UFW, "etc/default/ufw", `DEFAULT_INPUT_POLICY="ACCEPT"`, false},
		{UFW, "etc/ufw/before.rules", "-A ufw-before-input -s 10.0.0.0/8 -j ACCEPT", false},
		{Firewalld, zone, `<zone><service name="ssh"/><port port="9762" protocol="udp"/></zone>`, true},
		{Firewalld, zone, `<zone><port port="9760-9763" protocol="tcp"/></zone>`, false},
		{Firewalld, zone, `<zone><rule family="ipv4"><source address="10.0.0.0/8"/><accept/></rule></zone>`, false},
		{Firewalld, "etc/firewalld/zones/trusted.xml", `<zone target="ACCEPT"><source address="10.0.0.0/8"/></zone>`, false},
		{Firewalld, "etc/firewalld/firewalld.conf", "DefaultZone=trusted", false},
		{Firewalld, "etc/NetworkManager/system-connections/eth1.nmconnection", "[connection]\nzone=trusted", false},
	} {
		root := rootWith(t, "", map[string]string{c.file: c.text, "usr/lib/firewalld/zones/trusted.xml": `<zone target="ACCEPT"/>`})
		if got := Blocks(root, c.name, 9762); got != c.want {
			t.Errorf("%s with %s: got %t", c.name, c.text, got)
		}
	}
}
