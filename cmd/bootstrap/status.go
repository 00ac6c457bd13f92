package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/diagnosis"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

const statusHelp = `bootstrap status shows the state of every server, and what each one is waiting for. You can run
it on any server.

While the cluster is forming, the DECREE and VOTES columns show the election of the first control
plane. Once the cluster has formed, the first line is a summary, or the most urgent problem,
prefixed with PROBLEM. The table then shows each server's Kubernetes version, Elastic IPs and
earliest certificate expiry. Addresses are included if the table fits in 100 characters per line.
Further problems and details follow the table, including which server holds each address with
via: link, since when, and why it moved.

Usage: bootstrap status [-o table|json] [--wide]
       bootstrap status --watch [--timeout TIME]

Examples:
  bootstrap status                       # show the state of all servers
  bootstrap status --wide                # show all columns and link addresses
  bootstrap status -o json | jq '.servers[] | select(.phase != "ready")'
  bootstrap status --watch               # refresh an 80x24 view until Ctrl-C
  bootstrap status --watch --timeout 10m # wait until the cluster is healthy

Exit codes: 0 success (with --watch: the cluster is healthy), 1 with --watch: a server is not
ready or there is a problem, 64 usage error, 69 the agent is not responding (see journalctl -u
muster), 77 not root.
`

// serverList is what status -o json prints. Version 1 (docs/formats.md).
type serverList struct {
	Version int               `json:"version"`
	Causes  []diagnosis.Cause `json:"causes,omitempty"`
	// Link is derived from Servers by readStatus, so that it does not depend on the agent's release.
	Link    []diagnosis.Holding `json:"link,omitempty"`
	Servers []member.Status     `json:"servers"`
}

var statusCommand = cli.Command{
	Name: "status", Help: statusHelp,
	Summary: "show the health of the cluster and the state of every server",
	Flags: func(set *flag.FlagSet) cli.Run {
		wide := set.Bool("wide", false, "show all columns, including SINCE, DECREE and VOTES")
		once := view(set, readStatus, func(w io.Writer, list serverList) error { return writeStatus(w, list, *wide) })
		return withWatch(set, wide, once)
	},
}

// view declares -o and --socket, and prints what read gets from the agent's socket.
func view[T any](set *flag.FlagSet, read func(ctx context.Context, socket string) (T, error), table func(io.Writer, T) error) cli.Run {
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
}

func readStatus(ctx context.Context, socket string) (serverList, error) {
	// The agent asks every peer, two seconds each at most, all at once.
	list, err := read[serverList](ctx, socket, "servers", 10*time.Second)
	if err == nil {
		err = sameVersion("status", list.Version, statusVersion)
	}
	list.Link = diagnosis.Holdings(list.Servers)
	return list, err
}

// writeStatus prints the verdict, the table, and then the details. Sentences stay out of the
// table because they do not fit a serial console.
func writeStatus(w io.Writer, list serverList, wide bool) error {
	text := sentences{w}
	if len(list.Causes) > 0 {
		writeCause(text, list.Causes[0])
	} else if list.formed() {
		fmt.Fprintln(text, list.summary())
	}
	if err := writeTable(w, list, wide); err != nil {
		return err
	}
	for _, c := range list.Causes[min(1, len(list.Causes)):] {
		writeCause(text, c)
	}
	if line := servicesLine(list.Servers); line != "" {
		fmt.Fprintln(w, line)
	}
	writeLink(text, diagnosis.Holdings(list.Servers), wide)
	writeRuntime(text, list.Servers, wide)
	writeClusterUpkeep(text, list.Servers)
	writeDoor(text, list.Servers)
	for _, s := range list.Servers {
		if isNotice(s) {
			fmt.Fprintln(text, "WARNING:", oneLine(s.Problem))
			continue
		}
		writeRemarks(text, s)
		writeUpkeep(text, s.Name, s)
	}
	return nil
}

func writeCause(w io.Writer, c diagnosis.Cause) {
	fmt.Fprintln(w, "PROBLEM:", oneLine(c.Text))
	if c.Runbook != "" { // agents of earlier releases send none
		fmt.Fprintln(w, "  see", c.Runbook)
	}
}

// isNotice reports whether an entry is not a server, but the agent's note on servers that are missing.
func isNotice(s member.Status) bool { return s.Member == member.Member{} && s.Time.IsZero() }

