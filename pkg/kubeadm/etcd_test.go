package kubeadm

import (
	"net/netip"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

// TestOthersIn: kubeadm writes the id of a member that has no name yet.
func TestOthersIn(t *testing.T) {
	got := othersIn("cp1=https://10.0.0.1:2380,8e9e05c52164694d=https://10.0.0.3:2380,cp2=https://10.0.0.2:2380", netip.MustParseAddr("10.0.0.2"))
	if diff := cmp.Diff([]netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.3")}, got, cmpopts.EquateComparable(netip.Addr{})); diff != "" {
		t.Errorf("(-want +got)\n%s", diff)
	}
	if got := othersIn("", netip.MustParseAddr("10.0.0.2")); got != nil {
		t.Errorf("of nobody: %v", got)
	}
}
