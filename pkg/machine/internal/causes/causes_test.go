package causes

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/machine/internal/ruleset"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/netns"
)

func summary(f member.Finding) string {
	return fmt.Sprintf("%s %v %s: %s", f.Code, f.Paths, f.Only, f.Text)
}

// nft creates a base chain with rules.
func nft(family, hook, rules string) string {
	return fmt.Sprintf("nft -f - <<EOF\ntable %s t {\nchain c {\ntype filter hook %s\n%s\n}\n}\nEOF\n", family, hook, rules)
}

var remedyCommand = regexp.MustCompile(`[Rr]un (.*?)(, and |\.$|\. )`)

// follow carries out a remedy.
func (l *lab) follow(t *testing.T, remedy string) {
	t.Helper()
	if _, other, ok := strings.Cut(remedy, "Otherwise: "); ok {
		remedy = other
	}
	if m := remedyCommand.FindStringSubmatch(remedy); m != nil {
		l.server.sh(t, m[1])
	}
	if strings.Contains(remedy, "Restart flannel") {
		l.server.sh(t, startFlannel)
	}
	if strings.Contains(remedy, "restart kube-proxy") {
		l.server.sh(t, startKubeProxy)
	}
}

type fault struct{ name, script, want string }

// testFaults checks that each fault stops real packets, is named first, and is cured by the remedy.
func testFaults(t *testing.T, faults []fault) {
	for _, f := range faults {
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			l := newLab(t)
			l.server.sh(t, f.script)
			if l.failing(50*time.Millisecond) == "" && !strings.Contains(f.want, "mtu") { // the lab's packets may be fragmented
				t.Error("the fault has no effect")
			}
			found := l.inspect(t)
			if len(found) == 0 || !strings.Contains(summary(found[0]), f.want) {
				t.Fatalf("got %+v, want first %q", found, f.want)
			}
			l.follow(t, found[0].Remedy)
			l.wantTraffic(t)
			if left := l.inspect(t); len(left) > 0 {
				t.Errorf("after %q: %+v", found[0].Remedy, left)
			}
		})
	}
}

func TestNFTablesFaults(t *testing.T) {
	testFaults(t, []fault{
		{"VXLAN in", nft("inet", "input priority 0", `udp dport 8472 drop comment "audit"`),
			`packet-filter [pod dns] : the rule with handle 2 ("audit") of chain c in nftables table inet t drops VXLAN packets (UDP port 8472) from 10.0.0.2`},
		{"VXLAN out, by interval set", nft("ip", "postrouting priority 0", "ip daddr { 10.0.0.0/30, 10.9.0.0/16 } udp dport { 53, 8000-9000 } drop"), "drops VXLAN packets (UDP port 8472) to 10.0.0.2"},
		{"netdev ingress", nft("netdev", "ingress device eth0 priority 0", "udp dport 8472 drop"), "table netdev t drops VXLAN"},
		{"netdev egress", nft("netdev", "egress device flannel.1 priority 0", "ip protocol tcp ip daddr 172.16.2.0/24 drop"), "[pod] tcp:"},
		{"bridge", nft("bridge", "prerouting priority -200", "ip daddr 192.168.0.10 drop"), "[dns] : the rule with handle 2 of chain c in nftables table bridge t"},
		{"length", nft("inet", "prerouting priority -300", "meta length > 1400 drop"), "[pod] large-packets:"},
		{"policy", nft("inet", "forward priority 0; policy drop", "ct state established accept"), "[pod dns cluster-ip] : the DROP policy of chain c"},
		{"input policy", nft("inet", "input priority 0; policy drop", "udp dport 8472 accept"), "[kubelet] : the DROP policy"},
		{"verdict map", nft("inet", "forward priority 0", "th dport vmap { 9766 : accept, 45678 : accept, 53 : drop }"), "[dns] :"},
		{"mark", nft("inet", "forward priority 0", "tcp dport 6443 meta mark set 0x10\nmeta mark & 0x10 != 0 reject"), "[cluster-ip] : the rule with handle 3 of chain c in nftables table inet t rejects"},
		{"random", nft("inet", "output priority 0", "udp dport 8472 numgen random mod 1000000 > 0 drop"), "drops some VXLAN"},
		{"unknown match", nft("inet", "output priority 0", "udp dport 8472 ip ttl > 1 counter drop"), "may drop VXLAN"},
		{"notrack", nft("ip", "prerouting priority raw", "udp dport 53 notrack"), "[dns] : the rule with handle 2 of chain c in nftables table ip t disables connection tracking"},
		{"flushed", "nft flush ruleset", "service-rules [dns cluster-ip] : kube-proxy has no NAT rule"},
		{"no endpoints", "nft 'delete element ip kube-proxy service-ips { 192.168.0.10 . udp . 53 }; add element ip kube-proxy no-endpoint-services { 192.168.0.10 . udp . 53 : goto reject-chain }'", "[dns] : kube-proxy rejects"},
	})
}

