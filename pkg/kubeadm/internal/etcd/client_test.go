package etcd

import (
	"net/netip"
	"testing"
)

func TestClientURL(t *testing.T) {
	for at, want := range map[string]string{"10.99.14.9": "https://10.99.14.9:2379", "fd66::1:1": "https://[fd66::1:1]:2379"} {
		if got := ClientURL(netip.MustParseAddr(at)); got != want {
			t.Errorf("etcd beside %s: %s, expected %s", at, got, want)
		}
	}
}
