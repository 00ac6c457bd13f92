package membership

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/member"
)

func TestGivesWay(t *testing.T) {
	// Switches are letters, - is unknown.
	list := func(text string) []string {
		out := strings.Fields(text)
		for i := range out {
			out[i] = strings.Trim(out[i], "-")
		}
		return out
	}
	for _, row := range []struct {
		name, asking, others, taken string
		free                        int
		want                        bool
	}{
		{"nobody else", "a", "", "a", 2, false},
		{"one behind another switch, two places", "a", "b", "a", 2, false},
		{"one behind another switch, one place", "a", "b", "a", 1, true},
		{"two behind another switch: one is as good", "a", "b b", "a", 2, false},
		{"behind two other switches", "a", "b c", "a", 2, true},
		{"itself behind another switch", "b", "a a c", "a", 2, false},
		{"equals: who asks comes first", "b", "c", "a", 1, false},
		{"all behind one switch", "a", "a a a", "a", 2, false},
		{"its own is unknown", "-", "b c", "a", 2, false},
		{"theirs are unknown", "a", "- -", "a", 2, false},
		{"holders are unknown", "a", "b", "- -", 1, false},
		{"no place left", "a", "b", "a a a", 0, false},
		{"five places over three switches", "a", "b b c", "a a", 3, true},
		{"five places, four switches", "a", "b c d", "a", 4, false},
	} {
		asking := strings.Trim(row.asking, "-")
		if got := waitsForOtherSwitch(applicants{asking, list(row.others)}, list(row.taken), row.free); got != row.want {
			t.Errorf("%s: %v", row.name, got)
		}
	}
}

// Whatever the order in which servers ask: all places are given, and no switch has
// two more control planes than another one with a server left.
func TestSpread(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		switches := rapid.SampledFrom([]string{"a", "b", "c"})
		waiting := rapid.SliceOfN(switches, 1, 9).Draw(t, "eligible")
		places := rapid.SampledFrom([]int{1, 3, 5}).Draw(t, "places")
		var taken []string
		for turns := 0; len(taken) < places && len(waiting) > 0; turns++ {
			i := rapid.IntRange(0, len(waiting)-1).Draw(t, "asks")
			if turns < 1000 && waitsForOtherSwitch(applicants{waiting[i], slices.Delete(slices.Clone(waiting), i, i+1)}, taken, places-len(taken)) {
				continue
			}
			taken = append(taken, waiting[i])
			waiting = slices.Delete(waiting, i, i+1)
		}
		load := map[string]int{}
		for _, s := range taken {
			load[s]++
		}
		for _, left := range waiting {
			for s, n := range load {
				if n > load[left]+1 {
					t.Fatalf("%s has %d control planes, %s has %d and a server left", s, n, left, load[left])
				}
			}
		}
	})
}

func newRoles(now func() time.Time) *roleServer {
	return &roleServer{Session: session.New(session.Deps{Log: slog.New(slog.DiscardHandler), Now: now})}
}

// listGossip is a roll call that stands still.
type listGossip []seam.Peer

func (l listGossip) Peers() []seam.Peer       { return l }
func (l listGossip) Changes() <-chan struct{} { return nil }
func (l listGossip) SetFlags(seam.Flags)      {}

// A server gives way for some seconds only: one in sight may never ask.
func TestGiveWayEnds(t *testing.T) {
	now := time.Unix(0, 0)
	roles := newRoles(func() time.Time { return now })
	roles.Cluster.Spec.Servers.ControlPlanes = 3
	may := seam.Flags{Eligible: true}
	peers := listGossip{{Inst: "1", Switch: "a", Flags: may}, {Inst: "2", Switch: "a", Flags: may}, {Inst: "3", Switch: "b", Flags: may}, {Inst: "4", Switch: "c", Flags: may}}
	roles.Fabric.Gossip = peers
	rows := []member.Member{{Inst: "1", Role: member.ControlPlane}}
	asks := func(inst string) error {
		return roles.giveWay(member.Claim{Inst: inst, Name: "cp" + inst}, rows)
	}
	if err := asks("3"); err != nil {
		t.Errorf("behind another switch: %v", err)
	}
	if err := asks("1"); err != nil {
		t.Errorf("a server with a row: %v", err)
	}
	if err := asks("2"); !errors.Is(err, agent.ErrNotReady) || !strings.Contains(err.Error(), "cp2 may become a control plane, but servers behind other switches come first, so that no switch takes down all control planes; if they do not ask, it gets a role within 20s") {
		t.Errorf("behind the same switch: %v", err)
	}
	now = now.Add(spreadPatience - time.Second)
	if err := asks("2"); err == nil || !strings.Contains(err.Error(), "within 1s") {
		t.Errorf("later: %v", err)
	}
	now = now.Add(time.Second)
	if err := asks("2"); err != nil {
		t.Errorf("at last: %v", err)
	}
	for i, f := range []seam.Flags{{}, {Eligible: true, Joining: true}} { // workers, and servers that join, have no claim
		roles.claims.since = nil
		roles.Fabric.Gossip = append(slices.Clone(peers[:2]), seam.Peer{Inst: "3", Switch: "b", Flags: f}, seam.Peer{Inst: "4", Switch: "c", Flags: f})
		if err := asks("2"); err != nil {
			t.Errorf("case %d: %v", i, err)
		}
	}
}