func iptablesFaults(program, name string) (faults []fault) {
	for _, f := range []fault{
		{"VXLAN", "@ -A INPUT -p tcp --dport 22 -j ACCEPT; @ -A INPUT -i eth+ -s 10.0.0.0/8 -p udp --dport 8472 -m comment --comment audit -j DROP", `rule 2 ("audit") of chain INPUT in ` + name + " table filter drops VXLAN"},
		{"Docker", "@ -N DOCKER-USER; @ -A DOCKER-USER -j RETURN; @ -A FORWARD -j DOCKER-USER; @ -A FORWARD -o docker0 -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT; @ -A FORWARD -i docker0 ! -o docker0 -j ACCEPT; @ -P FORWARD DROP",
			"[pod dns cluster-ip] : the DROP policy of chain FORWARD in " + name},
		{"jump", "@ -N mine; @ -A mine -p tcp -m multiport --dports 22,10000:10300 --syn -j REJECT; @ -A INPUT -m addrtype --dst-type LOCAL -m conntrack --ctstate NEW -g mine", "[kubelet] : rule 1 of chain mine"},
		{"length", "@ -t mangle -A OUTPUT -m length --length 1300:65535 -j DROP", "[pod] large-packets:"},
		{"UDP", "@ -A FORWARD -p udp -m iprange --dst-range 172.16.2.1-172.16.2.9 -j DROP", "[pod] udp:"},
		{"NOTRACK", "@ -t raw -A PREROUTING -p tcp --dport 443 -j NOTRACK", "[cluster-ip] : rule 1 of chain PREROUTING in " + name + " table raw disables"},
		{"DNAT", "@ -t nat -A OUTPUT -p udp --dport 8472 -j DNAT --to-destination 10.0.0.2:9", "table nat redirects VXLAN"},
	} {
		faults = append(faults, fault{f.name, strings.ReplaceAll(f.script, "@", program), f.want})
	}
	return faults
}

func TestIPTablesFaults(t *testing.T) { testFaults(t, iptablesFaults("iptables-nft", "iptables")) }

func TestLegacyIPTablesFaults(t *testing.T) {
	testFaults(t, iptablesFaults("iptables-legacy -w", "iptables-legacy"))
}

