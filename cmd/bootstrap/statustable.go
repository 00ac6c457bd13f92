package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
	"unicode/utf8"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// tableWidth is the width above which the table of a formed cluster omits ADDRESS.
const tableWidth = 100

// column is one column of the status table.
type column struct {
	title string
	shown bool
	value func(member.Status) string
}

// writeTable prints one row per server.
func writeTable(w io.Writer, list serverList, wide bool) error {
	formed := list.formed()
	election, operation := wide || !formed, wide || formed
	// Until the first apply, each server uses its own cluster file and has no revision.
	applied := slices.ContainsFunc(list.Servers, func(s member.Status) bool { return s.Spec.Newest > 0 })
	render := func(withAddress bool) string {
		return formatTable(list.Servers, []column{
			{"NAME", true, func(s member.Status) string { return cmp.Or(s.Name, "?") }},
			{"ADDRESS", withAddress, address},
			{"ROLE", true, func(s member.Status) string { return string(s.Role) }},
			{"STATE", true, member.Status.Condition},
			{"SINCE", election, since},
			{"DECREE", election, func(s member.Status) string { return decree(s.Decree) }},
			{"VOTES", election, func(s member.Status) string { return votes(s.Decree) }},
			{"VERSION", operation, func(s member.Status) string { return s.Upkeep.Kubelet }},
			{"ELASTIC IP", wide || formed && slices.ContainsFunc(list.Servers, mayHoldElasticIP), elasticIPs},
			{"CERTS EXPIRE", operation, certificateExpiry},
			{"SPEC", applied, activeRevision},
		})
	}
	text := render(true)
	if !election && widest(text) > tableWidth {
		text = render(false)
	}
	_, err := io.WriteString(w, text)
	return err
}

func formatTable(servers []member.Status, all []column) string {
	var b strings.Builder
	table := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	row := func(cell func(column) string) {
		var cells []string
		for _, c := range all {
			if c.shown {
				cells = append(cells, cluster.Visible(cmp.Or(cell(c), "-")))
			}
		}
		fmt.Fprintln(table, strings.Join(cells, "\t"))
	}
	row(func(c column) string { return c.title })
	for _, s := range servers {
		if !isNotice(s) {
			row(func(c column) string { return c.value(s) })
		}
	}
	_ = table.Flush() // a strings.Builder does not fail
	return b.String()
}

// widest is the length of the longest line.
func widest(text string) (n int) {
	for line := range strings.SplitSeq(text, "\n") {
		n = max(n, utf8.RuneCountInString(line))
	}
	return n
}

func activeRevision(s member.Status) string {
	if s.Time.IsZero() {
		return "-" // unreachable
	}
	return strconv.FormatUint(s.Spec.Revision, 10)
}

// certificateExpiry is the day on which the first of a server's Kubernetes certificates expires.
func certificateExpiry(s member.Status) string {
	if s.Certificates.End.IsZero() {
		return "-"
	}
	return s.Certificates.End.UTC().Format(time.DateOnly)
}

func address(s member.Status) string {
	if !s.Address.IsValid() {
		return "-"
	}
	return s.Address.String()
}

// since is how long a server has been in its phase. Both times come from that server's
// clock, which may differ from the local one until NTP has synchronised.
func since(s member.Status) string {
	if s.Since.IsZero() || s.Time.IsZero() || s.Condition() == "faulty" { // its PROBLEM has the time
		return "-"
	}
	return s.Time.Sub(s.Since).Truncate(time.Second).String()
}

func decree(d member.Decree) string {
	if d.State == "" {
		return "-"
	}
	out := d.State
	if d.LeaderName != "" {
		out += " " + d.LeaderName
	}
	if d.Epoch > 0 {
		out += fmt.Sprintf(" e%d", d.Epoch)
	}
	return out
}

func votes(d member.Decree) string {
	if d.Quorum == 0 {
		return "-"
	}
	return fmt.Sprintf("%d/%d of %d", d.Votes, d.Quorum, d.Expect)
}

func elasticIPs(s member.Status) string {
	var out []string
	for _, p := range s.Network.ElasticIPs {
		out = append(out, p.Addr().String())
	}
	return cmp.Or(strings.Join(out, ","), "-")
}
