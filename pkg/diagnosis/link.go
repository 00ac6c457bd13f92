package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// Codes of the kind LinkAddresses.
const (
	codeLinkNoCarrier     member.Code = "link-no-carrier" // the same as the check's
	codeLinkNoInterface   member.Code = "link-no-interface"
	codeLinkConflict      member.Code = "link-conflict"
	codeLinkBroadcasts    member.Code = "link-broadcasts"
	codeLinkUnheld        member.Code = "link-unheld"
	codeLinkServiceUnheld member.Code = "link-service-unheld"
	codeLinkAllExcluded   member.Code = "link-all-excluded"
	codeLinkFlapping      member.Code = "link-flapping"
)

const (
	// linkSettles is longer than a failover plus the time that collecting all statuses takes.
	linkSettles = 10 * time.Second
	// podStarts is how long the address of a Service may wait for a ready pod.
	podStarts = time.Minute
	// flappingMoves is the number of recent moves from which an address is reported.
	flappingMoves = 4
)

// OfLink returns only the causes that concern addresses with `via: link`.
func OfLink(servers []member.Status) []Cause {
	d, addresses := &diagnosis{explained: map[string]bool{}}, linkAddresses(servers)
	d.link(servers, addresses)
	d.linkServices(servers, addresses)
	return d.causes
}

// LinkWarnings reports the addresses of Services that no server holds. That does not make the cluster
// unhealthy, because a Service with policy Local can be scaled to zero on purpose.
func LinkWarnings(servers []member.Status) []Cause {
	d := &diagnosis{explained: map[string]bool{}}
	remedy := "With externalTrafficPolicy: Local, only a server with a ready pod of the Service can hold its address: check kubectl get pods -A -o wide, and bootstrap net status on the pod's server."
	if excluded := where(servers, isExcluded); len(excluded) > 0 {
		remedy += fmt.Sprintf(" Pods on %s do not count, because those servers are excluded from load balancers.", names(excluded))
	}
	// Servers omit the address of a Service while they hear a holder, whose agent may be stopped.
	eligible := linkServers(servers)
	d.each(codeLinkServiceUnheld, linkAddresses(servers), remedy, func(a linkAddress) finding {
		if a.service == "" || len(a.views) < eligible || !d.unheld(a, podStarts) {
			return finding{}
		}
		return finding{text: fmt.Sprintf("No server holds %s, so the Service is unreachable %s: %s.", a, firstSeen(a.views[0].Since), reasons(a.views))}
	})
	return d.causes
}

// SuspectsLink reports whether a server's own status is a reason to query the other servers.
func SuspectsLink(own member.Status) bool {
	l := own.Network.Link
	if l == nil {
		return false
	}
	return l.Problem != "" || slices.ContainsFunc(l.Interfaces, func(i member.LinkInterface) bool { return !i.Carrier }) ||
		slices.ContainsFunc(l.Addresses, func(a member.LinkAddress) bool {
			idle := a.Service != "" && a.State == member.LinkUnfit
			return a.State != member.LinkHeld && a.Holder == "" && !idle || a.Conflict != "" || a.RecentMoves >= flappingMoves/2
		})
}

// finding is one problem with one address.
type finding struct {
	text  string // the fact
	about []view
}

// each adds one cause for all addresses in which find sees the problem. The first address is
// described, and the others are counted.
func (d *diagnosis) each(code member.Code, addresses []linkAddress, remedy string, find func(linkAddress) finding) {
	var first string
	var about []view
	n := 0
	for _, a := range addresses {
		if f := find(a); f.text != "" {
			first, about, n = cmp.Or(first, f.text), append(about, f.about...), n+1
		}
	}
	switch {
	case n == 0:
		return
	case n == 2:
		first += " 1 more address is affected."
	case n > 2:
		first += fmt.Sprintf(" %d more addresses are affected.", n-1)
	}
	d.addCoded(LinkAddresses, code, serversOf(about), first+" "+remedy)
}