func TestInterfaceFaults(t *testing.T) {
	testFaults(t, []fault{
		{"no tunnel", "ip link delete flannel.1", "flannel.1 is missing"},
		{"tunnel down", "ip link set flannel.1 down", "flannel.1 is down"},
		{"bridge down", "ip link set cni0 down", "cni0 is down"},
		{"detached", "ip link set veth0123abcd nomaster", "[pod dns cluster-ip load-balancer] : the pod interface veth0123abcd is detached"},
		{"veth down", "ip link set veth0123abcd down", "veth0123abcd is down"},
		{"underlay MTU", "ip link set eth0 mtu 1300", "mtu [pod] large-packets: eth0 has MTU 1300, but full-size pod packets in the tunnel need 1500"},
		{"tunnel MTU", "ip link set flannel.1 mtu 1200", "mtu [pod] large-packets: flannel.1 has MTU 1200"},
		{"bridge MTU", "ip link set cni0 mtu 1200", "mtu [pod] large-packets: cni0 has MTU 1200"},
		{"tc filter", "tc qdisc add dev flannel.1 clsact; tc filter add dev flannel.1 ingress u32 match u32 0 0 action mirred egress redirect dev lo", "a tc ingress filter on flannel.1"},
		{"qdisc", "tc qdisc add dev flannel.1 root pfifo limit 0", "the pfifo qdisc on flannel.1"},
	})
}

func TestRouteFaults(t *testing.T) {
	testFaults(t, []fault{
		{"to the peer", "ip route delete 172.16.2.0/24", "pod-route [pod dns] : the route to pods on w2 (172.16.2.5) is missing"},
		{"to the pod", "ip route delete 172.16.1.0/24", "the route to this server's pods (172.16.1.0/24) is missing"},
		{"blackhole", "ip route add blackhole 172.16.2.0/25", `the route "blackhole 172.16.2.0/25" discards`},
		{"replaced", "ip route replace unreachable 172.16.2.0/24", `"unreachable 172.16.2.0/24"`},
		{"wrong interface", "ip route add 172.16.1.5 dev eth0", "to the wrong interface, eth0"},
		{"rule", "ip rule add priority 7 to 172.16.2.0/24 prohibit", "routing rule 7 discards"},
		{"rule by source", "ip route add blackhole default table 9; ip rule add priority 7 from 172.16.1.0/24 iif cni0 lookup 9", "routing rule 7 diverts"},
		{"FDB", "bridge fdb delete 02:00:00:00:00:02 dev flannel.1", "has no FDB entry"},
		{"wrong FDB", "bridge fdb replace 02:00:00:00:00:02 dev flannel.1 dst 10.0.0.9", "to 10.0.0.9 instead of 10.0.0.2"},
		{"neighbour", "ip neighbour delete 172.16.2.0 dev flannel.1", "has no neighbour entry"},
		{"forwarding", "sysctl -w net/ipv4/conf/flannel.1/forwarding=0", "forwarding [pod dns] : IP forwarding is disabled (net/ipv4/conf/flannel.1/forwarding is 0)"},
	})
}

func TestWorkingFirewallsGiveNoFinding(t *testing.T) {
	scripts, _ := filepath.Glob("testdata/*.sh")
	if len(scripts) == 0 {
		t.Fatal("no scripts in testdata")
	}
	for _, script := range scripts {
		t.Run(filepath.Base(script), func(t *testing.T) {
			t.Parallel()
			l := newLab(t)
			l.server.sh(t, ". ./"+script)
			l.wantTraffic(t)
			if found := l.inspect(t); len(found) > 0 {
				t.Errorf("got %+v", found)
			}
		})
	}
}

func TestBackendOnTheSameBridge(t *testing.T) {
	l := newLab(t)
	l.server.sh(t, "nft 'flush chain ip kube-proxy dns; add rule ip kube-proxy dns meta l4proto udp dnat to 172.16.1.6:53'; sysctl -w net.bridge.bridge-nf-call-iptables=0")
	found := l.inspect(t)
	if len(found) != 1 || !strings.HasPrefix(summary(found[0]), "pod-sysctl [dns] : net/bridge/bridge-nf-call-iptables is 0") {
		t.Fatalf("got %+v", found)
	}
	l.follow(t, found[0].Remedy)
	if found := l.inspect(t); len(found) > 0 {
		t.Errorf("after the remedy: %+v", found)
	}
}

