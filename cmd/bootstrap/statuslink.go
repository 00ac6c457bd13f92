package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/diagnosis"
	"github.com/mustermetal/muster/pkg/member"
)

// writeLink says who holds the addresses with `via: link`. Unless wide is set, the addresses of
// Services take two lines, however many there are.
func writeLink(w io.Writer, all []diagnosis.Holding, wide bool) {
	counts, services, unheld := map[string]int{}, 0, 0
	var latest *diagnosis.Holding
	for _, h := range all {
		if h.Service == "" || wide {
			fmt.Fprintln(w, "link:", describeHolding(h))
			continue
		}
		if services++; len(h.Holders) == 0 {
			unheld++
			continue
		}
		counts[h.Holders[len(h.Holders)-1]]++
		if h.Former != "" && (latest == nil || h.For < latest.For) {
			latest = &h
		}
	}
	if services == 0 {
		return
	}
	const most = 5
	var parts []string
	holders := slices.SortedFunc(maps.Keys(counts), func(a, b string) int { return cmp.Or(counts[b]-counts[a], member.CompareNames(a, b)) })
	for _, name := range holders[:min(most, len(holders))] {
		parts = append(parts, fmt.Sprintf("%d on %s", counts[name], name))
	}
	if len(holders) > most {
		parts = append(parts, "the rest on "+plural(len(holders)-most, "other server"))
	}
	if unheld > 0 {
		parts = slices.Insert(parts, 0, fmt.Sprintf("%d without a holder", unheld))
	}
	fmt.Fprintf(w, "link: Service addresses: %s (list them with --wide)\n", strings.Join(parts, ", "))
	if latest != nil {
		fmt.Fprintln(w, "link: last Service move:", describeHolding(*latest))
	}
}

func describeHolding(h diagnosis.Holding) string {
	text := h.Address.String()
	if h.Service != "" {
		text += " (" + h.Service + ")"
	}
	if len(h.Holders) == 0 {
		return text + " has no holder"
	}
	text += " is held by " + strings.Join(h.Holders[:min(3, len(h.Holders))], " and ")
	if !h.Since.IsZero() {
		text += " since " + h.Since.UTC().Format("Jan 2 15:04:05 UTC")
	}
	if why := h.Why(); why != "" {
		text += ": " + why
	}
	return text
}

// holdsService reports whether a server holds the address of a Service on the link.
func holdsService(s member.Status) bool {
	return s.Network.Link != nil && slices.ContainsFunc(s.Network.Link.Addresses, func(a member.LinkAddress) bool { return a.Service != "" && a.State == member.LinkHeld })
}

// mayHoldElasticIP is false on all servers of a cluster that has neither BGP nor an Elastic IP.
func mayHoldElasticIP(s member.Status) bool {
	n := s.Network
	return len(n.ElasticIPs) > 0 || len(n.Peers) > 0 || n.Link != nil && slices.ContainsFunc(n.Link.Addresses, func(a member.LinkAddress) bool { return a.Service == "" })
}

// writeLinkAddresses prints this server's view of each address with `via: link` into a table.
func writeLinkAddresses(table io.Writer, l *member.LinkStatus, now time.Time) {
	if l == nil || len(l.Addresses) == 0 {
		return
	}
	fmt.Fprintln(table, "\nLINK ADDRESS\tSERVICE\tINTERFACE\tSTATE\tHOLDER\tSINCE\tDETAIL")
	for _, a := range l.Addresses {
		age, details := "", []string{a.Detail}
		if !a.Since.IsZero() {
			age = max(now.Sub(a.Since), 0).Truncate(time.Second).String()
		}
		switch a.State {
		case member.LinkHeld:
			details = append(details, a.Cause.Explain(a.Former))
		case member.LinkBlocked:
			details = append(details, a.MAC+" is answering for the address")
		}
		if a.Conflict != "" {
			details = append(details, a.Conflict+" is also using the address")
		}
		cells := []string{a.Address.String(), a.Service, a.Interface, string(a.State), a.Holder, age, strings.Join(slices.DeleteFunc(details, func(d string) bool { return d == "" }), "; ")}
		for i := range cells {
			cells[i] = cluster.Visible(cmp.Or(oneLine(cells[i]), "-"))
		}
		fmt.Fprintln(table, strings.Join(cells, "\t"))
	}
}

// writeLinkInterfaces prints the interfaces of muster-link.service, or why it did not respond.
func writeLinkInterfaces(w io.Writer, l *member.LinkStatus) {
	if l == nil {
		return
	}
	if l.Problem != "" {
		fmt.Fprintf(w, "link: %s; see journalctl -u muster-link\n", oneLine(l.Problem))
	}
	for _, i := range l.Interfaces {
		fmt.Fprintf(w, "link interface: %s (%s), carrier: %s\n", i.Name, i.MAC, yes(i.Carrier))
	}
}
