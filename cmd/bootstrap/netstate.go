package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine"
)

const netStatusHelp = `bootstrap net status compares this server's network configuration with the desired state: the
Elastic IPs on lo, the routes to the top-of-rack routers, and the firewall. It also shows the
state of each BGP session. For each Service address, it shows whether this server announces the
address, or the reason why it does not. For each address with via: link, it shows which server
holds the address, since when, and why this server took it or cannot take it.

The desired state depends on the cluster file, the stored metadata and the readiness of the
local API server. The command does not require the agent.

Usage: bootstrap net status [-o table|json]

Examples:
  bootstrap net status
  bootstrap net status -o json | jq '.speaker.peers[] | select(.state != "established")'

Exit codes: 0 success (even if there are differences), 64 usage error, 65 invalid stored
metadata, 69 no metadata stored yet, 77 not root, 78 invalid cluster file.
`

const netPlanHelp = `bootstrap net plan shows the changes that the agent would make to the addresses on lo, the routes
and the firewall. It does not apply them.

Usage: bootstrap net plan [-o table|json]

Examples:
  bootstrap net plan                     # list pending changes

Exit codes: 0 success (even if there are differences), 64 usage error, 65 invalid stored
metadata, 69 no metadata stored yet, 77 not root, 78 invalid cluster file.
`

// netView is what net status and net plan look at.
type netView struct {
	machine.NetworkFiles
	config, device string
}

func (v *netView) flags(set *flag.FlagSet) {
	set.String("o", "table", "the output `format`: table or json")
	set.StringVar(&v.config, "config", layout.ClusterFile, "this server's cluster `file`")
	set.StringVar(&v.device, "device", layout.Device, "the metadata `file` stored by the agent")
	set.StringVar(&v.State, "state", layout.NetworkState, "the `file` that lists muster's IPv6 addresses")
	set.StringVar(&v.Firewall, "firewall", layout.FirewallState, "the `file` that records the expected firewall table")
}

func (v *netView) look(ctx context.Context, stderr io.Writer) (machine.NetworkReport, error) {
	c, err := readEffective(v.config)
	if err != nil {
		return machine.NetworkReport{}, err
	}
	d, err := storedDevice(v.device)
	if err != nil {
		return machine.NetworkReport{}, err
	}
	return machine.LookAtNetwork(ctx, v.NetworkFiles, c, d, quietLog(stderr))
}

var netStatusCommand = cli.Command{
	Name: "status", Help: netStatusHelp,
	Summary: "show addresses, routes, firewall, BGP sessions and link addresses",
	Flags: func(set *flag.FlagSet) cli.Run {
		var v netView
		v.flags(set)
		set.StringVar(&v.Speaker, "speaker", layout.AnnounceSock, "the `path` of the speaker's socket")
		set.StringVar(&v.Link, "link", layout.LinkSock, "the `path` of muster-link's socket")
		return func(ctx context.Context, s cli.Streams, _ []string) error {
			report, err := v.look(ctx, s.Err)
			switch {
			case err != nil:
				return err
			case s.JSON:
				return s.WriteJSON(report)
			}
			return writeNetwork(s.Out, report, time.Now())
		}
	},
}

var netPlanCommand = cli.Command{
	Name: "plan", Help: netPlanHelp,
	Summary: "show the network changes that the agent would make",
	Flags: func(set *flag.FlagSet) cli.Run {
		var v netView
		v.flags(set)
		return func(ctx context.Context, s cli.Streams, _ []string) error {
			report, err := v.look(ctx, s.Err)
			switch {
			case err != nil:
				return err
			case s.JSON:
				return s.WriteJSON(machine.NetworkReport{Version: report.Version, Changes: report.Changes})
			}
			for _, c := range report.Changes {
				fmt.Fprintln(s.Out, c.Text)
			}
			if len(report.Changes) == 0 {
				fmt.Fprintln(s.Out, "no changes: the network matches the desired state")
			}
			return nil
		}
	},
}