func TestIncompleteTraffic(t *testing.T) {
	l := newLab(t)
	l.traffic.Peers[0].Pod = netip.Addr{}
	l.traffic.Peers = append(l.traffic.Peers, probe.Peer{Name: "w3"})
	l.server.sh(t, "iptables-nft -A INPUT -p udp --dport 8472 -j DROP")
	if found := l.inspect(t); len(found) != 1 || !strings.Contains(found[0].Text, "drops VXLAN") {
		t.Errorf("got %+v", found)
	}
}

func TestChecksumOffload(t *testing.T) {
	l := newLab(t)
	var found []member.Finding
	inspect := func() { found = l.inspector.Inspect(t.Context(), l.traffic) }
	if l.server.do(inspect); len(found) != 1 || !strings.HasPrefix(summary(found[0]), "checksum-offload [pod dns] udp:") {
		t.Fatalf("got %+v", found)
	}
	if _, err := exec.LookPath("ethtool"); err != nil {
		t.Skip("ethtool is not installed")
	}
	l.follow(t, found[0].Remedy)
	if l.server.do(inspect); len(found) > 0 {
		t.Errorf("after the remedy: %+v", found)
	}
}

func TestReversePathFilter(t *testing.T) {
	l := newLab(t)
	l.server.sh(t, "sysctl -w net/ipv4/conf/eth0/rp_filter=1")
	if found := l.inspect(t); len(found) > 0 {
		t.Errorf("with symmetric routes: %+v", found)
	}
	l.peer.sh(t, fmt.Sprintf("ip link add eth1 up type veth peer name eth1 netns %d", l.server.tid))
	l.server.sh(t, "ip link set eth1 up; ip route add 10.0.0.2 dev eth1")
	found := l.inspect(t)
	if len(found) != 1 || !strings.Contains(found[0].Text, "drops packets from w2 on eth0, because the route back uses eth1") {
		t.Fatalf("got %+v", found)
	}
	l.follow(t, found[0].Remedy)
	if found := l.inspect(t); len(found) > 0 {
		t.Errorf("after the remedy: %+v", found)
	}
}

func TestCalicoInterfaces(t *testing.T) {
	l := newLab(t)
	l.inspector.spec.Network.PodNetwork = cluster.PodNetworkCalico
	l.server.sh(t, `ip link delete cni0; ip link delete flannel.1; ip link set veth0123abcd down; ip link set veth0123abcd name cali1 up
ip route add 172.16.1.5 dev cali1; ip neighbour add 172.16.1.5 lladdr 02:00:00:00:00:05 dev cali1; ip route add blackhole 172.16.1.0/26 proto 80
ip link add vxlan.calico mtu 1450 up type vxlan id 4096 local 10.0.0.1 dev eth0 dstport 4789 nolearning
ip neighbour add 172.16.2.0 lladdr 02:00:00:00:00:02 dev vxlan.calico; bridge fdb add 02:00:00:00:00:02 dev vxlan.calico dst 10.0.0.2
ip route add 172.16.2.0/26 via 172.16.2.0 dev vxlan.calico onlink`)
	if found := l.inspect(t); len(found) > 0 {
		t.Fatalf("without a fault: %+v", found)
	}
	for _, f := range []fault{
		{script: "iptables-nft -A INPUT -p udp --dport 4789 -j DROP", want: "drops VXLAN packets (UDP port 4789)"},
		{script: "ip route delete 172.16.1.5", want: "the route to this server's pods (172.16.1.5) is missing"},
	} {
		l.server.sh(t, f.script)
		if found := l.inspect(t); len(found) != 1 || !strings.Contains(found[0].Text, f.want) {
			t.Errorf("%s: got %+v", f.script, found)
		}
	}
}

