package causes

import (
	"strings"
	"testing"
)

// testRemedies checks the remedy of each fault's first finding, and that it restores the traffic.
func testRemedies(t *testing.T, faults []fault) {
	for _, f := range faults {
		t.Run(f.name, func(t *testing.T) {
			l := newLab(t)
			l.server.sh(t, f.script)
			found := l.inspect(t)
			if len(found) == 0 || !strings.Contains(found[0].Remedy, f.want) {
				t.Fatalf("got %+v, want the remedy %q", found, f.want)
			}
			l.follow(t, found[0].Remedy)
			l.wantTraffic(t)
		})
	}
}

// Deleting a firewall's last rule would open the server to all traffic.
func TestRemedyKeepsTheDefaultRule(t *testing.T) {
	testRemedies(t, []fault{
		{"legacy", "iptables-legacy -w -A FORWARD -j REJECT", "-I FORWARD -s 172.16.0.0/12 -j ACCEPT"},
		{"state", "iptables-nft -A FORWARD -p udp -m conntrack --ctstate NEW -j DROP", "-I FORWARD -s 172.16.0.0/12 -j ACCEPT"},
		{"interface", nft("inet", "forward priority 0", `iifname "cni0" ip protocol tcp counter drop`), "nft insert rule"},
		{"legacy address", "iptables-legacy -w -A FORWARD -d 172.16.2.0/24 -j DROP", "-D FORWARD 1"},
	})
}

func TestRemedyWarnsOfSideEffects(t *testing.T) {
	testRemedies(t, []fault{
		{"VXLAN port", nft("inet", "input priority 0; policy drop", "meta l4proto != udp accept"), "limit the rule to the servers' addresses"},
		{"kubelet port", nft("inet", "input priority 0; policy drop", "udp dport 8472 accept; ct state established accept"), "limit the rule to the servers' addresses"},
		{"routing rule", "ip rule add priority 7 to 172.16.2.0/24 prohibit", "If a VPN or another program needs it"},
	})
}

func TestRemedyDoesNotBypassCalico(t *testing.T) {
	l := newLab(t)
	l.server.sh(t, "iptables-nft -N cali-tw-dns; iptables-nft -A cali-tw-dns -j DROP; iptables-nft -A FORWARD -p udp --dport 53 -j cali-tw-dns")
	if found := l.inspect(t); len(found) != 1 || !strings.Contains(found[0].Remedy, "kubectl get networkpolicies") || strings.Contains(found[0].Remedy, "iptables") {
		t.Errorf("got %+v", found)
	}
}

func TestRemedyForUnusualChainName(t *testing.T) {
	testRemedies(t, []fault{
		{"shell syntax", "iptables-nft -N 'dns:$in'; iptables-nft -A 'dns:$in' -p udp --dport 53 -j DROP; iptables-nft -A FORWARD -j 'dns:$in'", "-D 'dns:$in' 1"},
	})
}

func TestRoutedPodInterfaceIsNotDetached(t *testing.T) {
	l := newLab(t)
	l.server.sh(t, "ip link add veth89abcdef up type veth peer name net1; ip address add 10.9.0.1/32 dev veth89abcdef")
	if found := l.inspect(t); len(found) > 0 {
		t.Errorf("got %+v", found)
	}
}
