package bootstrap

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/mustermetal/muster/pkg/member"
)

// Listeners outside hear of every phase once, in order, and last that a server is
// ready, or why it stopped.
func TestTellsOutside(t *testing.T) {
	inCluster(t, 1, 1, func(t *testing.T, w *world, _ []string) {
		for name, want := range map[string]struct{ first, last member.Notice }{
			"cp1": {member.Notice{State: "running", Code: 1001, Message: "/?: metadata"}, member.Notice{State: "succeeded", Code: 1009, Message: "/cp1: ready as control-plane"}},
			"w1":  {member.Notice{State: "running", Code: 1001, Message: "/?: metadata"}, member.Notice{State: "succeeded", Code: 1009, Message: "/w1: ready as worker"}},
		} {
			heard := w.named(name).outside.heard
			if len(heard) < 6 || heard[0] != want.first || heard[len(heard)-1] != want.last {
				t.Errorf("%s told %+v", name, heard)
			}
			if len(slices.Compact(slices.Clone(heard))) != len(heard) {
				t.Errorf("%s told something twice in a row: %+v", name, heard)
			}
			if !slices.ContainsFunc(heard, func(n member.Notice) bool { return n.Code == 1002 && n.Message == "/"+name+": roll-call" }) {
				t.Errorf("%s did not tell of the roll call: %+v", name, heard)
			}
			if aims := w.named(name).outside.aims; len(aims) != 1 || aims[0] != "http://10.0.0.1/events" {
				t.Errorf("%s aimed at %v", name, aims)
			}
		}
	})
}

func TestTellsOutsideWhyItStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var o outside
		a := quiet(Machine{Outward: &o})
		a.session.Board.Stop(errors.New("the disk is of another cluster"))
		if len(o.heard) != 1 || o.heard[0].State != "failed" || !strings.HasSuffix(o.heard[0].Message, "stopped: the disk is of another cluster") {
			t.Errorf("told %+v", o.heard)
		}
	})
}
