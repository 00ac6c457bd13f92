package firewall

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// ec2 is where EC2's metadata service answers over IPv6.
var ec2 = addr("fd00:ec2::254")

// newDualSite is a site whose pods have IPv6 too.
func newDualSite(t *testing.T) site {
	s := newSite(t)
	namespace{}.ip(t, "addr add fd00:10::1/64 dev pods nodad")
	s.pod.ip(t, "addr add fd00:10::2/64 dev eth0 nodad", "route add default via fd00:10::1")
	s.outside.ip(t, "addr add fd00:ec2::254/128 dev lo nodad", "route add fd00:10::/64 via fd00:1::9")
	return s
}

// privateOrder is what a server without a public address is told.
func privateOrder(t *testing.T, firewall string) plan.Firewall {
	t.Helper()
	return plan.FirewallFor(spec(t, firewall), device.Device{Addresses: []device.Address{{Prefix: prefix("10.99.14.9/24"), Gateway: addr("10.99.14.1")}}})
}

// asUser connects from the server itself, or a pod with hostNetwork, as a user.
func asUser(t *testing.T, user uint32, to netip.Addr) error {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "timeout", "20", "bash", "-c", fmt.Sprintf("exec 3<>/dev/tcp/%s/80", to))
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: user, Gid: user}}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// TestWhoReachesMetadata: pods do where no port is guarded, what runs on the server itself
// does, or root alone.
func TestWhoReachesMetadata(t *testing.T) {
	s := newDualSite(t)
	const nobody = 65534
	for _, row := range []struct {
		name         string
		order        plan.Firewall
		pods, others bool
	}{
		{"without a public address", privateOrder(t, ""), true, true},
		{"with one", order(t, ""), false, true},
		{"off", order(t, "    firewall: {mode: off}\n"), true, true},
		{"root alone", order(t, "    firewall: {metadata: root}\n"), false, false},
		{"root alone, without a public address", privateOrder(t, "    firewall: {metadata: root}\n"), false, false},
	} {
		load(t, row.order)
		for _, to := range []struct{ from, at netip.Addr }{{pod, metadata}, {addr("fd00:10::2"), ec2}} {
			c, err := s.pod.dial("tcp", to.from, netip.AddrPortFrom(to.at, 80), open)
			if err == nil {
				c.Close()
			}
			if row.pods != (err == nil) || !row.pods && !errors.Is(err, syscall.ECONNREFUSED) {
				t.Errorf("%s: a pod to %s: %v, expected to pass: %t", row.name, to.at, err, row.pods)
			}
			if err := asUser(t, 0, to.at); err != nil {
				t.Errorf("%s: root to %s: %v", row.name, to.at, err)
			}
			if err := asUser(t, nobody, to.at); (err == nil) != row.others {
				t.Errorf("%s: another user to %s: %v, expected to pass: %t", row.name, to.at, err, row.others)
			}
		}
	}
}

// TestPortsStayOpen: a server whose ports are not guarded says so as before, though it
// keeps the metadata service for root.
func TestPortsStayOpen(t *testing.T) {
	s := newSite(t)
	k := New(filepath.Join(t.TempDir(), "firewall.json"), slog.New(slog.DiscardHandler))
	k.Set(privateOrder(t, "    firewall: {metadata: root}\n"))
	status, err := k.pass(t.Context())
	if want := (member.FirewallStatus{State: member.FirewallOff, Reason: "this server has no public address"}); err != nil || status != want {
		t.Errorf("%+v, %v; expected %+v", status, err, want)
	}
	c, err := s.outside.dial("tcp", client, netip.AddrPortFrom(public, 6443), open)
	if err != nil {
		t.Errorf("a port that is not guarded: %v", err)
	} else {
		c.Close()
	}
}
