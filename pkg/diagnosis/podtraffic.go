package diagnosis

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/mustermetal/muster/pkg/member"
)

// podTraffic finds the culprits for failing probes between pods. A fault on one server makes probes
// fail on all servers, so it looks for the fewest servers that take part in every failure.
func (p dataPath) podTraffic() {
	working, failing := p.results(member.PathPod)
	if len(failing) == 0 {
		return
	}
	culprits, cover := p.cover(failing)
	probing := where(p.servers, func(s member.Status) bool { return probesOf(s).State == member.ProbesRunning })
	if 2*cover > len(probing) {
		all := p.involved(failing)
		p.reportTraffic(all, failing, working, p.label(all)+": %s between these servers %s")
		return
	}
	isCulprit := func(name string) bool { return culprits[name] }
	if hit := where(p.servers, func(s member.Status) bool { return isCulprit(s.Name) }); len(hit) > 0 {
		var own, rest []result
		for _, r := range failing {
			if isCulprit(r.from) || isCulprit(r.To) {
				own = append(own, r)
			} else {
				rest = append(rest, r)
			}
		}
		p.reportCulprits(hit, own, working, isCulprit)
		failing = rest
	}
	if len(failing) > 0 {
		p.reportPair(failing, working)
	}
}

// cover repeatedly selects the server that has failures with the most other servers, until no failure
// is left. It returns the selected servers that explain more than one pair, and the number of all.
func (p dataPath) cover(failing []result) (culprits map[string]bool, size int) {
	type vertex struct {
		name     string
		findings int
		peers    map[*vertex]bool
	}
	var candidates []*vertex
	byName := map[string]*vertex{}
	for _, s := range p.involved(failing) {
		if byName[s.Name] == nil {
			byName[s.Name] = &vertex{s.Name, len(probesOf(s).Findings), map[*vertex]bool{}}
			candidates = append(candidates, byName[s.Name])
		}
	}
	for _, r := range failing {
		from, to := byName[r.from], byName[r.To]
		from.peers[to], to.peers[from] = true, true
	}
	for culprits = map[string]bool{}; len(candidates) > 0; size++ {
		worst := slices.MaxFunc(candidates, func(a, b *vertex) int { return cmp.Or(len(a.peers)-len(b.peers), a.findings-b.findings) })
		culprits[worst.name] = len(worst.peers) > 1
		for peer := range worst.peers {
			delete(peer.peers, worst)
		}
		candidates = slices.DeleteFunc(candidates, func(v *vertex) bool { return v == worst || len(v.peers) == 0 })
	}
	return culprits, size
}

// involved returns the servers at either end of the results.
func (p dataPath) involved(results []result) []member.Status {
	both := slices.Clone(results)
	for _, r := range results {
		both = append(both, result{from: r.To})
	}
	return p.senders(both)
}

func (p dataPath) reportCulprits(hit []member.Status, failing, working []result, isCulprit func(string) bool) {
	subject := names(hit)
	if subnet, found := p.ownSubnet(hit, isCulprit); found {
		subject += fmt.Sprintf(" (all servers in %s)", subnet)
	}
	way := [...]string{bothWays: "to and from", inwards: "from", outwards: "to"}[direction(failing, working, isCulprit)]
	p.reportTraffic(hit, failing, working, subject+": %s "+way+" other servers %s")
}

// reportPair reports the first of the failures that no single server explains.
func (p dataPath) reportPair(failing, working []result) {
	a, b := failing[0].from, failing[0].To
	pair := slices.DeleteFunc(slices.Clone(failing), func(r result) bool { return r.from != a && r.from != b || r.To != a && r.To != b })
	between := [...]string{bothWays: "between " + a + " and " + b, inwards: "from " + b + " to " + a, outwards: "from " + a + " to " + b}[direction(pair, working, func(name string) bool { return name == a })]
	if len(pair) < len(failing) {
		between += ", and between other pairs of servers,"
	}
	hit := p.involved(failing)
	if f, on := fittingFinding(hit, member.PathPod, affected(failing)); len(on) > 0 && !f.Uncertain {
		hit = on
	}
	p.reportTraffic(hit, failing, working, names(hit)+": %s "+between+" %s")
}

