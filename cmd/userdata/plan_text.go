package main

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"text/tabwriter"

	"github.com/mustermetal/muster/pkg/cluster"
)

// String is the forecast for people.
func (f forecast) String() string {
	var b strings.Builder
	size := sizeOnceFormed(f.Servers, f.ControlPlanes)
	if f.Join == "" {
		size = fmt.Sprintf("%s, %s, %s", count(f.Servers, "server"), count(f.ControlPlanes, "control plane"), count(f.Servers-f.ControlPlanes, "worker"))
	}
	fmt.Fprintf(&b, "%s: %s\n", f.Name, size)
	fmt.Fprintf(&b, "eligible as control planes: %s\n", cluster.Visible(f.Eligible))
	f.writeMembers(&b)
	f.writeQuorum(&b)
	f.writeListens(&b)
	f.writeNetwork(&b)
	return b.String()
}

// table writes rows under headings, aligned.
func table(b *strings.Builder, rows [][]string) {
	w := tabwriter.NewWriter(b, 0, 0, 2, ' ', 0)
	for _, row := range rows {
		for i := range row {
			row[i] = cluster.Visible(row[i])
		}
		fmt.Fprintln(w, strings.TrimRight(strings.Join(row, "\t"), "\t"))
	}
	_ = w.Flush() // a builder takes everything
}

func (f forecast) writeMembers(b *strings.Builder) {
	if len(f.Members) == 0 {
		return
	}
	rows := [][]string{{"SERVER", "ROLE", "ADDRESS"}}
	showHolds := !onlyBGP(f.holders)
	if showHolds {
		rows[0] = append(rows[0], "CAN HOLD")
	}
	for _, m := range f.Members {
		row := []string{m.Hostname, m.Role, m.Private}
		if showHolds {
			var holds []string
			for _, a := range m.Holds {
				holds = append(holds, a.String())
			}
			row = append(row, cmp.Or(strings.Join(holds, ", "), "-"))
		}
		rows = append(rows, row)
	}
	b.WriteString("\n")
	table(b, rows)
}

func (f forecast) writeQuorum(b *strings.Builder) {
	if f.Join != "" {
		fmt.Fprintf(b, "\nServers configured with this file join the cluster with CA %s; they never vote.\n", f.Join)
		return
	}
	who := "servers"
	if f.Voters < f.Servers {
		who = "electors"
	}
	fmt.Fprintf(b, "\n%d of %d %s must reach each other and agree before the cluster forms.\n", f.Quorum, f.Voters, who)
	if f.MayBeFaulty > 0 {
		fmt.Fprintf(b, "The vote tolerates up to %s without a split brain.\n", count(f.MayBeFaulty, "wiped or surplus server"))
	} else {
		b.WriteString("One wiped or surplus server could cause a split brain.\n")
	}
	b.WriteString("\n")
	rows := [][]string{{"ABSENT", "OUTCOME", "WHAT TO DO"}}
	for _, a := range f.Absent {
		comes := a.Comes
		if a.Note != "" {
			comes += " (" + a.Note + ")"
		}
		rows = append(rows, []string{fmt.Sprint(a.Absent), comes, a.Do})
	}
	rows, left := abridge(rows)
	table(b, rows)
	if left > 0 {
		fmt.Fprintf(b, "(%d similar rows omitted; use -o json to see all)\n", left)
	}
	if k := f.ControlPlanes; f.onlyAnnouncer != "" {
		fmt.Fprintf(b, "There is no failover: only %s has BGP neighbours to announce the endpoint to, so the API is unreachable while that server is down.\n", f.onlyAnnouncer)
	} else if f.EndpointVia == cluster.ViaLink && f.EndpointServer != "" {
		fmt.Fprintf(b, "There is no failover: only %s is in the endpoint's subnet, so the API is unreachable while that server is down.\n", f.EndpointServer)
	} else if k > 1 && f.EndpointServer != "" {
		fmt.Fprintf(b, "There is no failover: the endpoint points to %s, so the API is unreachable while that server is down.\n", f.EndpointServer)
	} else if k > 1 {
		fmt.Fprintf(b, "Once the cluster has formed, %s of %d may fail.\n", count((k-1)/2, "control plane"), k)
	}
}

var digits = regexp.MustCompile(`[0-9]+`)

// abridge keeps a table readable: of neighbours that say the same but for their
// numbers it keeps the first and the last.
func abridge(rows [][]string) (kept [][]string, left int) {
	const most = 16
	if len(rows) <= most {
		return rows, 0
	}
	shape := func(row []string) string { return digits.ReplaceAllString(strings.Join(row[1:], " "), "#") }
	for i, row := range rows {
		if i > 1 && i < len(rows)-1 && shape(row) == shape(rows[i-1]) && shape(row) == shape(rows[i+1]) {
			left++
			continue
		}
		kept = append(kept, row)
	}
	return kept, left
}

