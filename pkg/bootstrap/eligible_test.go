package bootstrap

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/member"
)

// Of more eligible servers than there are places those behind different switches
// become control planes, whoever leads, and the others say what they are.
func TestControlPlanesSpread(t *testing.T) {
	for _, switches := range []string{"aaabc", "bcaaa", "aabbc", "abcab", "aaaaa", "-aab-"} {
		t.Run(switches, func(t *testing.T) {
			inWorld(t, 5, 0, func(t *testing.T, w *world) {
				w.cluster.Spec.Servers.ControlPlanes = 3
				names := []string{"cp1", "cp2", "cp3", "cp4", "cp5"}
				for i, name := range names {
					w.named(name).device.Switch = strings.Trim(switches[i:i+1], "-")
				}
				w.boot(names...)
				w.formed(5*time.Minute, names...)
				load, planes := map[string]int{}, 0
				for _, name := range names {
					if w.status(name).Role == member.ControlPlane {
						planes++
						load[w.named(name).device.Switch]++
					}
				}
				if planes != 3 {
					t.Errorf("%d control planes", planes)
				}
				if different := map[string]int{"aaabc": 3, "bcaaa": 3, "aabbc": 3, "abcab": 3, "aaaaa": 1}[switches]; different > 0 && len(load) != different {
					t.Errorf("control planes are behind %v", load)
				}
			})
		})
	}
}

func newRoles(now func() time.Time) *roleServer {
	return &roleServer{session: newSession(sessionDeps{Log: slog.New(slog.DiscardHandler), Now: now})}
}

// listGossip is a roll call that stands still.
type listGossip []Peer

func (l listGossip) Peers() []Peer            { return l }
func (l listGossip) Changes() <-chan struct{} { return nil }
func (l listGossip) SetFlags(Flags)           {}

// A server gives way for some seconds only: one in sight may never ask.
func TestGiveWayEnds(t *testing.T) {
	now := time.Unix(0, 0)
	roles := newRoles(func() time.Time { return now })
	roles.cluster.Spec.Servers.ControlPlanes = 3
	may := Flags{Eligible: true}
	peers := listGossip{{Inst: "1", Switch: "a", Flags: may}, {Inst: "2", Switch: "a", Flags: may}, {Inst: "3", Switch: "b", Flags: may}, {Inst: "4", Switch: "c", Flags: may}}
	roles.fabric.Gossip = peers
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
	for i, f := range []Flags{{}, {Eligible: true, Joining: true}} { // workers, and servers that join, have no claim
		roles.claims.since = nil
		roles.fabric.Gossip = append(slices.Clone(peers[:2]), Peer{Inst: "3", Switch: "b", Flags: f}, Peer{Inst: "4", Switch: "c", Flags: f})
		if err := asks("2"); err != nil {
			t.Errorf("case %d: %v", i, err)
		}
	}
}

// Fewer eligible servers than places: a formed cluster says so, until one is in sight.
func TestLacking(t *testing.T) {
	spec := cluster.Spec{Servers: cluster.Servers{ControlPlanes: 3, Eligible: cluster.Eligible{Tag: "muster-role"}}}
	rows := []member.Member{{Inst: "1", Role: member.ControlPlane}, {Inst: "2", Role: member.ControlPlane}, {Inst: "3", Role: member.Worker}}
	inSight := []Peer{{Inst: "1", Flags: Flags{Eligible: true}}, {Inst: "2", Flags: Flags{Eligible: true}}, {Inst: "3"}}
	got := lacking(spec, rows, inSight)
	want := "2 of 3 control planes: no other visible server may become one; spec.servers.eligible selects servers with the tag muster-role, or muster-role=control-plane; boot such a server, and it becomes a control plane"
	if len(got) != 1 || got[0].Problem != want {
		t.Errorf("it says %+v", got)
	}
	if got := lacking(spec, rows, append(inSight, Peer{Inst: "4", Flags: Flags{Eligible: true}})); got != nil {
		t.Errorf("one more is in sight: %+v", got)
	}
	rows[2].Role = member.ControlPlane
	if got := lacking(spec, rows, inSight); got != nil {
		t.Errorf("all places are taken: %+v", got)
	}
}

// An eligible rule that selects nobody: each server says what it lacks.
func TestNobodyEligible(t *testing.T) {
	roles := newRoles(time.Now)
	roles.cluster.Spec.Servers.Eligible.Tag = "muster-rolle"
	roles.self.Device.Tags = []string{"muster-role=control-plane", "rack1"}
	roles.fabric.Gossip = listGossip{{Inst: "1"}, {Inst: "2"}}
	forming := member.Status{Decree: member.Decree{State: "forming", Votes: 3, Quorum: 3}}
	want := "this server may not become a control plane: spec.servers.eligible selects servers with the tag muster-rolle, or muster-rolle=control-plane, and its tags are muster-role=control-plane, rack1"
	if got := roles.eligibleProblems(forming); !slices.Equal(got, []string{want}) {
		t.Errorf("it says %q", got)
	}
	early := forming
	early.Decree.Votes = 2
	if got := roles.eligibleProblems(early); got != nil {
		t.Errorf("while others may come: %q", got)
	}
	roles.fabric.Gossip = listGossip{{Inst: "1", Flags: Flags{Eligible: true}}, {Inst: "2"}}
	if got := roles.eligibleProblems(forming); got != nil {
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