// link finds faults of the network, and Elastic IPs without a holder.
func (d *diagnosis) link(servers []member.Status, addresses []linkAddress) {
	owners := map[string]string{} // server names by MAC address
	var unplugged []member.Status
	var name string
	for _, s := range servers {
		if s.Network.Link == nil {
			continue
		}
		for _, i := range s.Network.Link.Interfaces {
			owners[i.MAC] = s.Name
		}
		if i := slices.IndexFunc(s.Network.Link.Interfaces, func(i member.LinkInterface) bool { return !i.Carrier }); i >= 0 && d.unexplained(&s) {
			unplugged, name = append(unplugged, s), cmp.Or(name, quoted(s.Network.Link.Interfaces[i].Name))
		}
	}
	delete(owners, "")
	if len(unplugged) > 0 {
		d.addCoded(LinkAddresses, codeLinkNoCarrier, unplugged, fmt.Sprintf("%s: interface %s has no carrier, so the server cannot hold addresses with via: link. Check the cable and the switch port.", names(unplugged), name))
	}
	d.each(codeLinkNoInterface, addresses, "Give the server an address in that subnet, or set spec.network.link.interface and run bootstrap apply. "+
		"To keep Services off a server on another subnet, run kubectl label node NAME "+excludeLabel+"=true.", d.noInterface)
	d.each(codeLinkConflict, addresses, "Clients may reach the wrong host. Remove the address from that host, and exclude it from the DHCP range.",
		func(a linkAddress) finding { return conflict(a, owners) })
	d.each(codeLinkBroadcasts, addresses, "The network or a packet filter is dropping broadcasts, so failover is unreliable. "+
		"Allow UDP broadcasts and IPv6 multicast to spec.ports.link (default 9765) on the switches and in host firewalls, and check that the servers are on one VLAN.",
		func(a linkAddress) finding { return unheard(a, owners) })
	if d.down {
		return
	}
	d.each(codeLinkUnheld, addresses, "Clients cannot reach the API server at this address. Fix the reason on one control plane, and see bootstrap net status there.", func(a linkAddress) finding {
		if a.service != "" || !d.unheld(a, linkSettles) {
			return finding{}
		}
		return finding{fmt.Sprintf("No control plane holds the Elastic IP %s %s: %s.", a, firstSeen(a.views[0].Since), reasons(a.views)), a.views}
	})
}

// linkServices finds problems that leave Kubernetes itself available.
func (d *diagnosis) linkServices(servers []member.Status, addresses []linkAddress) {
	if d.down {
		return
	}
	excluded := where(servers, isExcluded)
	if nobodyEligible(servers, excluded) {
		d.addCoded(LinkAddresses, codeLinkAllExcluded, nil, fmt.Sprintf("No server can hold the addresses of Services, because every responding server is excluded from load balancers (%s: %s). "+
			"kubeadm excludes control planes by default. Add a worker, or run kubectl label node %s %s-", names(excluded), quoted(excluded[0].Network.Services.Excluded), excluded[0].Name, excludeLabel))
	}
	d.each(codeLinkFlapping, addresses, "Each move breaks open connections. See journalctl -u muster-link on these servers, and look for packet loss, overload or a failing health check.", flapping)
}

const excludeLabel = "node.kubernetes.io/exclude-from-external-load-balancers"

// unexplained reports whether a fault on the server is neither expected nor the result of a known cause.
func (d *diagnosis) unexplained(s *member.Status) bool {
	return s.Phase == member.Ready && !busy(*s) && !d.explained[s.Name]
}

func (d *diagnosis) noInterface(a linkAddress) finding {
	hit := slices.DeleteFunc(a.in(member.LinkNoInterface), func(v view) bool { return v.age() < linkSettles || !d.unexplained(v.server) })
	if len(hit) == 0 {
		return finding{}
	}
	return finding{fmt.Sprintf("%s cannot hold %s: %s.", names(serversOf(hit)), a, reason(hit[0])), hit}
}

// conflict finds a host that answers for an address without being its holder.
func conflict(a linkAddress, owners map[string]string) finding {
	for _, v := range a.views {
		owner, isMember := owners[v.MAC]
		switch _, fromMember := owners[v.Conflict]; {
		case v.State == member.LinkHeld && v.Conflict != "" && !fromMember:
			return finding{fmt.Sprintf("Duplicate IP address: a foreign host with MAC address %s is using %s, which %s holds.", quoted(v.Conflict), a, v.server.Name), []view{v}}
		case v.State != member.LinkBlocked || v.age() < linkSettles:
		case !isMember:
			return finding{fmt.Sprintf("A foreign host with MAC address %s is answering for %s %s, so %s cannot take the address.", quoted(v.MAC), a, firstSeen(v.Since), v.server.Name), a.in(member.LinkBlocked)}
		case !slices.ContainsFunc(a.in(member.LinkHeld), func(o view) bool { return o.server.Name == owner }):
			return finding{fmt.Sprintf("%s (MAC address %s) is answering for %s without holding it %s. Check ip address and bootstrap doctor there.", owner, quoted(v.MAC), a, firstSeen(v.Since)), a.in(member.LinkBlocked)}
		}
	}
	return finding{}
}

