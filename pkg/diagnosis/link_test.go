package diagnosis

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

var linkNow = time.Date(2027, 1, 3, 2, 10, 0, 0, time.UTC)

const foreignMAC = "00:11:22:33:44:55"

// lan is a cluster of three control planes and some workers.
type lan []member.Status

// newLAN returns a healthy cluster in which cp1 holds the Elastic IP.
func newLAN(workers int) (l lan) {
	for i := range 3 + workers {
		s := member.Status{Member: member.Member{Name: fmt.Sprint("w", i-2), Role: member.Worker, Phase: member.Ready}, Time: linkNow}
		s.Network.Services = &member.ServicesStatus{InUse: 1}
		s.Network.Link = &member.LinkStatus{Interfaces: []member.LinkInterface{{Name: "eth0", MAC: fmt.Sprintf("02:00:00:00:%02x:%02x", i/256, i%256), Carrier: true}}}
		if i < 3 {
			s.Name, s.Role, s.Health = fmt.Sprint("cp", i+1), member.ControlPlane, &member.Health{Etcd: &member.EtcdStatus{Leader: true}}
			s.Network.Services.Excluded = "its Node has the label " + excludeLabel
			s.Network.Link.Addresses = []member.LinkAddress{{Address: netip.MustParseAddr("10.0.0.50"), State: member.LinkStandby, Holder: "cp1", Since: linkNow.Add(-time.Hour)}}
		}
		l = append(l, s)
	}
	l.vip(0).State = member.LinkHeld
	return l
}

func (l lan) vip(i int) *member.LinkAddress { return &l[i].Network.Link.Addresses[0] }

func (l lan) mac(i int) string { return l[i].Network.Link.Interfaces[0].MAC }

// sees sets the view that some control planes have of the Elastic IP.
func (l lan) sees(state member.LinkState, age time.Duration, planes ...int) {
	for _, i := range planes {
		*l.vip(i) = member.LinkAddress{Address: l.vip(i).Address, State: state, Since: linkNow.Add(-age)}
	}
}

// service adds a Service's address to the status of each of these servers.
func (l lan) service(n int, state member.LinkState, age time.Duration, detail string) {
	for _, s := range l {
		s.Network.Link.Addresses = append(s.Network.Link.Addresses, member.LinkAddress{
			Address: netip.AddrFrom4([4]byte{10, 0, 1, byte(n)}), Service: fmt.Sprint("shop/web", n), State: state, Since: linkNow.Add(-age), Detail: detail,
		})
	}
}

func TestLink(t *testing.T) {
	const brief, long = 3 * time.Second, 5 * time.Minute
	off := func(s *member.Status) { *s = member.Status{Member: s.Member, SilentSince: linkNow} }
	unfit := func(l lan) {
		l.sees(member.LinkUnfit, long, 0, 1, 2)
		l.vip(0).Detail, l.vip(1).Detail, l.vip(2).Detail = "API down", "API down", "etcd\x1b diverged"
	}
	for _, row := range []struct {
		name        string
		change      func(lan)
		codes, text string
	}{
		{"healthy", func(l lan) { l[3:4].service(1, member.LinkHeld, long, "") }, "", ""},
		{"failover in progress", func(l lan) { l.sees(member.LinkUnfit, long, 0); l.sees(member.LinkStandby, brief, 1, 2) }, "", ""},
		{"two holders during a handover", func(l lan) { l.sees(member.LinkHeld, brief, 1) }, "", ""},
		{"new holder not heard yet", func(l lan) { l.sees(member.LinkHeld, brief, 0); l.sees(member.LinkStandby, long, 1) }, "", ""},
		{"switch answers for a dead holder", func(l lan) { l.sees(member.LinkBlocked, brief, 0, 1, 2) }, "", ""},
		{"holder's agent is stopped", func(l lan) { off(&l[0]); l[0].AgentStopped = true }, "agent-stopped", ""},
		{"no holder", unfit, "link-unheld", `10.0.0.50 (first seen Jan 3 02:05:00 UTC): cp1, cp2: API down; cp3: etcd\u001b diverged.`},
		{"no holder because etcd is down", func(l lan) { unfit(l); off(&l[1]); off(&l[2]); l[0].Health.Etcd.Leader = false }, "etcd-no-majority", ""},
		{"no holder because API servers are down", func(l lan) {
			unfit(l)
			for _, s := range l[:3] {
				s.Health.Failed = []member.Check{{Name: "api-server"}}
			}
		}, "api-server", ""},
		{"foreign host came first", func(l lan) { l.sees(member.LinkBlocked, long, 0, 1, 2); l.vip(0).MAC = foreignMAC }, "link-conflict", foreignMAC + " is answering for 10.0.0.50"},
		{"only the best bidder probes the foreign host", func(l lan) {
			l.sees(member.LinkStandby, long, 0, 1)
			l.sees(member.LinkBlocked, long, 2)
			l.vip(2).MAC = foreignMAC
		}, "link-conflict", foreignMAC + " is answering for 10.0.0.50"},
		{"foreign host came later", func(l lan) { l.vip(0).Conflict = foreignMAC }, "link-conflict", foreignMAC + " is using 10.0.0.50, which cp1 holds"},
		{"conflict with a member is over", func(l lan) { l.vip(0).Conflict = l.mac(1) }, "", ""},
		{"member answers without holding", func(l lan) { l.sees(member.LinkBlocked, long, 0, 1, 2); l.vip(0).MAC = l.mac(3) }, "link-conflict", "w1 (MAC address 02:00:00:00:00:03)"},
		{"blocked by the holder", func(l lan) { l.sees(member.LinkBlocked, long, 1); l.vip(1).MAC = l.mac(0) }, "link-broadcasts", "cp1 holds 10.0.0.50, but its beats are not reaching cp2"},
		{"standby knows no holder", func(l lan) { l.sees(member.LinkStandby, long, 1, 2) }, "link-broadcasts", "not reaching cp2, cp3"},
		{"two holders", func(l lan) { l.sees(member.LinkHeld, long, 2) }, "link-broadcasts", "2 servers (cp1, cp3) hold 10.0.0.50"},
		{"no interface", func(l lan) { l.sees(member.LinkNoInterface, long, 0, 1, 2) }, "link-no-interface", "cp1, cp2, cp3 cannot hold 10.0.0.50: no interface"},
		{"no carrier", func(l lan) { l[4].Network.Link.Interfaces[0].Carrier = false }, "link-no-carrier", "w2: interface eth0"},
		{"no carrier while joining", func(l lan) {
			l[4].Network.Link.Interfaces[0].Carrier, l[4].Phase, l[4].Since = false, member.Joining, linkNow
		}, "", ""},
		{"unit is down", func(l lan) { l[1].Health.Failed = []member.Check{{Name: "link-unit"}} }, "link-unit", "cp2: "},
		{"workers are off", func(l lan) { off(&l[3]); off(&l[4]) }, "silent link-all-excluded", "kubectl label node cp1 " + excludeLabel + "-"},
		{"all excluded without Services", func(l lan) { off(&l[3]); off(&l[4]); l[0].Network.Services.InUse = 0 }, "silent", ""},
		{"all excluded with BGP only", func(l lan) {
			for i := range l {
				l[i].Network.Link, l[i].Network.Services.Excluded = nil, "label"
			}
		}, "", ""},
		{"many old moves", func(l lan) { l.vip(0).Moves, l.vip(0).RecentMoves = 90, 3 }, "", ""},
		{"flapping", func(l lan) {
			l.vip(0).RecentMoves, l.vip(1).RecentMoves, l.vip(0).Cause, l.vip(0).Former = 2, 2, member.MoveSilent, "cp2"
		}, "link-flapping", "to cp1, cp2 at least 4 times in 10 minutes (last move: cp2 stopped responding)"},
	} {
		l := newLAN(2)
		row.change(l)
		var codes []string
		last := ""
		for _, c := range Of(l, true) {
			codes, last = append(codes, string(c.Code)), c.Text
		}
		if got := strings.Join(codes, " "); got != row.codes || !strings.Contains(last, row.text) {
			t.Errorf("%s: got %q with %q, want %q with %q", row.name, got, last, row.codes, row.text)
		}
		// The agent diagnoses in the background only if its own status gives a reason.
		needsOthers := slices.Contains([]string{"two holders", "unit is down"}, row.name)
		if suspects := slices.ContainsFunc(l, SuspectsLink); row.name == "healthy" && suspects || strings.HasPrefix(row.codes, "link-") && !needsOthers && !suspects {
			t.Errorf("%s: SuspectsLink is %t", row.name, suspects)
		}
	}
}

