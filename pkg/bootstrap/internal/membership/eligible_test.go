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

func TestWaitsForOtherSwitch(t *testing.T) {
	// Each letter is a switch; "-" is an unknown switch.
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
		{"no other candidate", "a", "", "a", 2, false},
		{"one behind another switch, two slots", "a", "b", "a", 2, false},
		{"one behind another switch, one slot", "a", "b", "a", 1, true},
		{"two behind another switch: only one has priority", "a", "b b", "a", 2, false},
		{"behind two other switches", "a", "b c", "a", 2, true},
		{"itself behind another switch", "b", "a a c", "a", 2, false},
		{"the requester wins a tie", "b", "c", "a", 1, false},
		{"all behind one switch", "a", "a a a", "a", 2, false},
		{"its own is unknown", "-", "b c", "a", 2, false},
		{"theirs are unknown", "a", "- -", "a", 2, false},
		{"holders are unknown", "a", "b", "- -", 1, false},
		{"no slot left", "a", "b", "a a a", 0, false},
		{"five slots over three switches", "a", "b b c", "a a", 3, true},
		{"five slots, four switches", "a", "b c d", "a", 4, false},
	} {
		asking := strings.Trim(row.asking, "-")
		if got := waitsForOtherSwitch(candidates{asking, list(row.others)}, list(row.taken), row.free); got != row.want {
			t.Errorf("%s: %v", row.name, got)
		}
	}
}

