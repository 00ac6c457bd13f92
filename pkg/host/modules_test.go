package host

import (
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
)

func TestMissingWireGuardModule(t *testing.T) {
	h, m := setUp(t)
	h.Cluster.Spec.Network.PodNetwork, h.Cluster.Spec.Network.PodEncryption = cluster.PodNetworkFlannel, cluster.PodEncryptionWireGuard
	const want = "kernel modules are not loaded: wireguard (needed for network.podEncryption): run modprobe -a wireguard"
	if err := h.loadModules(t.Context(), func(string) {}); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
	m.lay("/sys/module/wireguard/version", "1.0.0")
	if err := h.loadModules(t.Context(), func(string) {}); err != nil {
		t.Error(err)
	}
}
