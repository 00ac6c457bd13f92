package causes

import (
	"context"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/machine/internal/ruleset"
	"github.com/mustermetal/muster/pkg/member"
)

// filters follows every failing probe through the routes and the packet filters.
func (s *inspection) filters(ctx context.Context) {
	var flows []flow
	for _, peer := range s.traffic.Peers {
		flows = slices.Concat(flows, s.podFlows(peer), s.kubeletFlows(peer))
	}
	ctx, cancel := context.WithTimeout(ctx, s.limit)
	defer cancel()
	rules, err := ruleset.Open(ctx, s.local)
	if err != nil {
		return
	}
	defer rules.Close()
	expect := func() {
		for _, f := range flows {
			rules.Expect(f.packet.From.Addr(), f.packet.To.Addr())
		}
	}
	expect()
	rules.Expect(s.traffic.Pod...)
	for _, service := range s.traffic.Services {
		rules.Expect(service.Addr())
	}
	redirected := s.redirected(ctx, rules, flows)
	for _, service := range s.traffic.Services {
		flows = append(flows, s.serviceFlows(ctx, rules, service)...)
	}
	expect()
	hits := redirected
	for _, f := range flows {
		for _, m := range rules.Filter(ctx, f.packet, f.hops) {
			hits = append(hits, hit{m, f})
		}
	}
	for _, h := range hits {
		s.blocked(h.match, h.flow, affected(h, hits))
	}
	for _, t := range rules.Unread {
		s.report(suspicion, codeFilter, allPaths, fmt.Sprintf("Look for rules that drop the traffic: %s-save -c -t %s.", iptables(t), t.Name), "the %s table %s is loaded, and could not be inspected", iptables(t), t.Name)
	}
}

// hit is a rule that acts on a flow.
type hit struct {
	match ruleset.Match
	flow  flow
}

// redirected returns the DNAT rules that catch packets which are not meant for a Service.
func (s *inspection) redirected(ctx context.Context, rules *ruleset.Ruleset, flows []flow) (hits []hit) {
	for _, f := range flows {
		first := slices.IndexFunc(f.hops, func(h ruleset.Hop) bool {
			return !h.Bridge && (h.Hook == ruleset.Prerouting || h.Hook == ruleset.Output)
		})
		if f.packet.Reply || first < 0 {
			continue
		}
		if to, m, found, _ := rules.Destination(ctx, f.packet, f.hops[first], 0); found && m.Certain && to != f.packet.To {
			hits = append(hits, hit{m, f})
		}
	}
	return hits
}

// affected returns the part of the pod probes to which a rule is limited.
func affected(h hit, all []hit) member.Affected {
	parts := map[member.Affected]bool{}
	for _, other := range all {
		if other.match == h.match && other.flow.path == member.PathPod {
			parts[other.flow.part] = true
		}
	}
	switch {
	case h.flow.path != member.PathPod || parts[member.OnlyTCP] && len(parts) > 1:
		return ""
	case parts[member.OnlyUDP]: // large probes are UDP, too
		return member.OnlyUDP
	}
	return h.flow.part
}

// blocked reports a rule that stops a flow.
func (s *inspection) blocked(m ruleset.Match, f flow, only member.Affected) {
	verb := map[ruleset.Action]string{
		ruleset.Drop: "drop", ruleset.Reject: "reject", ruleset.Queue: "queue", ruleset.Translate: "redirect", ruleset.NoTrack: "disable",
	}[m.Action]
	r := possible
	switch {
	case m.Certain:
		r, verb = certain, verb+"s"
	case m.Random:
		verb += "s some"
	default:
		verb = "may " + verb
	}
	if m.Action == ruleset.NoTrack {
		verb += " connection tracking, and therefore NAT, for"
	}
	if only == member.OnlyLarge {
		verb += " large"
	} else if only != "" {
		verb += " " + strings.ToUpper(string(only))
	}
	s.add(r, member.Finding{Code: codeFilter, Text: describe(m) + " " + verb + " " + f.what, Remedy: s.unblock(m, f.packet), Paths: []member.Path{f.path}, Only: only})
}

var plainName = regexp.MustCompile(`^[\w.-]{1,64}$`)

// quoted makes a name from the ruleset safe to print, and to paste into a shell.
func quoted(name string) string {
	if plainName.MatchString(name) {
		return name
	}
	escaped := fmt.Sprintf("%.64q", name)
	return "'" + strings.ReplaceAll(escaped[1:len(escaped)-1], "'", "?") + "'"
}

// iptables returns the program that manages a table, or "" for nft.
func iptables(t ruleset.Table) string {
	program := map[uint8]string{unix.NFPROTO_IPV4: "iptables", unix.NFPROTO_IPV6: "ip6tables"}[t.Family]
	if t.Legacy {
		return program + "-legacy"
	}
	return program
}

// managedBy is like iptables, but recognises tables that nft created in the ip and ip6 families.
func managedBy(m ruleset.Match) string {
	if slices.Contains([]string{"filter", "raw", "mangle", "nat", "security"}, m.Table.Name) && m.Base == strings.ToUpper(m.Base) {
		return iptables(m.Table)
	}
	return ""
}

func nftTable(t ruleset.Table) string {
	families := map[uint8]string{unix.NFPROTO_IPV4: "ip", unix.NFPROTO_IPV6: "ip6", unix.NFPROTO_INET: "inet", unix.NFPROTO_BRIDGE: "bridge", unix.NFPROTO_NETDEV: "netdev"}
	return families[t.Family] + " " + quoted(t.Name)
}

