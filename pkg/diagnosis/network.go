package diagnosis

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/member"
)

// alone is for a server that hears nobody. In a cluster of three that is likelier to be the others.
func (d *diagnosis) alone(servers []member.Status) bool {
	own := where(servers, answers)
	if len(own) != 1 || len(servers) < 4 || own[0].States().Restoring || own[0].Role == member.NoRole || slices.ContainsFunc(servers, isUp) {
		return false
	}
	if len(where(servers, func(s member.Status) bool { return s.Role == own[0].Role })) == 1 || etcdOf(own[0]).Leader {
		return false // all of the other role are gone, which has a sentence of its own
	}
	d.add(Alone, own, fmt.Sprintf("%s cannot reach any of the %d other servers on the cluster's network, although its network interface is up. Check the switch, VLAN, routes and firewalls. If the other servers are off, power them on. Use bootstrap restore only if the control planes are permanently lost.", own[0].Name, len(servers)-1))
	return true
}

// doubles finds a member's address on another server. That one then gets some of its packets, or all.
func (d *diagnosis) doubles(servers []member.Status) {
	for _, s := range servers {
		for _, o := range servers {
			if o.Health != nil && o.Address != s.Address && slices.Contains(o.Health.Addresses, s.Address) {
				d.add(DoubleAddress, []member.Status{o, s}, fmt.Sprintf("Duplicate IP address: %s also has %s, which belongs to %s. Remove the address from %[1]s (run ip address to find the interface).", o.Name, s.Address, s.Name))
			}
		}
	}
}

// silent names the servers that give no answer, and that no cause has named yet.
func (d *diagnosis) silent(servers []member.Status) {
	missing := where(servers, func(s member.Status) bool {
		successor := slices.ContainsFunc(servers, func(o member.Status) bool { return answers(o) && o.Name == s.Name }) // its line says what it waits for
		return !answers(s) && !d.explained[s.Name] && !successor
	})
	if off := where(missing, func(s member.Status) bool { return !isUp(s) }); len(off) > 0 {
		text := absence(off[0]) + ". It is powered off, rebooting, or disconnected from the cluster's network."
		if len(off) > 1 {
			text = fmt.Sprintf("%s are unreachable (first seen on %s at %s). They are powered off or disconnected from the cluster's network; look for a common cause.", names(off), off[0].Name, moment(off[0].SilentSince))
		}
		if !d.down {
			text += " The cluster is still available."
		}
		d.add(Silent, off, text+" Check power and cabling, and run bootstrap status on the server's console. If a server is permanently lost, run bootstrap replace.")
	}
	if slow := where(missing, func(s member.Status) bool { return s.AgentSlow }); len(slow) > 0 {
		d.addCoded(Silent, "agent", slow, names(slow)+": the server is up, but its agent is not responding. The server may be overloaded: check uptime there. Otherwise, run systemctl restart muster on that server.")
	}
	if on := where(missing, func(s member.Status) bool { return s.AgentStopped }); len(on) > 0 {
		d.add(AgentStopped, on, names(on)+": the server is up, but its agent is not running. Kubernetes is not affected. Unless the agent is already restarting, run systemctl restart muster on that server, and see journalctl -u muster.")
	}
}

// routers blames a router when no server has a session with it, and else the servers.
func (d *diagnosis) routers(servers []member.Status) {
	up, down, why := map[netip.Addr]int{}, map[netip.Addr][]member.Status{}, map[netip.Addr]member.PeerStatus{}
	for _, s := range servers {
		for _, p := range s.Network.Peers {
			_, stopped := failing(s, "speaker")
			switch {
			case p.State == "established":
				up[p.Address]++
			case !stopped && !busy(s) && p.State != "unknown" && !p.IsPending():
				down[p.Address], why[p.Address] = append(down[p.Address], s), p
			}
		}
	}
	var dead []string
	var hit []member.Status
	var one member.PeerStatus
	for _, router := range slices.SortedFunc(maps.Keys(down), netip.Addr.Compare) {
		if len(dead) == 0 {
			one = why[router]
		}
		if up[router] == 0 && (len(down[router]) > 1 || len(up) == 0) {
			dead = append(dead, router.String())
		}
		hit = append(hit, down[router]...)
	}
	slices.SortFunc(hit, func(a, b member.Status) int { return strings.Compare(a.Name, b.Name) })
	hit = slices.CompactFunc(hit, func(a, b member.Status) bool { return a.Name == b.Name })
	lost := "No Elastic IP or Service address is announced."
	if slices.ContainsFunc(servers, usesLink) {
		lost = "Only addresses with via: link are reachable."
	}
	switch found := fmt.Sprintf("since %s: %s.", moment(one.Since), one.Reason); {
	case len(hit) == 0:
	case len(up) == 0:
		d.addCoded(Routers, codeAllRoutersDown, hit, fmt.Sprintf("All BGP sessions to all routers (%s) have been down %s %s Pods keep running. Check the routers.", strings.Join(dead, ", "), found, lost))
	case len(dead) > 0:
		d.addCoded(Routers, codeRouterDown, hit, fmt.Sprintf("All BGP sessions to router %s have been down %s The other routers are carrying the traffic. Check that router.", strings.Join(dead, ", "), found))
	default:
		d.addCoded(Routers, codeSessionDown, hit, fmt.Sprintf("%s: a BGP session has been down %s Other sessions are up. Run bootstrap doctor on that server to check its routes to the routers.", names(hit), found))
	}
}