// writeNetwork prints a table of what should be there or is, one of the sessions, and a
// line for what a person should read.
func writeNetwork(w io.Writer, r machine.NetworkReport, now time.Time) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "RESOURCE\tDESIRED\tPRESENT")
	for _, line := range networkLines(r) {
		fmt.Fprintf(table, "%s\t%s\t%s\n", line.what, yes(line.wanted), line.there)
	}
	if r.Speaker != nil {
		fmt.Fprintln(table, "\nBGP PEER\tSTATE\tSINCE")
		for _, p := range r.Speaker.Peers {
			age := "-"
			if !p.Since.IsZero() {
				age = now.Sub(p.Since).Truncate(time.Second).String()
			}
			fmt.Fprintf(table, "%s\t%s\t%s\n", p.Address, p.State, age)
		}
	}
	writeServices(table, r.Services, now)
	writeLinkAddresses(table, r.Link, now)
	if err := table.Flush(); err != nil {
		return err
	}
	for _, c := range r.Changes {
		fmt.Fprintf(w, "pending change: %s\n", c.Text)
	}
	if why := r.Desired.Firewall.Why; why != "" {
		fmt.Fprintf(w, "firewall: off: %s\n", why)
	}
	if r.APIServer != nil && r.APIServer.Text != "" && !r.ServicesOnly {
		fmt.Fprintf(w, "API server: %s\n", oneLine(r.APIServer.Text))
	}
	writeLinkInterfaces(w, r.Link)
	if r.SpeakerProblem != "" {
		fmt.Fprintf(w, "speaker: %s\n", oneLine(r.SpeakerProblem))
	}
	if r.Speaker != nil {
		if !r.ServicesOnly {
			fmt.Fprintf(w, "announced: %s\n", prefixes(r.Speaker.Announced))
			writeWithdrawals(w, r.Speaker.Withdrawals)
		}
		for _, p := range r.Speaker.Peers {
			if p.Reason != "" {
				fmt.Fprintf(w, "BGP session to %s is %s: %s\n", p.Address, p.State, oneLine(p.Reason))
			}
		}
	}
	return nil
}

// writeServices says of each address whether this server announces it, and since when, or
// why not.
func writeServices(w io.Writer, services []machine.NetworkService, now time.Time) {
	if len(services) == 0 {
		return
	}
	fmt.Fprintln(w, "\nSERVICE\tADDRESS\tPOLICY\tANNOUNCED")
	for _, s := range services {
		announced := now.Sub(s.Since).Truncate(time.Second).String()
		if !s.Announced {
			announced = "no: " + oneLine(cmp.Or(s.Why, "no reason reported"))
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", cmp.Or(s.Service, "?"), s.Address, s.Policy, announced)
	}
}

type netLine struct {
	what   string
	wanted bool
	there  string
}

// networkLines merges what is wanted with what is there.
func networkLines(r machine.NetworkReport) []netLine {
	var out []netLine
	note := func(what string, wanted bool, there string) {
		i := slices.IndexFunc(out, func(l netLine) bool { return l.what == what })
		if i < 0 {
			out, i = append(out, netLine{what: what, there: "no"}), len(out)
		}
		out[i].wanted = out[i].wanted || wanted
		out[i].there = cmp.Or(there, out[i].there)
	}
	for _, p := range r.Desired.Addresses {
		note(p.String(), true, "")
	}
	for _, a := range r.Present.Addresses {
		note(a.Prefix.String(), false, there(a.Ours))
	}
	for _, w := range r.Desired.Routes {
		note(w.String(), true, "")
	}
	for _, h := range r.Present.Routes {
		note(h.String(), false, there(*h.Ours))
	}
	return append(out, netLine{"table inet " + machine.FirewallTable, r.Desired.Firewall.On, yes(r.Present.Firewall)})
}

func there(ours bool) string {
	if ours {
		return "yes"
	}
	return "yes (unmanaged)"
}

func yes(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

func prefixes(ps []netip.Prefix) string {
	var out []string
	for _, p := range ps {
		out = append(out, p.String())
	}
	return cmp.Or(strings.Join(out, " "), "none")
}