func describe(m ruleset.Match) string {
	rule, table := fmt.Sprintf("the rule with handle %d", m.Handle), "nftables table "+nftTable(m.Table)
	if program := managedBy(m); program != "" {
		rule, table = fmt.Sprintf("rule %d", m.Position), program+" table "+m.Table.Name
	}
	if m.Position == 0 {
		rule = "the DROP policy"
	}
	if m.Comment != "" {
		rule += fmt.Sprintf(" (%.60q)", m.Comment)
	}
	return fmt.Sprintf("%s of chain %s in %s", rule, quoted(m.Chain), table)
}

// unblock deletes a rule that selects the traffic. A firewall's default is kept, and gets an exception.
func (s *inspection) unblock(m ruleset.Match, p ruleset.Packet) string {
	const persist = ", and make the same change in the firewall's saved configuration."
	program, table := managedBy(m), nftTable(m.Table)
	switch {
	case m.Table.Name == "muster":
		return "Check that the other server's address is among the sources that muster's firewall trusts (see docs/network.md#the-firewall)."
	case m.Calico(): // an exception for the pod range would bypass every NetworkPolicy on this server
		return "Calico maintains this rule. Look for a policy that blocks the traffic: kubectl get networkpolicies,globalnetworkpolicies.crd.projectcalico.org -A (see docs/network-policy.md#default-deny-policies-in-kube-system)."
	case m.Table.Name == "firewalld" && m.CatchAll:
		return "Run bootstrap open-ports --yes."
	case m.Position == 0 && (m.Table.Family == unix.NFPROTO_BRIDGE || m.Table.Family == unix.NFPROTO_NETDEV): // these drop ARP, too
		return fmt.Sprintf("Run nft add chain %s %s '{ policy accept; }'%s", table, quoted(m.Chain), persist)
	case !m.CatchAll && program != "":
		return fmt.Sprintf("Check the rule with %[1]s -t %[2]s -S %[3]s %[4]d. Run %[1]s -t %[2]s -D %[3]s %[4]d%[5]s", program, m.Table.Name, quoted(m.Chain), m.Position, persist)
	case !m.CatchAll:
		return fmt.Sprintf("Run nft delete rule %s %s handle %d%s", table, quoted(m.Chain), m.Handle, persist)
	}
	var commands []string
	for _, e := range s.exceptions(p) {
		if program != "" {
			commands = append(commands, fmt.Sprintf("%s -t %s -I %s %s -j ACCEPT", program, m.Table.Name, quoted(m.Base), e.iptables))
		} else {
			commands = append(commands, fmt.Sprintf("nft insert rule %s %s %s accept", table, quoted(m.Base), e.nft))
		}
	}
	remedy := "Run " + strings.Join(commands, " && ") + persist
	if strings.Contains(remedy, "dport ") {
		remedy += " This opens the port to any source, so limit the rule to the servers' addresses."
	}
	if program != "" && strings.Contains(s.read("/etc/ufw/ufw.conf"), "ENABLED=yes") {
		return "For ufw, run bootstrap open-ports --yes. Otherwise: " + remedy
	}
	return remedy
}

// selector is a match in the syntax of both programs.
type selector struct{ iptables, nft string }

// exceptions select all traffic of a packet's kind: that of pods, or that of a port.
func (s *inspection) exceptions(p ruleset.Packet) []selector {
	for _, a := range []netip.Addr{p.From.Addr(), p.To.Addr()} {
		if pods, ok := s.podSubnet(a); ok {
			ip := byFamily(a, "ip", "ip6")
			return []selector{{"-s " + pods.String(), ip + " saddr " + pods.String()}, {"-d " + pods.String(), ip + " daddr " + pods.String()}}
		}
	}
	if p.Reply {
		return []selector{{"-m conntrack --ctstate ESTABLISHED", "ct state established"}}
	}
	protocol := strings.ToLower(protocolName(p.Protocol))
	return []selector{{fmt.Sprintf("-p %s --dport %d", protocol, p.To.Port()), fmt.Sprintf("%s dport %d", protocol, p.To.Port())}}
}

// kubeProxy reports whether Services are implemented by NAT rules.
func (i *Inspector) kubeProxy() bool {
	mode := i.spec.Kubernetes.KubeProxyMode()
	return mode == cluster.KubeProxyNFTables || mode == "iptables"
}

// untranslated reports a Service address without a DNAT rule. matches are the filters for its packets.
func (s *inspection) untranslated(service netip.AddrPort, matches []ruleset.Match, paths []member.Path) {
	if !s.kubeProxy() {
		return
	}
	restart := "kubectl -n kube-system delete pod -l k8s-app=kube-proxy --field-selector spec.nodeName=" + s.node
	if slices.ContainsFunc(matches, func(m ruleset.Match) bool {
		return m.Kubernetes() && (m.Chain == "reject-chain" || strings.HasSuffix(m.Comment, "has no endpoints"))
	}) {
		s.report(possible, codeServiceRules, paths, "Check the Service's pods and kubectl get endpointslices -A. If it has ready endpoints, restart kube-proxy on this server: "+restart+".",
			"kube-proxy rejects connections to %s, because it knows no ready endpoint", service)
		return
	}
	s.report(certain, codeServiceRules, paths, "Check that the Service exists, and restart kube-proxy on this server: "+restart+".", "kube-proxy has no NAT rule for the Service address %s", service)
}