// unheard finds servers that do not hear the beats of an address's holder.
func unheard(a linkAddress, owners map[string]string) finding {
	held := slices.DeleteFunc(a.in(member.LinkHeld), func(v view) bool { return v.age() < linkSettles })
	switch len(held) {
	case 0:
		return finding{}
	case 1:
	default:
		return finding{fmt.Sprintf("%d servers (%s) hold %s at the same time, and do not hear each other's beats.", len(held), names(serversOf(held)), a), held}
	}
	var deaf []view
	for _, v := range a.views {
		if v.age() >= linkSettles && (v.State == member.LinkStandby && v.Holder == "" || v.State == member.LinkBlocked && owners[v.MAC] == held[0].server.Name) {
			deaf = append(deaf, v)
		}
	}
	if len(deaf) == 0 {
		return finding{}
	}
	return finding{fmt.Sprintf("%s holds %s, but its beats are not reaching %s %s.", held[0].server.Name, a, names(serversOf(deaf)), firstSeen(deaf[0].Since)), append(held, deaf...)}
}

// unheld reports whether no server has known a holder for some time, and no other cause says why.
func (d *diagnosis) unheld(a linkAddress, patience time.Duration) bool {
	lasting := false
	for _, v := range a.views {
		// A fit server whose view has just changed is about to take the address.
		if v.knowsHolder() || v.State == member.LinkBlocked || v.State == member.LinkStandby && v.age() < linkSettles {
			return false
		}
		lasting = lasting || v.age() >= patience && v.State != member.LinkNoInterface && d.unexplained(v.server)
	}
	return lasting
}

// linkServers counts the servers that would list the address of a Service that has no holder.
func linkServers(servers []member.Status) (n int) {
	for _, s := range servers {
		if l, v := s.Network.Link, s.Network.Services; l != nil && l.Problem == "" && len(l.Interfaces) > 0 && v != nil && v.Excluded == "" && v.LostSince.IsZero() {
			n++
		}
	}
	return n
}

// nobodyEligible reports whether Services have addresses, and all servers that could hold them are excluded.
func nobodyEligible(servers, excluded []member.Status) bool {
	undecided := func(s member.Status) bool {
		if !answers(s) {
			return isUp(s) // its unit keeps running
		}
		return !isExcluded(s)
	}
	return len(excluded) > 0 && excluded[0].Network.Services.InUse > 0 && !slices.ContainsFunc(servers, undecided) && slices.ContainsFunc(servers, usesLink)
}

func isExcluded(s member.Status) bool {
	return s.Network.Services != nil && s.Network.Services.Excluded != ""
}

func usesLink(s member.Status) bool { return s.Network.Link != nil }

func flapping(a linkAddress) finding {
	var takers []view
	moves, last := 0, ""
	for _, v := range a.views {
		if v.RecentMoves > 0 {
			takers, moves = append(takers, v), moves+v.RecentMoves
		}
		if why := v.Cause.Explain(quoted(v.Former)); v.State == member.LinkHeld && why != "" {
			last = " (last move: " + why + ")"
		}
	}
	if moves < flappingMoves {
		return finding{}
	}
	return finding{fmt.Sprintf("%s has failed over to %s at least %d times in %.0f minutes%s.", a, names(serversOf(takers)), moves, member.RecentMovesWindow.Minutes(), last), takers}
}

func reason(v view) string {
	fallback := map[member.LinkState]string{member.LinkStandby: "healthy, but has not taken the address", member.LinkNoInterface: "no interface is on its subnet"}
	return quoted(cmp.Or(v.Detail, fallback[v.State], "no reason reported"))
}

// reasons groups the servers by why they do not hold an address, and lists the first few reasons.
func reasons(views []view) string {
	const most = 3
	var order, parts []string
	groups := map[string][]view{}
	for _, v := range views {
		why := reason(v)
		if groups[why] == nil {
			order = append(order, why)
		}
		groups[why] = append(groups[why], v)
	}
	for _, why := range order[:min(len(order), most)] {
		parts = append(parts, names(serversOf(groups[why]))+": "+why)
	}
	if len(order) > most {
		parts = append(parts, "other servers report other reasons")
	}
	return strings.Join(parts, "; ")
}

// serversOf returns each server once.
func serversOf(views []view) (servers []member.Status) {
	seen := map[*member.Status]bool{}
	for _, v := range views {
		if !seen[v.server] {
			seen[v.server], servers = true, append(servers, *v.server)
		}
	}
	return servers
}