// A Service with policy Local can be scaled to zero on purpose.
func TestServiceWithoutPodsIsOnlyAWarning(t *testing.T) {
	for _, row := range []struct {
		name    string
		servers int
		age     time.Duration
		warning string
	}{
		{"pod is starting", 2, 30 * time.Second, ""},
		{"no ready pod", 2, time.Hour, "w1, w2: no ready pod. With externalTrafficPolicy: Local"},
		{"another server hears a holder", 1, time.Hour, ""},
	} {
		l := newLAN(2)
		l[3:3+row.servers].service(1, member.LinkUnfit, row.age, "no ready pod")
		if causes, suspects := append(Of(l, true), OfLink(l)...), slices.ContainsFunc(l, SuspectsLink); len(causes) > 0 || suspects {
			t.Errorf("%s: got %v, and SuspectsLink is %t", row.name, causes, suspects)
		}
		if got := LinkWarnings(l); (len(got) > 0) != (row.warning != "") || len(got) > 0 && !strings.Contains(got[0].Text, row.warning) {
			t.Errorf("%s: got %v, want %q", row.name, got, row.warning)
		}
	}
}

func TestLinkCauseIsShortInLargeCluster(t *testing.T) {
	l := newLAN(997)
	for n := range 200 {
		l[3:].service(n, member.LinkUnfit, time.Hour, "no ready pod")
	}
	for i, s := range l[3:] {
		s.Network.Link.Addresses[0].Detail = fmt.Sprint(i, strings.Repeat("x", 5000))
	}
	causes := LinkWarnings(l)
	if len(causes) != 1 || len(causes[0].Text) > 1500 || !strings.Contains(causes[0].Text, "199 more addresses") {
		t.Errorf("got %.2000v", causes)
	}
}

func TestHoldings(t *testing.T) {
	l := newLAN(2)
	l[3:].service(1, member.LinkHeld, time.Hour, "")
	l[3:].service(2, member.LinkUnfit, time.Hour, "")
	newer := &l[3].Network.Link.Addresses[0]
	newer.Since, newer.Cause, newer.Former = linkNow, member.MoveBalance, "w2\n"
	l[0].Time = time.Time{} // the other control planes still hear it
	var got []string
	for _, h := range Holdings(l) {
		got = append(got, fmt.Sprintf("%s %v %s %s", h.Address, h.Holders, h.For, h.Why()))
	}
	want := []string{"10.0.0.50 [cp1] 1h0m0s ", `10.0.1.1 [w2 w1] 0s w2\u000a handed it over to spread Services`, "10.0.1.2 [] 0s "}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
