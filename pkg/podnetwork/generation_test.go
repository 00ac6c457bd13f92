package podnetwork

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/cluster"
)

func TestPodNetworkFollowsKubeProxy(t *testing.T) {
	published, err := os.ReadFile("testdata/calico-input.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		kubernetes string
		want       [2]bool // nftables, by generation
	}{
		{"", [2]bool{false, true}},
		{"    kubeProxy: {mode: nftables}", [2]bool{true, true}},
		{"    kubeProxy: {mode: iptables}", [2]bool{false, false}},
		{"    kubeProxy: {mode: ipvs}", [2]bool{false, false}},
		{`    kubeProxy: {mode: ""}`, [2]bool{false, false}},
		{"    skipPhases: [addon/kube-proxy]", [2]bool{false, false}},
		{"    skipPhases: [addon/kube-proxy]\n    kubeProxy: {mode: nftables}", [2]bool{true, true}},
	} {
		for i, want := range tt.want {
			g := Generation(i)
			flannel := g.Manifest(parsed(t, tt.kubernetes, "podNetwork: flannel"), nil)
			if got := strings.Contains(string(flannel), `"EnableNFTables":true`); got != want {
				t.Errorf("%q, generation %d: flannel uses nftables: %t", tt.kubernetes, g, got)
			}
			calico, err := g.Calico(published, parsed(t, tt.kubernetes, "podNetwork: calico"), nil)
			if got := strings.Contains(string(calico), "FELIX_NFTABLESMODE"); err != nil || got != want {
				t.Errorf("%q, generation %d: Calico uses nftables: %t, %v", tt.kubernetes, g, got, err)
			}
		}
	}
}

// The files are the output of release 6396cf5, so -update does not rewrite them.
func TestGeneration0MatchesTheRelease(t *testing.T) {
	lock := []cluster.Pin{{Name: "flannel", Version: "v0.28.11", AMD64: cluster.Digest{SHA256: strings.Repeat("a", 64)}}}
	const nftables = "    endpoint: {address: \"api.example.net:443\", external: true}\n    kubeProxy: {mode: nftables}"
	for file, got := range map[string][]byte{
		"generation-0.yaml":          Generation(0).Manifest(parsed(t, "", "podNetwork: flannel"), nil),
		"generation-0-nftables.yaml": Generation(0).Manifest(parsed(t, nftables, "podNetwork: flannel"), lock),
	} {
		want, err := os.ReadFile("testdata/" + file)
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(string(want), string(got)); diff != "" {
			t.Errorf("%s (-release +now):\n%s", file, diff)
		}
	}
}

func TestForwardPolicyDrop(t *testing.T) {
	inNamespace := func(script string) ([]byte, error) {
		return exec.CommandContext(t.Context(), "unshare", "--map-root-user", "--net", "sh", "-c", script).Output()
	}
	if _, err := inNamespace("iptables -P FORWARD DROP && ip6tables -P FORWARD DROP"); err != nil {
		t.Skip("requires iptables and network namespaces: ", err)
	}
	spec := parsed(t, "    podSubnets: [10.56.0.0/16, \"fd01::/48\"]\n    serviceSubnets: [10.57.0.0/20, \"fd98::/108\"]", "podNetwork: flannel")
	hook := Latest.allowForwarding(spec.Kubernetes)
	for policy, want := range map[string]string{
		"ACCEPT": "-P FORWARD ACCEPT\n-P FORWARD ACCEPT\n",
		"DROP": "-P FORWARD DROP\n-A FORWARD -s 10.56.0.0/16 -j ACCEPT\n-A FORWARD -d 10.56.0.0/16 -j ACCEPT\n" +
			"-P FORWARD DROP\n-A FORWARD -s fd01::/48 -j ACCEPT\n-A FORWARD -d fd01::/48 -j ACCEPT\n",
	} {
		// The hook runs twice, as it does when the container restarts.
		got, err := inNamespace("iptables -P FORWARD " + policy + "; ip6tables -P FORWARD " + policy + "; " + hook + hook + "iptables -S FORWARD; ip6tables -S FORWARD")
		if diff := cmp.Diff(want, string(got)); err != nil || diff != "" {
			t.Errorf("policy %s: %v (-want +got):\n%s", policy, err, diff)
		}
	}
}

func TestPodTrafficIsDiscardedWithoutTheTunnel(t *testing.T) {
	const links = `set -e; for name in uplink tunnel; do ip link add $name up type veth peer name $name-peer; ip link set $name-peer up; done
ip route add default dev uplink; ip -6 route add default dev uplink
route() { for a in 10.56.1.2 fd01:0:0:1::2; do ip route get $a 2>/dev/null | grep -o 'dev [a-z]*' || echo discarded; done; }
`
	inNamespace := func(script string) ([]byte, error) {
		return exec.CommandContext(t.Context(), "unshare", "--map-root-user", "--net", "sh", "-c", links+script).CombinedOutput()
	}
	if _, err := inNamespace(""); err != nil {
		t.Skip("requires ip and network namespaces: ", err)
	}
	hook := blockPlaintext(parsed(t, "    podSubnets: [10.56.0.0/16, \"fd01::/48\"]\n    serviceSubnets: [10.57.0.0/20, \"fd98::/108\"]",
		"podNetwork: flannel, podEncryption: wireguard"))
	got, err := inNamespace(hook + "ip route replace 10.56.0.0/16 dev tunnel; ip route replace fd01::/48 dev tunnel; " + hook + "route; ip link del tunnel; route")
	if want := "dev tunnel\ndev tunnel\ndiscarded\ndiscarded\n"; err != nil || string(got) != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}