func TestFullFileSystems(t *testing.T) {
	netns.Need(t)
	s, n := &inspection{Inspector: New(cluster.Spec{}, "w1")}, newNamespace(t)
	s.root = t.TempDir()
	var err error
	if n.do(func() { err = unix.Unshare(unix.CLONE_NEWNS) }); err != nil {
		t.Fatal(err)
	}
	n.sh(t, "mount --make-rprivate /; cd "+s.root+`; mkdir -p run var/log
mount -t tmpfs -o size=2m none run; head -c 2097152 /dev/zero >run/large
mount -t tmpfs -o nr_inodes=2 none var/log; touch var/log/small`)
	n.do(s.podCreation)
	if f := s.findings; len(f) != 2 || f[0].Text != "the file system of /run is full" || f[1].Text != "the file system of /var/log has no free inodes" {
		t.Errorf("got %+v", f)
	}
}

func TestExpiredContextGivesNoVerdict(t *testing.T) {
	l := newLab(t)
	l.server.sh(t, nft("inet", "input priority 0", "udp dport { 1, 2 } drop"))
	l.server.do(func() {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		rules, err := ruleset.Open(ctx, func(netip.Addr) bool { return false })
		if err != nil {
			t.Error(err)
			return
		}
		defer rules.Close()
		p := ruleset.Packet{Protocol: udp, From: netip.MustParseAddrPort("10.0.0.2:3"), To: netip.MustParseAddrPort("10.0.0.1:3"), Length: smallPacket}
		for range 2 { // the second time, the chain is cached but the set cannot be read
			if found := rules.Filter(ctx, p, []ruleset.Hop{{Hook: ruleset.Input}}); len(found) > 0 {
				t.Errorf("got %+v", found)
			}
			cancel()
		}
	})
}

func TestIPv6(t *testing.T) {
	for _, program := range []string{"ip6tables-nft", "ip6tables-legacy -w"} {
		l := newLab(t)
		l.inspector.spec.Kubernetes.PodSubnets = []netip.Prefix{netip.MustParsePrefix("fd01::/48")}
		l.traffic = probe.Traffic{Pod: []netip.Addr{netip.MustParseAddr("fd01:0:0:1::5")}, MTU: 1430, Peers: []probe.Peer{{Name: "w2", Node: netip.MustParseAddr("10.0.0.2"), Pod: netip.MustParseAddr("fd01:0:0:2::5")}}}
		l.server.sh(t, `sysctl -w net.ipv6.conf.all.forwarding=1
ip address add fd00::1/64 dev eth0 nodad; ip address add fd01:0:0:1::1/64 dev cni0 nodad
ip link add flannel-v6.1 up type vxlan id 1 local fd00::1 dev eth0 dstport 8472 nolearning
ip neighbour add fd01:0:0:2:: lladdr 02:00:00:00:00:06 dev flannel-v6.1
bridge fdb add 02:00:00:00:00:06 dev flannel-v6.1 dst fd00::2
ip route add fd01:0:0:2::/64 via fd01:0:0:2:: dev flannel-v6.1 onlink`)
		if found := l.inspect(t); len(found) > 0 {
			t.Fatalf("without a fault: %+v", found)
		}
		l.server.sh(t, program+" -A INPUT -s fd00::3 -j DROP; "+program+" -A INPUT -s fd00::/64 -p udp --dport 8472 -j DROP")
		if found := l.inspect(t); len(found) != 1 || !regexp.MustCompile(`^rule 2 .* ip6tables.* drops VXLAN .* from fd00::2`).MatchString(found[0].Text) {
			t.Errorf("%s: got %+v", program, found)
		}
	}
}

