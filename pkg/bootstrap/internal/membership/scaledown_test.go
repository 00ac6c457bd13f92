package membership

import (
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/member"
)

func TestResize(t *testing.T) {
	row := func(name string, role member.Role, phase member.Phase) member.Member {
		return member.Member{Inst: "inst-" + name, Name: name, Role: role, Phase: phase}
	}
	three := []member.Member{row("cp1", member.ControlPlane, member.Ready), row("cp2", member.ControlPlane, member.Ready),
		row("cp3", member.ControlPlane, member.Ready), row("w1", member.Worker, member.Ready)}
	off := append([]member.Member{row("cp0", member.ControlPlane, member.Waiting)}, three...)
	for _, test := range []struct {
		name string
		rows []member.Member
		k    int
		want string // part of the output; empty if none is expected
	}{
		{"unchanged", three, 3, ""},
		{"one more", three[1:], 3, "2 of 3 control planes exist: boot 1 server with user-data from `userdata render --join --ca sha256:aa`"},
		{"two more", three[:1], 3, "1 of 3 control planes exist: boot 2 servers with"},
		{"the last by name goes first", three, 1, "3 control planes exist, but the spec requires 1. The following control planes will leave automatically, one at a time: cp3, cp2. Each"},
		{"a server that is not ready goes first", off, 3, "one at a time: cp0 (not ready: if it is powered off, remove it with `bootstrap replace cp0`"},
	} {
		got := strings.Join(ResizeOutcome(test.rows, test.k, "sha256:aa"), "\n")
		if (test.want == "") != (got == "") || !strings.Contains(got, test.want) {
			t.Errorf("%s: %q; want %q", test.name, got, test.want)
		}
	}
	if got := SurplusControlPlanes(three, 5); len(got) > 0 {
		t.Errorf("%v are surplus although the cluster has too few control planes", got)
	}
}
