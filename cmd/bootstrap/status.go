package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/diagnosis"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

const statusHelp = `bootstrap status shows the progress of every server, and what it waits for. In a formed cluster
lines that begin with PROBLEM come first: the causes, in the order of what to do.

Usage: bootstrap status [-o table|json] [--watch [--timeout TIME]]

Examples:
  bootstrap status                       # a table of all servers, from any of them
  bootstrap status -o json | jq '.servers[] | select(.phase != "ready")'
  bootstrap status --watch               # redraws on 80x24, until Ctrl-C
  bootstrap status --watch --timeout 10m # ends as soon as all is well

Exit codes: 0 done; with --watch: all servers are ready and there is no problem, else 1.
64 wrong command line, 69 the agent does not answer (see journalctl -u muster), 77 not root.
`

// serverList is what status -o json prints. Version 1 (docs/formats.md).
type serverList struct {
	Version int               `json:"version"`
	Causes  []diagnosis.Cause `json:"causes,omitempty"`
	Servers []member.Status   `json:"servers"`
}

var statusCommand = withWatch(view("status", "show the progress of every server, and what it waits for", statusHelp, readStatus, func(w io.Writer, list serverList) error {
	for _, c := range list.Causes {
		fmt.Fprintln(sentences{w}, "PROBLEM:", oneLine(c.Text))
	}
	return writeTable(w, list.Servers)
}))

// view is a command that prints what the agent tells on its socket.
func view[T any](name, summary, help string, read func(ctx context.Context, socket string) (T, error), table func(io.Writer, T) error) cli.Command {
	return cli.Command{Name: name, Summary: summary, Help: help, Flags: func(set *flag.FlagSet) cli.Run {
		set.String("o", "table", "the output `format`: table or json")
		socket := set.String("socket", layout.Socket, "the `path` of the agent's socket")
		return func(ctx context.Context, s cli.Streams, _ []string) error {
			list, err := read(ctx, *socket)
			switch {
			case err != nil && cli.CodeOf(err) == cli.Failed:
				return cli.Exit(cli.Unavailable, err)
			case err != nil:
				return err
			case s.JSON:
				return s.WriteJSON(list)
			}
			return table(s.Out, list)
		}
	}}
}

func readStatus(ctx context.Context, socket string) (serverList, error) {
	// The agent asks every peer, two seconds each at most, all at once.
	list, err := read[serverList](ctx, socket, "servers", 10*time.Second)
	if err == nil {
		err = sameVersion("status", list.Version, statusVersion)
	}
	return list, err
}

// writeTable prints one line a server, and under the table a line for each that
// waits or has a problem: a serial console is 80 columns wide, sentences are not.
func writeTable(w io.Writer, servers []member.Status) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	// Until the first apply every server runs by its own cluster file.
	applied := slices.ContainsFunc(servers, func(s member.Status) bool { return s.Spec.Newest > 0 })
	title, spec := "", func(member.Status) string { return "" }
	if applied {
		title, spec = "\tSPEC", revisionOf
	}
	fmt.Fprintln(table, "NAME\tADDRESS\tROLE\tPHASE\tSINCE\tDECREE\tVOTES\tELASTIC IP\tCERTS END"+title)
	for _, s := range servers {
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s%s\n",
			cluster.Visible(cmp.Or(s.Name, "?")), address(s), cluster.Visible(cmp.Or(string(s.Role), "-")), cluster.Visible(s.Condition()),
			since(s), decree(s.Decree), votes(s.Decree), elasticIPs(s), certificatesEnd(s), spec(s))
	}
	if err := table.Flush(); err != nil {
		return err
	}
	if line := servicesLine(servers); line != "" {
		fmt.Fprintln(w, line)
	}
	writeClusterUpkeep(sentences{w}, servers)
	writeDoor(sentences{w}, servers)
	for _, s := range servers {
		writeRemarks(sentences{w}, s)
		writeUpkeep(sentences{w}, s.Name, s)
	}
	return nil
}