func TestManyServices(t *testing.T) {
	services := 10000
	if testing.Short() {
		services = 1000
	}
	l := newLab(t)
	var chains, rules strings.Builder
	for i := range services {
		fmt.Fprintf(&chains, ":KUBE-SVC-%d -\n", i)
		fmt.Fprintf(&rules, "-I KUBE-SERVICES -d 192.168.%d.%d/32 -p tcp -m comment --comment \"default/web-%[3]d cluster IP\" --dport 80 -j KUBE-SVC-%[3]d\n", 1+i/250, i%250, i)
		fmt.Fprintf(&rules, "-A KUBE-SVC-%d -p tcp -j DNAT --to-destination 172.16.2.9:80\n", i)
	}
	l.server.sh(t, ". ./testdata/kube-proxy-iptables.sh\niptables-nft-restore -n <<EOF\n*nat\n"+chains.String()+rules.String()+"COMMIT\nEOF\niptables-nft -I FORWARD -p udp --dport 53 -j DROP")
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	start := time.Now()
	found := l.inspect(t)
	runtime.ReadMemStats(&after)
	if len(found) != 1 || !strings.HasPrefix(summary(found[0]), "packet-filter [dns] : rule 1 of chain FORWARD") {
		t.Errorf("got %+v", found)
	}
	allocated := after.TotalAlloc - before.TotalAlloc
	t.Logf("%d bytes, %s", allocated, time.Since(start))
	if allocated > 8<<20 {
		t.Errorf("allocated %d bytes", allocated)
	}
}

func TestResources(t *testing.T) {
	const arp = "proc/thread-self/net/stat/arp_cache"
	allocated := map[string]string{}
	for i := 2; i < 7; i++ {
		allocated[fmt.Sprintf("var/lib/cni/networks/cbr0/172.16.1.%d", i)] = "id"
	}
	for _, test := range []struct {
		files map[string]string // "" deletes
		want  string
	}{
		{nil, ""},
		{map[string]string{"run/flannel/subnet.env": ""}, "/run/flannel/subnet.env is missing, so pods cannot start"},
		{map[string]string{"opt/cni/bin/bridge": ""}, "the CNI plugin /opt/cni/bin/bridge is missing, so pods cannot start"},
		{map[string]string{"etc/cni/net.d/10-flannel.conflist": ""}, "/etc/cni/net.d has no CNI configuration, so pods cannot start"},
		{allocated, "all 5 pod addresses in 172.16.1.0/29 are allocated, so pods cannot start"},
		{map[string]string{"proc/sys/net/netfilter/nf_conntrack_count": "999"}, "the conntrack table is full (999 of 1000 entries)"},
		{map[string]string{arp: "entries table_fulls\n400 0a\n400 01\n"}, "the IPv4 neighbour table is overflowing"},
	} {
		i := New(testSpec(), "w1")
		i.root = t.TempDir()
		var got []string
		for _, files := range []map[string]string{{
			"run/flannel/subnet.env": "FLANNEL_SUBNET=172.16.1.1/29\n", "etc/cni/net.d/10-flannel.conflist": "{}", arp: "entries table_fulls\n400 0a\n400 00\n",
			"opt/cni/bin/flannel": "x", "opt/cni/bin/bridge": "x", "opt/cni/bin/host-local": "x", "opt/cni/bin/portmap": "x", "opt/cni/bin/loopback": "x",
			"proc/sys/net/netfilter/nf_conntrack_count": "10", "proc/sys/net/netfilter/nf_conntrack_max": "1000",
		}, test.files} {
			for name, text := range files {
				path := filepath.Join(i.root, name)
				os.MkdirAll(filepath.Dir(path), 0o700)
				if os.Remove(path); text != "" {
					os.WriteFile(path, []byte(text), 0o600)
				}
			}
			s := &inspection{Inspector: i}
			s.podCreation()
			s.kernelTables()
			for _, f := range s.findings {
				got = append(got, f.Text)
			}
		}
		if strings.Join(got, "; ") != test.want {
			t.Errorf("got %q, want %q", got, test.want)
		}
	}
}

func TestStalledPolicyQueue(t *testing.T) {
	s := &inspection{Inspector: New(testSpec(), "w1"), traffic: probe.Traffic{QueueStalled: true}}
	s.root = t.TempDir()
	if s.kernelTables(); len(s.findings) != 1 || s.findings[0].Code != codePolicyQueue || !strings.Contains(s.findings[0].Remedy, "crictl stop") {
		t.Errorf("got %+v", s.findings)
	}
}