// writeRemarks says of one server what it waits for and what is wrong.
func writeRemarks(w io.Writer, s member.Status) {
	name := cmp.Or(s.Name, "?")
	if s.Waiting != "" {
		fmt.Fprintf(w, "%s: waiting for %s\n", name, oneLine(s.Waiting))
	}
	if s.Problem != "" {
		fmt.Fprintf(w, "%s: %s\n", name, oneLine(s.Problem))
	}
	if u := s.Upkeep.State; s.Cordoned && u != member.UpkeepNext && u != member.UpkeepRunning {
		fmt.Fprintf(w, "%s is cordoned; to allow new pods, run kubectl uncordon %s\n", name, name)
	}
	if c := s.Certificates; c.Detail != "" {
		fmt.Fprintf(w, "%s: certificates: %s\n", name, oneLine(c.Detail))
	}
	if s.States().ScalingDown {
		fmt.Fprintf(w, "%s is leaving the cluster: %s\n", name, oneLine(s.Spared))
	}
	writeDrain(w, name, s)
	if s.Spec.Revision < s.Spec.Newest {
		fmt.Fprintf(w, "%s is on spec revision %d (latest: %d): %s\n", name, s.Spec.Revision, s.Spec.Newest, oneLine(s.Spec.Lag))
	}
	if p := s.Preparation; p.Step != "" {
		fmt.Fprintf(w, "%s: preparing the host: %s\n", name, preparing(p))
		writeDownloads(w, name, p.Artefacts.Downloads)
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
		fmt.Fprintf(w, "%s: agent upgrade to %s: %s\n", name, a.Pinned[:min(12, len(a.Pinned))], oneLine(cmp.Or(a.Detail, agentStates[a.State], a.State)))
	}
	for _, p := range s.Network.Peers {
		if p.State != "established" {
			fmt.Fprintf(w, "%s: BGP session to %s is down (%s): %s\n", name, p.Address, sessionState(p, s.Time), oneLine(cmp.Or(p.Reason, "no reason reported")))
		}
	}
	explained := s.States().Restoring || s.States().EtcdRejoining // why its API server is away
	if v := s.Network.Services; v != nil && !v.LostSince.IsZero() && !explained {
		fmt.Fprintf(w, "%s: the Kubernetes API has been unreachable for %s; still announcing the last known Service addresses: %s\n", name, s.Time.Sub(v.LostSince).Truncate(time.Second), oneLine(v.Lost))
	}
	if a := s.Assigning; a != nil && a.IsFailing() && !explained {
		fmt.Fprintf(w, "%s: Service address assignment has been failing for %s: %s\n", name, s.Time.Sub(a.Since).Truncate(time.Second), oneLine(a.Problem))
	}
	if l := s.Network.Link; l != nil && l.Problem != "" {
		fmt.Fprintf(w, "%s: link: %s\n", name, oneLine(l.Problem))
	}
	writeRecentWithdrawal(w, name, s.Network.Withdrawals, s.Time)
	if s.Network.OldSpeaker {
		fmt.Fprintf(w, "%s: the BGP speaker is older than the agent and lacks support for Services or their session affinity; speakers are restarted automatically, one server at a time\n", name)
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
		if a := s.Assigning; a != nil && !a.IsFailing() {
			waiting = max(waiting, a.Waiting)
		}
		if v := s.Network.Services; v != nil {
			if known == nil || !known.LostSince.IsZero() {
				known = v
			}
			if v.Announced > 0 || holdsService(s) {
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
	line := fmt.Sprintf("services: %s in use, announced from %s%s", used, least, plural(from, "server"))
	if waiting > 0 {
		line += fmt.Sprintf("; %s waiting for an address (see kubectl describe service)", plural(waiting, "Service"))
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
	member.AgentNext:    "about to start",
	member.AgentFetches: "downloading the new binary",
}

// preparing says what host preparation does now.
func preparing(p member.Preparation) string {
	if f := p.Artefacts; p.Step == "artefacts" && f.Items > 0 || p.Step == "images" && f.Done < f.Items {
		return fmt.Sprintf("downloading artifacts (%d of %d files, %d of %d MB)", f.Done, f.Items, f.Bytes/1e6, f.Size/1e6)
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

// oneLine keeps a sentence with the server that it is about: several errors come
// on several lines.
func oneLine(text string) string {
	return strings.Join(strings.FieldsFunc(text, func(r rune) bool { return r == '\n' || r == '\r' }), "; ")
}

// plural is a count with its noun, such as "1 server" or "2 servers".
func plural(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}
