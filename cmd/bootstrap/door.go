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

const tpmHelp = `bootstrap tpm prints the hash of the endorsement key of this server's TPM 2.0. In
spec.servers.enrol.hardware it admits this server, and no other, to a cluster whose door is
closed. The command needs neither the agent nor user-data, and stores nothing in the TPM.

Usage: bootstrap tpm [--device PATH]

Examples:
  bootstrap tpm                          # a line for spec.servers.enrol.hardware
  journalctl -u muster-tpm               # why the agent could not use the TPM

Exit codes: 0 done, 1 the TPM does not answer as expected, 64 wrong command line, 69 there is no
TPM, 77 not root.
`

var tpmCommand = cli.Command{
	Name: "tpm", Help: tpmHelp, Summary: "print the endorsement key of this server's TPM",
	Flags: func(set *flag.FlagSet) cli.Run {
		device := set.String("device", tpm.Device, "the `path` of the TPM")
		dir := set.String("for-agent", "", "answer the agent's request in this `directory` (muster-tpm.service)")
		return func(_ context.Context, s cli.Streams, _ []string) error {
			if *dir != "" {
				return machine.AnswerAgent(*device, *dir)
			}
			reply, err := tpm.Ask(*device, tpm.Request{})
			if errors.Is(err, fs.ErrNotExist) {
				return cli.Exit(cli.Unavailable, fmt.Errorf("there is no TPM at %s: enable it in the firmware, or admit this server by an invitation", *device))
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
	fmt.Fprintln(w, "door:", doorText(*door))
	if text := keysText(*door); text != "" {
		fmt.Fprintln(w, "keys:", text)
	}
	for _, s := range servers {
		if door.By == cluster.EnrolKnown && s.Role == member.ControlPlane && !s.Time.IsZero() && s.Door == nil {
			fmt.Fprintf(w, "WARNING: the agent of %s is of an earlier release, and admits whoever has the user-data: pin the new one with bootstrap apply\n", s.Name)
		}
	}
	writeAdmissions(w, servers)
	const most = 8 // a console has 24 lines
	for _, k := range knocks[:min(most, len(knocks))] {
		fmt.Fprintf(w, "%s (%s, hardware %s) waits for approval since %s, with the fingerprint %s: %s\n",
			cmp.Or(k.Name, "an agent of an earlier release"), k.Address, k.HW, k.Since.UTC().Format("Jan 2 15:04 UTC"), k.Fingerprint, oneLine(k.Why))
	}
	if len(knocks) > most {
		fmt.Fprintf(w, "At least %d more wait; bootstrap status -o json lists them.\n", len(knocks)-most)
	}
	if len(knocks) > 0 {
		fmt.Fprintln(w, "To admit one, compare the fingerprint with bootstrap status on that server, and run bootstrap approve FINGERPRINT on a control plane.")
	}
}

func doorText(d member.DoorStatus) string {
	switch {
	case d.By != cluster.EnrolKnown:
		return "open: whoever reads the user-data can still join; spec.servers.enrol.by: known closes it (docs/joining.md)"
	case !d.FoundingUntil.IsZero():
		return "closed, but the user-data still gets a free founding place until " + d.FoundingUntil.UTC().Format(time.DateTime) + " UTC"
	}
	return "closed: new servers need known hardware, an invitation or an approval"
}

func keysText(d member.DoorStatus) (text string) {
	switch k := d.Keys; {
	case k.Rotates:
		text = "the agent CA is being replaced"
	case k.Step == member.KeysSettled && d.Waiting == "":
		return ""
	case d.By == cluster.EnrolKnown:
		text = "gossip moves to the member key"
	default:
		text = "gossip moves back to the key of the secret"
	}
	if d.Keys.Step != member.KeysSettled {
		text += ", step " + string(d.Keys.Step)
	}
	if d.Waiting != "" {
		text += "; this waits for " + oneLine(d.Waiting)
	}
	return text
}