// Directions of a failure, as seen from a group of servers.
const (
	bothWays = iota
	inwards
	outwards
)

// direction returns one direction only if all losses agree, and a probe has shown that the other works.
func direction(failing, working []result, inside func(string) bool) int {
	works := map[[2]string]bool{}
	for _, r := range working {
		works[[2]string{r.from, r.To}] = true
	}
	lost, proven := map[int]bool{}, false
	for _, r := range failing {
		if inside(r.To) == (r.Failure != member.ReplyLost) {
			lost[inwards] = true
		} else {
			lost[outwards] = true
		}
		proven = proven || r.Failure == member.ReplyLost || works[[2]string{r.To, r.from}]
	}
	switch {
	case !proven || len(lost) > 1:
		return bothWays
	case lost[inwards]:
		return inwards
	}
	return outwards
}

// ownSubnet returns the smallest subnet of several culprits, if it contains no other server. Racks
// usually have their own subnets.
func (p dataPath) ownSubnet(hit []member.Status, isCulprit func(string) bool) (netip.Prefix, bool) {
	for bits := hit[0].Address.BitLen(); bits > 0 && len(hit) > 1; bits-- {
		subnet := netip.PrefixFrom(hit[0].Address, bits).Masked()
		if !slices.ContainsFunc(hit, func(s member.Status) bool { return !subnet.Contains(s.Address) }) {
			return subnet, !slices.ContainsFunc(p.servers, func(s member.Status) bool { return !isCulprit(s.Name) && subnet.Contains(s.Address) })
		}
	}
	return netip.Prefix{}, false
}

// reportTraffic completes a format that has verbs for the kind of traffic and for its fate.
func (p dataPath) reportTraffic(hit []member.Status, failing, working []result, format string) {
	traffic, fate := family(failing, working)+"pod traffic", "is being dropped"
	effect, remedy := "Requests to pods and Services fail.", "Check that the switches and firewalls between the servers pass the pod network's tunnel (UDP port 8472 for flannel, 4789 for Calico)."
	switch only := affected(failing); only {
	case member.OnlyLarge:
		size := "full-size packets"
		if largest := slices.MaxFunc(failing, func(a, b result) int { return a.Largest - b.Largest }).Largest; largest > 0 {
			size = fmt.Sprintf("packets larger than %d bytes", largest)
		}
		fate += ", but only " + size
		effect, remedy = "Connections open, then hang.", "Set the same MTU on all interfaces and switch ports between the servers."
	case member.OnlyTCP:
		fate += ", but only TCP"
	case member.OnlyUDP:
		fate += ", but only UDP"
	case member.OnlySome:
		fate += " intermittently"
		effect, remedy = "Requests to pods and Services are slow or fail.", "Check the error counters of the interfaces and switch ports, and each member of a bond."
	}
	if !slices.ContainsFunc(failing, func(r result) bool { return !cutOff(r.Probe) }) {
		remedy = fmt.Sprintf("The servers cannot reach each other's agents either (TCP port %d), so check the routes and firewalls between their addresses.", failing[0].Port)
	}
	if len(hit) > 2 && len(hit) < len(p.servers) {
		remedy = "Look for a switch or router that these servers share. " + remedy
	}
	p.report(PodTraffic, hit, hit, failing, fmt.Sprintf(format, traffic, fate), effect, remedy+" Run bootstrap doctor --cluster to see all paths.")
}

// cutOff reports whether a pod probe failed because the server itself cannot be reached.
func cutOff(r member.Probe) bool { return r.Path == member.PathPod && r.Port != 0 }

// family returns "IPv4 " or "IPv6 " if only that family fails, and the other works on the same path.
func family(failing, working []result) string {
	first := failing[0]
	other := func(r result) bool { return r.Address.IsValid() && r.Address.Is4() != first.Address.Is4() }
	switch {
	case !first.Address.IsValid() || slices.ContainsFunc(failing, other) || !slices.ContainsFunc(working, other):
		return ""
	case first.Address.Is4():
		return "IPv4 "
	}
	return "IPv6 "
}