// writeRemarks says of one server what it waits for and what is wrong.
func writeRemarks(w io.Writer, s member.Status) {
	name := cmp.Or(s.Name, "?")
	if s.Waiting != "" {
		fmt.Fprintf(w, "%s waits: %s\n", name, oneLine(s.Waiting))
	}
	if s.Problem != "" {
		fmt.Fprintf(w, "%s: %s\n", name, oneLine(s.Problem))
	}
	if u := s.Upkeep.State; s.Cordoned && u != member.UpkeepNext && u != member.UpkeepRunning {
		fmt.Fprintf(w, "%s is cordoned and accepts no new pods; to change that: kubectl uncordon %s\n", name, name)
	}
	if c := s.Certificates; c.Detail != "" {
		fmt.Fprintf(w, "%s: certificates: %s\n", name, oneLine(c.Detail))
	}
	if s.Spared != "" {
		fmt.Fprintf(w, "%s leaves automatically: %s\n", name, oneLine(s.Spared))
	}
	writeDrain(w, name, s)
	if s.Spec.Revision < s.Spec.Newest {
		fmt.Fprintf(w, "%s uses revision %d of the spec, the newest is %d: %s\n", name, s.Spec.Revision, s.Spec.Newest, oneLine(s.Spec.Lag))
	}
	if p := s.Preparation; p.Step != "" {
		fmt.Fprintf(w, "%s prepares: %s\n", name, preparing(p))
	}
	if s.Phase != member.Ready { // by then another place had everything
		for _, fault := range s.Preparation.Artefacts.Faults {
			fmt.Fprintf(w, "%s: artifacts: %s\n", name, oneLine(fault))
		}
	}
	for _, a := range s.Addons {
		if a.Detail != "" {
			fmt.Fprintf(w, "%s: add-on %s: %s\n", name, a.Name, oneLine(a.Detail))
		}
	}
	if a := s.Agent; a.State != "" && a.State != member.AgentReturned && a.State != member.AgentHeld { // those two are problems
		fmt.Fprintf(w, "%s: agent: bootstrap %s is pinned: %s\n", name, a.Pinned[:min(12, len(a.Pinned))], oneLine(cmp.Or(a.Detail, agentStates[a.State], a.State)))
	}
	for _, p := range s.Network.Peers {
		if p.State != "established" {
			fmt.Fprintf(w, "%s: BGP session to %s is %s: %s\n", name, p.Address, sessionState(p, s.Time), oneLine(cmp.Or(p.Reason, "no reason yet")))
		}
	}
	explained := s.Restore != "" || s.Etcd != "" // why its API server is away
	if v := s.Network.Services; v != nil && !v.LostSince.IsZero() && !explained {
		fmt.Fprintf(w, "%s: no answer from the Kubernetes API for %s; it announces the Services that it knew before: %s\n", name, s.Time.Sub(v.LostSince).Truncate(time.Second), oneLine(v.Lost))
	}
	if a := s.Assigning; a != nil && a.Problem != "" && !explained {
		fmt.Fprintf(w, "%s: has assigned no addresses to Services for %s: %s\n", name, s.Time.Sub(a.Since).Truncate(time.Second), oneLine(a.Problem))
	}
	if s.Network.OldSpeaker {
		fmt.Fprintf(w, "%s: the BGP speaker is older than the agent, and announces no Services; it restarts automatically, one server at a time\n", name)
	}
	if f := s.Network.Firewall; f.State == member.FirewallFailed {
		fmt.Fprintf(w, "%s: firewall: %s\n", name, oneLine(f.Reason))
	}
}

// servicesLine sums up what the servers say of Services that muster serves, "" where there
// are none. One that does not answer may announce some.
func servicesLine(all []member.Status) string {
	var known *member.ServicesStatus
	from, least, waiting := 0, "", 0
	for _, s := range all {
		if a := s.Assigning; a != nil && a.Problem == "" {
			waiting = max(waiting, a.Waiting)
		}
		if v := s.Network.Services; v != nil {
			if known == nil || !known.LostSince.IsZero() {
				known = v
			}
			if v.Announced > 0 {
				from++
			}
		} else if s.Inst != "" && s.Time.IsZero() {
			least = "at least "
		}
	}
	if known == nil {
		return ""
	}
	used := fmt.Sprintf("%d of %d addresses", known.InUse, known.Addresses)
	if known.Addresses == 0 { // an IPv6 range
		used = fmt.Sprintf("%d addresses", known.InUse)
	}
	servers := "servers"
	if from == 1 {
		servers = "server"
	}
	line := fmt.Sprintf("services: %s in use, announced from %s%d %s", used, least, from, servers)
	if waiting > 0 {
		line += fmt.Sprintf("; without the address that they should have: %d (kubectl describe service says why)", waiting)
	}
	return line
}

// sentences is a writer of one line each time, whatever others say of themselves in it.
type sentences struct{ io.Writer }

func (w sentences) Write(p []byte) (int, error) {
	_, err := io.WriteString(w.Writer, cluster.Visible(strings.TrimSuffix(string(p), "\n"))+"\n")
	return len(p), err
}

// agentStates are those that come without a sentence.
var agentStates = map[string]string{
	member.AgentNext:    "the upgrade starts in a moment",
	member.AgentFetches: "it is being downloaded",
}

// revisionOf is the last column: the revision of the spec that a server runs by.
func revisionOf(s member.Status) string {
	if s.Time.IsZero() {
		return "\t-" // it did not answer
	}
	return fmt.Sprintf("\t%d", s.Spec.Revision)
}

// certificatesEnd is the day on which the first certificate of Kubernetes on a server ends.
func certificatesEnd(s member.Status) string {
	if s.Certificates.End.IsZero() {
		return "-"
	}
	return s.Certificates.End.UTC().Format(time.DateOnly)
}

// preparing says what host preparation does now.
func preparing(p member.Preparation) string {
	if f := p.Artefacts; p.Step == "artefacts" && f.Items > 0 {
		return fmt.Sprintf("artifacts, %d of %d, %d of %d MB", f.Done, f.Items, f.Bytes/1e6, f.Size/1e6)
	}
	return p.Step
}

// sessionState is the state of a session and how long it is up, or down. Both
// times are of that server's clock.
func sessionState(p member.PeerStatus, now time.Time) string {
	if p.Since.IsZero() || now.IsZero() {
		return p.State
	}
	return p.State + " for " + now.Sub(p.Since).Truncate(time.Second).String()
}

func address(s member.Status) string {
	if !s.Address.IsValid() {
		return "-"
	}
	return s.Address.String()
}

// oneLine keeps a sentence with the server that it is about: several errors come
// on several lines.
func oneLine(text string) string {
	return strings.Join(strings.FieldsFunc(text, func(r rune) bool { return r == '\n' || r == '\r' }), "; ")
}

// since is how long a server is in its phase. Both times are of that server's
// clock, which may differ from this one's until NTP runs.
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
	out := cluster.Visible(d.State)
	if d.LeaderName != "" {
		out += " " + cluster.Visible(d.LeaderName)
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