// In any order of claims, all slots are filled, and no switch has two more control planes than a
// switch that still has a candidate.
func TestSpread(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		switches := rapid.SampledFrom([]string{"a", "b", "c"})
		waiting := rapid.SliceOfN(switches, 1, 9).Draw(t, "eligible")
		places := rapid.SampledFrom([]int{1, 3, 5}).Draw(t, "places")
		var taken []string
		for turns := 0; len(taken) < places && len(waiting) > 0; turns++ {
			i := rapid.IntRange(0, len(waiting)-1).Draw(t, "asks")
			if turns < 1000 && waitsForOtherSwitch(candidates{waiting[i], slices.Delete(slices.Clone(waiting), i, i+1)}, taken, places-len(taken)) {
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

func newRoles(now func() time.Time) *RoleServer {
	return &RoleServer{Session: session.New(session.Deps{Log: slog.New(slog.DiscardHandler), Now: now})}
}

// listGossip is a gossip with a fixed list of peers.
type listGossip []seam.Peer

func (l listGossip) Peers() []seam.Peer       { return l }
func (l listGossip) Changes() <-chan struct{} { return nil }
func (l listGossip) SetFlags(seam.Flags)      {}

// A claim is deferred only for a limited time, because a reachable candidate may never claim a role.
func TestDeferredClaimTimesOut(t *testing.T) {
	now := time.Unix(0, 0)
	roles := newRoles(func() time.Time { return now })
	roles.Cluster.Spec.Servers.ControlPlanes = 3
	may := seam.Flags{Eligible: true}
	peers := listGossip{{Inst: "1", Switch: "a", Flags: may}, {Inst: "2", Switch: "a", Flags: may}, {Inst: "3", Switch: "b", Flags: may}, {Inst: "4", Switch: "c", Flags: may}}
	roles.Fabric.Gossip = peers
	rows := []member.Member{{Inst: "1", Role: member.ControlPlane}}
	claim := func(inst string) error {
		return roles.deferClaim(member.Claim{Inst: inst, Name: "cp" + inst}, rows)
	}
	if err := claim("3"); err != nil {
		t.Errorf("behind another switch: %v", err)
	}
	if err := claim("1"); err != nil {
		t.Errorf("a server with a row: %v", err)
	}
	if err := claim("2"); !errors.Is(err, agent.ErrNotReady) || !strings.Contains(err.Error(), "cp2 is eligible as a control plane, but servers behind other switches have priority, so that one switch failure cannot take down all control planes; the server will be assigned a role within 20s") {
		t.Errorf("behind the same switch: %v", err)
	}
	now = now.Add(spreadTimeout - time.Second)
	if err := claim("2"); err == nil || !strings.Contains(err.Error(), "within 1s") {
		t.Errorf("later: %v", err)
	}
	now = now.Add(time.Second)
	if err := claim("2"); err != nil {
		t.Errorf("after the timeout: %v", err)
	}
	for i, f := range []seam.Flags{{}, {Eligible: true, Joining: true}} { // ineligible and joining servers are not waited for
		roles.claims.since = nil
		roles.Fabric.Gossip = append(slices.Clone(peers[:2]), seam.Peer{Inst: "3", Switch: "b", Flags: f}, seam.Peer{Inst: "4", Switch: "c", Flags: f})
		if err := claim("2"); err != nil {
			t.Errorf("case %d: %v", i, err)
		}
	}
}

// A formed cluster reports missing control planes until an eligible server is reachable.
func TestMissingControlPlanes(t *testing.T) {
	spec := cluster.Spec{Servers: cluster.Servers{ControlPlanes: 3, Eligible: cluster.Eligible{Tag: "muster-role"}}}
	rows := []member.Member{{Inst: "1", Role: member.ControlPlane}, {Inst: "2", Role: member.ControlPlane}, {Inst: "3", Role: member.Worker}}
	reachable := []seam.Peer{{Inst: "1", Flags: seam.Flags{Eligible: true}}, {Inst: "2", Flags: seam.Flags{Eligible: true}}, {Inst: "3"}}
	got := MissingControlPlanes(spec, rows, reachable)
	want := "2 of 3 control planes: no other reachable server is eligible; spec.servers.eligible selects servers with the tag muster-role, or muster-role=control-plane; boot a matching server to add a control plane"
	if len(got) != 1 || got[0].Problem != want {
		t.Errorf("got %+v", got)
	}
	if got := MissingControlPlanes(spec, rows, append(reachable, seam.Peer{Inst: "4", Flags: seam.Flags{Eligible: true}})); got != nil {
		t.Errorf("another eligible server is reachable: %+v", got)
	}
	rows[2].Role = member.ControlPlane
	if got := MissingControlPlanes(spec, rows, reachable); got != nil {
		t.Errorf("all slots are filled: %+v", got)
	}
}

// If spec.servers.eligible selects no server, each server reports why it is not selected.
func TestNobodyEligible(t *testing.T) {
	roles := newRoles(time.Now)
	roles.Cluster.Spec.Servers.Eligible.Tag = "muster-rolle"
	roles.Self.Device.Tags = []string{"muster-role=control-plane", "rack1"}
	roles.Fabric.Gossip = listGossip{{Inst: "1"}, {Inst: "2"}}
	forming := member.Status{Decree: member.Decree{State: "forming", Votes: 3, Quorum: 3}}
	want := "not eligible as a control plane: spec.servers.eligible selects servers with the tag muster-rolle, or muster-rolle=control-plane, but this server's tags are muster-role=control-plane, rack1"
	if got := roles.EligibleProblems(forming); !slices.Equal(got, []string{want}) {
		t.Errorf("got %q", got)
	}
	early := forming
	early.Decree.Votes = 2
	if got := roles.EligibleProblems(early); got != nil {
		t.Errorf("before quorum: %q", got)
	}
	roles.Fabric.Gossip = listGossip{{Inst: "1", Flags: seam.Flags{Eligible: true}}, {Inst: "2"}}
	if got := roles.EligibleProblems(forming); got != nil {
		t.Errorf("one is eligible: %q", got)
	}
}

func TestWhyNotEligible(t *testing.T) {
	d := device.Device{Hostname: "cp-1.example.net", Tags: []string{"rack1", "muster-role=control-plane"}}
	bare := device.Device{Hostname: "w-1"}
	for name, row := range map[string]struct {
		by   cluster.Eligible
		d    device.Device
		want string
	}{
		"no tags":     {cluster.Eligible{Tag: "rack1"}, bare, "spec.servers.eligible selects servers with the tag rack1, or rack1=control-plane, but this server has no tags"},
		"unknown tag": {cluster.Eligible{Tag: "rack"}, d, "spec.servers.eligible selects servers with the tag rack, or rack=control-plane, but this server's tags are rack1, muster-role=control-plane"},
		"pattern":     {cluster.Eligible{Hostname: "cp-*"}, bare, "spec.servers.eligible selects hostnames matching cp-*, but this server's hostname is w-1"},
		"list":        {cluster.Eligible{List: []string{"cp-1.example.net", "cp-2"}}, bare, "spec.servers.eligible selects cp-1.example.net, cp-2, but this server's hostname is w-1"},
		"none":        {cluster.Eligible{None: true}, d, "spec.servers.eligible selects no server, because this server has worker user-data"},
	} {
		if got, want := whyNotEligible(row.by, row.d), "not eligible as a control plane: "+row.want; got != want {
			t.Errorf("%s: %s; want %s", name, got, want)
		}
	}
}

// The note on the role must not be shown later as the cause of an unrelated fault.
func TestRoleNoteEndsWithTheJoin(t *testing.T) {
	roles := newRoles(time.Now)
	roles.Self.Eligible = true
	status := member.Status{Member: member.Member{Role: member.Worker, Phase: member.Waiting}}
	if got := roles.EligibleProblems(status); len(got) != 1 {
		t.Errorf("before the join: got %q, want one note", got)
	}
	status.NodeCA = "sha256:cluster"
	if got := roles.EligibleProblems(status); got != nil {
		t.Errorf("after the join: got %q, want none", got)
	}
}