// Fewer eligible servers than places: a formed cluster says so, until one is in sight.
func TestLacking(t *testing.T) {
	spec := cluster.Spec{Servers: cluster.Servers{ControlPlanes: 3, Eligible: cluster.Eligible{Tag: "muster-role"}}}
	rows := []member.Member{{Inst: "1", Role: member.ControlPlane}, {Inst: "2", Role: member.ControlPlane}, {Inst: "3", Role: member.Worker}}
	inSight := []seam.Peer{{Inst: "1", Flags: seam.Flags{Eligible: true}}, {Inst: "2", Flags: seam.Flags{Eligible: true}}, {Inst: "3"}}
	got := MissingControlPlanes(spec, rows, inSight)
	want := "2 of 3 control planes: no other visible server may become one; spec.servers.eligible selects servers with the tag muster-role, or muster-role=control-plane; boot such a server, and it becomes a control plane"
	if len(got) != 1 || got[0].Problem != want {
		t.Errorf("it says %+v", got)
	}
	if got := MissingControlPlanes(spec, rows, append(inSight, seam.Peer{Inst: "4", Flags: seam.Flags{Eligible: true}})); got != nil {
		t.Errorf("one more is in sight: %+v", got)
	}
	rows[2].Role = member.ControlPlane
	if got := MissingControlPlanes(spec, rows, inSight); got != nil {
		t.Errorf("all places are taken: %+v", got)
	}
}

// An eligible rule that selects nobody: each server says what it lacks.
func TestNobodyEligible(t *testing.T) {
	roles := newRoles(time.Now)
	roles.Cluster.Spec.Servers.Eligible.Tag = "muster-rolle"
	roles.Self.Device.Tags = []string{"muster-role=control-plane", "rack1"}
	roles.Fabric.Gossip = listGossip{{Inst: "1"}, {Inst: "2"}}
	forming := member.Status{Decree: member.Decree{State: "forming", Votes: 3, Quorum: 3}}
	want := "this server may not become a control plane: spec.servers.eligible selects servers with the tag muster-rolle, or muster-rolle=control-plane, and its tags are muster-role=control-plane, rack1"
	if got := roles.EligibleProblems(forming); !slices.Equal(got, []string{want}) {
		t.Errorf("it says %q", got)
	}
	early := forming
	early.Decree.Votes = 2
	if got := roles.EligibleProblems(early); got != nil {
		t.Errorf("while others may come: %q", got)
	}
	roles.Fabric.Gossip = listGossip{{Inst: "1", Flags: seam.Flags{Eligible: true}}, {Inst: "2"}}
	if got := roles.EligibleProblems(forming); got != nil {
		t.Errorf("one is eligible: %q", got)
	}
}

// What a server is told that may not become a control plane.
func TestWhyNotEligible(t *testing.T) {
	d := device.Device{Hostname: "cp-1.example.net", Tags: []string{"rack1", "muster-role=control-plane"}}
	bare := device.Device{Hostname: "w-1"}
	for name, row := range map[string]struct {
		by   cluster.Eligible
		d    device.Device
		want string
	}{
		"no tags":     {cluster.Eligible{Tag: "rack1"}, bare, "spec.servers.eligible selects servers with the tag rack1, or rack1=control-plane, and it has no tags"},
		"unknown tag": {cluster.Eligible{Tag: "rack"}, d, "spec.servers.eligible selects servers with the tag rack, or rack=control-plane, and its tags are rack1, muster-role=control-plane"},
		"pattern":     {cluster.Eligible{Hostname: "cp-*"}, bare, "spec.servers.eligible selects hostnames like cp-*, and its hostname is w-1"},
		"list":        {cluster.Eligible{List: []string{"cp-1.example.net", "cp-2"}}, bare, "spec.servers.eligible selects cp-1.example.net, cp-2, and its hostname is w-1"},
		"none":        {cluster.Eligible{None: true}, d, "spec.servers.eligible selects no server, because its user-data is a worker's"},
	} {
		if got, want := whyNotEligible(row.by, row.d), "this server may not become a control plane: "+row.want; got != want {
			t.Errorf("%s: %s; want %s", name, got, want)
		}
	}
}
