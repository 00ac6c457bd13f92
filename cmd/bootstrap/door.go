package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/machine"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/tpm"
)

const tpmHelp = `bootstrap tpm prints the hash of this server's TPM 2.0 endorsement key. Add the hash to
spec.servers.enrol.hardware to admit exactly this server to a cluster with a closed join policy.
The command does not require the agent or user-data, and stores nothing in the TPM.

Usage: bootstrap tpm [--device PATH]

Examples:
  bootstrap tpm                          # print an entry for spec.servers.enrol.hardware
  journalctl -u muster-tpm               # show why the agent could not use the TPM

Exit codes: 0 success, 1 unexpected response from the TPM, 64 usage error, 69 no TPM found,
77 not root.
`

var tpmCommand = cli.Command{
	Name: "tpm", Help: tpmHelp, Summary: "print the hash of this server's TPM endorsement key",
	Flags: func(set *flag.FlagSet) cli.Run {
		device := set.String("device", tpm.Device, "the `path` of the TPM device")
		dir := set.String("for-agent", "", "read the agent's TPM request from this `directory` (used by muster-tpm.service)")
		return func(_ context.Context, s cli.Streams, _ []string) error {
			if *dir != "" {
				return machine.AnswerAgent(*device, *dir)
			}
			reply, err := tpm.Ask(*device, tpm.Request{})
			if errors.Is(err, fs.ErrNotExist) {
				return cli.Exit(cli.Unavailable, fmt.Errorf("no TPM found at %s: enable it in the firmware, or admit this server with an invitation", *device))
			} else if err != nil {
				return coded(err)
			}
			_, err = fmt.Fprintln(s.Out, reply.Endorsement.Hash())
			return err
		}
	},
}

// writeDoor says who may join, as the control planes know it, and who knocks.
func writeDoor(w io.Writer, servers []member.Status) {
	var door *member.DoorStatus
	var knocks []member.Knock
	for _, s := range servers {
		if s.Role != member.ControlPlane || s.Door == nil || s.Door.By == "" || s.Decree.State != "sealed" {
			continue
		}
		door = cmp.Or(door, s.Door)
		for _, k := range s.Door.Knocks {
			if !slices.ContainsFunc(knocks, func(o member.Knock) bool { return o.Address == k.Address }) {
				knocks = append(knocks, k)
			}
		}
	}
	if door == nil {
		return
	}
	fmt.Fprintln(w, doorText(*door))
	if text := keysText(*door); text != "" {
		fmt.Fprintln(w, "key rotation:", text)
	}
	for _, s := range servers {
		if door.By == cluster.EnrolKnown && s.Role == member.ControlPlane && !s.Time.IsZero() && s.Door == nil {
			fmt.Fprintf(w, "WARNING: %s is running an older agent, which admits anyone with the user-data. Upgrade the agent with bootstrap apply.\n", s.Name)
		}
	}
	writeAdmissions(w, servers)
	const most = 8 // a console has 24 lines
	for _, k := range knocks[:min(most, len(knocks))] {
		fmt.Fprintf(w, "%s (%s, hardware %s) has been waiting for approval since %s, fingerprint %s: %s\n",
			cmp.Or(k.Name, "a server with an older agent"), k.Address, k.HW, k.Since.UTC().Format("Jan 2 15:04 UTC"), k.Fingerprint, oneLine(k.Why))
	}
	if len(knocks) > most {
		fmt.Fprintf(w, "At least %d more join requests are pending (see bootstrap status -o json).\n", len(knocks)-most)
	}
	if len(knocks) > 0 {
		fmt.Fprintln(w, "To admit a server, verify its fingerprint with bootstrap status on that server, then run bootstrap approve FINGERPRINT on a control plane.")
	}
}

func doorText(d member.DoorStatus) string {
	switch {
	case d.By != cluster.EnrolKnown:
		return "Join policy is open: anyone with the user-data can join. To close it, set spec.servers.enrol.by: known (docs/joining.md)."
	case !d.FoundingUntil.IsZero():
		return "Join policy is closed, but anyone with the user-data can join in place of a missing founding server until " + d.FoundingUntil.UTC().Format(time.DateTime) + " UTC."
	}
	return "Join policy is closed: new servers need known hardware, an invitation or approval."
}

func keysText(d member.DoorStatus) (text string) {
	switch k := d.Keys; {
	case k.Rotates:
		text = "replacing the agent CA"
	case k.Step == member.KeysSettled && d.Waiting == "":
		return ""
	case d.By == cluster.EnrolKnown:
		text = "switching gossip to the member key"
	default:
		text = "switching gossip back to the key derived from the cluster secret"
	}
	if d.Keys.Step != member.KeysSettled {
		text += " (step: " + string(d.Keys.Step) + ")"
	}
	if d.Waiting != "" {
		text += "; waiting for " + oneLine(d.Waiting)
	}
	return text
}