func (f forecast) writeListens(b *strings.Builder) {
	rows := [][]string{{"PORT", "PROTOCOL", "AT", "ON", "PROGRAM", "FOR"}}
	for _, l := range f.Listens {
		on := "all"
		if l.ControlPlanes {
			on = "control planes"
		}
		port := l.Ports
		if l.Guarded {
			port += "*"
		}
		rows = append(rows, []string{port, l.Protocol, l.At, on, l.Program, l.What})
	}
	b.WriteString("\n")
	table(b, rows)
	b.WriteString("* protected by the firewall, if enabled\n")
}

func (f forecast) writeNetwork(b *strings.Builder) {
	b.WriteString("\n")
	switch {
	case f.Endpoint == "":
		fmt.Fprintf(b, "endpoint: the control plane's %s address\n", cmp.Or(f.NodeAddress, cluster.AddressPrivate))
	case f.EndpointVia == viaLocal:
		fmt.Fprintf(b, "endpoint: %s, a name in /etc/hosts on every server; it leads to the API server on a control plane, and to a balancer for all control planes on a worker\n", f.Endpoint)
		b.WriteString("clients outside the cluster: connect to the address of a control plane, or add the name to your DNS\n")
	default:
		fmt.Fprintf(b, "endpoint: %s\n", f.Endpoint)
	}
	if f.NodeAddress == cluster.AddressPublic {
		b.WriteString("servers: " + publicServers + "\n")
	}
	if f.PodEncryption != "" {
		b.WriteString("pod traffic: encrypted with WireGuard\n")
	}
	if f.NetworkPolicy {
		b.WriteString("NetworkPolicies: enforced by kube-network-policies on every node\n")
	}
	for _, r := range f.NodeRanges {
		fmt.Fprintf(b, "%s: for pods, a /%d for each of up to %s\n", r.Pods, r.PrefixLength, count(r.Nodes, "node"))
	}
	for _, ip := range f.ElasticIPs {
		if ip.Via == cluster.ViaLink {
			fmt.Fprintf(b, "%s: held on the link by one control plane at a time, whose API server is healthy\n", ip.Address)
			continue
		}
		announces := map[string]string{
			cluster.SpeakerBuiltin: "announced by muster-announce", cluster.SpeakerKubeVIP: "announced by kube-vip", cluster.SpeakerNone: "not announced",
		}[ip.Announces]
		fmt.Fprintf(b, "%s: assigned to lo on each control plane whose API server is healthy, %s\n", ip.Address, announces)
	}
	for _, p := range f.Pools {
		switch p.Via {
		case cluster.ViaNodes:
			fmt.Fprintf(b, "the nodes' %s addresses: for Services, from pool %s; each port can be used by only one Service\n", p.Of, p.Name)
			continue
		case cluster.ViaLink:
			fmt.Fprintf(b, "%s: for Services, from pool %s, each held on the link by one server at a time\n", strings.Join(p.ranges, " "), p.Name)
			continue
		}
		announces := "announced by muster-announce"
		if p.Announces != cluster.ServicesBuiltin {
			announces = "announced by " + p.Announces + ", which you install"
		}
		fmt.Fprintf(b, "%s: for Services, from pool %s, %s\n", strings.Join(p.Addresses, " "), p.Name, announces)
	}
	if f.Routes != noRoutes {
		f.writeRouting(b)
	}
}

func (f forecast) writeRouting(b *strings.Builder) {
	routes := [][]string{{"ROUTE TO", "VIA", "SRC", "ON"}}
	sessions := [][]string{{"BGP SESSION TO", "AS", "FROM", "AS", "SERVER"}}
	for _, m := range f.Members {
		for _, r := range m.Routes {
			routes = append(routes, []string{r.To, r.Via, r.Src, m.Hostname})
		}
		for _, s := range m.Sessions {
			of := m.Hostname
			if m.sessionsAs != "" {
				of += ", if it becomes a " + strings.ReplaceAll(string(m.sessionsAs), "-", " ")
			}
			if s.IgnoredCustomerIP != "" {
				of += " (customerIP " + s.IgnoredCustomerIP + " is ignored: the server does not have that address)"
			}
			sessions = append(sessions, []string{s.Router, fmt.Sprint(s.AS), s.Source, fmt.Sprint(s.OwnAS), of})
		}
	}
	if len(f.Members) == 0 || len(routes) == 1 {
		fmt.Fprintf(b, "routes: %s\n", f.Routes)
	}
	for _, rows := range [][][]string{routes, sessions} {
		if len(rows) > 1 {
			b.WriteString("\n")
			table(b, rows)
		}
	}
}
