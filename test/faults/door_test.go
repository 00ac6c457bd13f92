package faults

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/pkg/invitation"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/released"
	"github.com/mustermetal/muster/test/rig/machine"
	"github.com/mustermetal/muster/test/softtpm"
)

var inviteKey = strings.Repeat("A", 43) + "="

// closedDoor is spec.servers.enrol for inviteKey.
func closedDoor() string {
	public, _ := invitation.Public(inviteKey) // it is a key
	return `{by: known, inviters: ["` + public + `"]}`
}

func beginClosed(t *testing.T, expect, controlPlanes int, names ...string) *trial {
	t.Helper()
	plan, err := NewPlan(expect, controlPlanes, names...)
	if err != nil {
		t.Fatal(err)
	}
	plan.Enrol = closedDoor()
	r := beginPlan(t, newSeed(t), plan)
	r.ctx = t.Context()
	return r
}

// invited is the plan of a joining server with an invitation for one.
func (r *trial) invited(id byte, valid time.Duration) Plan {
	r.Helper()
	p := r.plan
	p.Join = r.sealedCA("cp1")
	var err error
	p.Invitation, err = invitation.Invitation{ID: [8]byte{id}, Until: time.Now().Add(valid).Unix(), Servers: 1}.Sign(inviteKey, invitation.Cluster{SpecID: p.ID, CA: p.Join})
	r.must(err)
	return p
}

// bootWith switches a server on with the user-data of another plan.
func (r *trial) bootWith(name string, p Plan) {
	r.Helper()
	data, err := p.Render()
	r.must(err)
	r.by[name].SetUserData(data)
	r.on(name)
}

// keys waits until servers have the member key of the agent CA with that number.
func (r *trial) keys(ca int, names ...string) {
	r.Helper()
	for _, name := range names {
		r.until(name, "it has the member key", func(s member.Status) bool {
			return s.Door != nil && s.Door.Keys.Closed && s.Door.Keys.CA == ca && s.Door.Keys.Step == member.KeysSettled
		})
	}
}

// knocks waits until a server and a control plane say that it waits, and returns its fingerprint.
func (r *trial) knocks(name, why string) (fingerprint string) {
	r.Helper()
	r.said(name, "is waiting for approval", why)
	own, err := r.by[name].Exec(r.ctx, "sh", "-c", "bootstrap status; test ! -e /var/lib/muster/pki/agent.crt")
	r.must(err)
	fingerprint = regexp.MustCompile(`[0-9a-f]{4}(-[0-9a-f]{4}){4}`).FindString(strings.ReplaceAll(own, r.plan.ID, ""))
	var told string
	if err := machine.Poll(r.ctx, "cp1 names who knocks", func() bool {
		told, _ = r.by["cp1"].Exec(r.ctx, "bootstrap", "status")
		return strings.Contains(told, fingerprint)
	}); err != nil || fingerprint == "" {
		r.Fatalf("%s says\n%s\nand cp1\n%s", name, own, told)
	}
	r.Logf("%s# bootstrap status\n%s", name, own)
	return fingerprint
}

func (r *trial) powerCut(names ...string) {
	r.Helper()
	for _, s := range r.those(names...) {
		r.must(s.PowerLoss(r.ctx))
	}
}

// Behind a closed door: a late founding server, an invitation, an approval, a power cut of all.
func TestDoor(t *testing.T) {
	r := beginClosed(t, 4, 1, "cp1", "w1", "w2", "w3", "w4", "late")
	r.on("cp1", "w1", "w2")
	r.formed("cp1", "w1", "w2")
	r.keys(0, "cp1", "w1", "w2")
	r.on("late")
	r.bootWith("w3", r.invited(1, time.Hour))
	r.formed("cp1", "w1", "w2", "w3", "late")
	r.bootWith("w4", r.invited(1, time.Hour))
	fingerprint := r.knocks("w4", "the invitation has reached its limit")
	if out := r.operate("cp1", "bootstrap", "status"); !strings.Contains(out, "Join policy is closed") || !strings.Contains(out, "w4 ("+r.by["w4"].Address.String()) {
		t.Error("status does not say that the door is closed, and who knocks")
	}
	r.operate("cp1", "bootstrap", "approve", fingerprint, "--yes")
	r.formed()
	r.powerCut()
	r.on()
	r.together(r.sealedCA("cp1"))
	r.keys(0, r.plan.Names...)
}

// A day after the cluster has formed, a server with the whole user-data asks in ten ways, while a
// control plane's place is free, and again when it is taken.
func TestTenWays(t *testing.T) {
	variation(t)
	members := []string{"cp1", "cp2", "w1"}
	r := beginClosed(t, 4, 3, "cp1", "cp2", "w1", "cp3", "w2", "cp9", "w9")
	r.on(members...)
	r.formed(members...)
	r.keys(0, members...)
	r.api("/api/v1/namespaces/kube-system", "-X", "PATCH", "--data", fmt.Sprintf(`{"metadata": {"creationTimestamp": %q}}`, time.Now().Add(-24*time.Hour).UTC().Format(time.RFC3339)))
	r.powerCut(members...) // the agents read that once
	r.on(members...)
	r.bootWith("w2", r.invited(1, time.Hour))
	members = append(members, "w2")
	r.formed(members...)

	joining, damaged, named := r.plan, r.invited(2, time.Hour), r.plan
	joining.Join, damaged.Invitation = damaged.Join, "B"+damaged.Invitation[1:]
	named.Names, named.CallsItself = slices.Replace(slices.Clone(named.Names), 1, 3, "a", "b"), map[string]string{"cp9": "cp2", "w9": "w1"}
	ways := []struct {
		on, hardwareOf, why string
		plan                Plan
	}{
		{"cp9", "", "admission of founding servers expired on", r.plan},
		{"w9", "", "admission of founding servers expired on", r.plan},
		{"cp9", "", "admission of founding servers expired on", named},
		{"cp9", "cp2", "no TPM was recorded", named},
		{"w9", "w1", "which had a different address", named},
		{"cp9", "w1", "has a different hostname", r.plan},
		{"cp9", "", "the server has no invitation", joining},
		{"cp9", "", "the invitation has reached its limit", r.invited(1, time.Hour)},
		{"cp9", "", "the invitation expired", r.invited(3, -time.Second)},
		{"cp9", "", "not signed by a key in", damaged},
	}
	for round := range 2 {
		for _, way := range ways {
			s := r.by[way.on]
			if s.Hardware = hardwareOf(s.Index); way.hardwareOf != "" { // one switch has a MAC address once
				r.powerCut(way.hardwareOf)
				s.Hardware = r.by[way.hardwareOf].Hardware
			}
			r.bootWith(way.on, way.plan)
			if way.hardwareOf == "cp2" && round == 0 { // one of two has no directory, and decides nothing
				r.said(way.on, "directory")
			} else {
				r.knocks(way.on, way.why)
			}
			if r.must(s.Wipe(r.ctx)); way.hardwareOf != "" {
				r.on(way.hardwareOf)
				r.formed(members...)
			}
		}
		if round == 0 {
			r.bootWith("cp3", r.invited(4, time.Hour))
			members = append(members, "cp3")
			r.formed(members...)
		}
	}
	if lines, err := r.Ledger(); err != nil || len(Joined(lines)) != len(members) {
		t.Errorf("these joined: %v (%v)", Joined(lines), err)
	}
}

// A control plane with a TPM and a worker without one are reinstalled and come back by themselves;
// with another TPM the control plane does not. Listed hardware proves its TPM, too.
func TestTPM(t *testing.T) {
	variation(t)
	members := []string{"cp1", "cp2", "cp3", "w1"}
	r := beginClosed(t, 4, 3, "cp1", "cp2", "cp3", "w1", "w2")
	own, other := softtpm.Start(t), softtpm.Start(t)
	r.by["cp3"].TPM, r.by["w2"].TPM = own, softtpm.Start(t)
	r.on(members...)
	r.formed(members...)
	r.keys(0, members...)
	r.on("w2")
	r.knocks("w2", "its hardware is unknown")
	r.plan.Enrol = `{by: known, hardware: ["` + strings.TrimSpace(r.operate("w2", "bootstrap", "tpm")) + `"]}`
	r.apply("cp1")
	r.formed()

	for _, name := range []string{"cp3", "w1"} {
		r.must(r.by[name].Wipe(r.ctx))
	}
	r.by["cp3"].TPM = other
	r.on("cp3", "w1")
	r.knocks("cp3", "did not present the TPM recorded for cp3")
	r.must(r.by["cp3"].Wipe(r.ctx))
	r.by["cp3"].TPM = own
	r.on("cp3")
	r.together(r.sealedCA("cp1"))
}

// The agent CA is replaced while a worker is off. It comes back, and a control plane that joins
// later signs with the new one.
func TestRotateAgentCA(t *testing.T) {
	variation(t)
	awake := []string{"cp1", "cp2", "w1"}
	r := beginClosed(t, 5, 3, "cp1", "cp2", "w1", "w2", "cp3")
	r.on("cp1", "cp2", "w1", "w2")
	r.formed("cp1", "cp2", "w1", "w2")
	r.keys(0, "cp1", "cp2", "w1", "w2")
	r.powerCut("w2")
	r.operate("cp2", "bootstrap", "rotate", "agent-ca", "--yes")
	r.operate("cp2", "bootstrap", "status")
	r.keys(1, awake...)
	r.on("w2", "cp3")
	ca := r.sealedCA("cp1")
	r.together(ca)
	r.keys(1, r.plan.Names...)
	r.powerCut()
	r.on()
	r.together(ca)
	r.must(machine.Poll(r.ctx, "the directory of cp3 takes the order", func() bool {
		_, err := r.by["cp3"].Exec(r.ctx, "bootstrap", "rotate", "agent-ca", "--yes")
		return err == nil
	}))
	r.keys(2, r.plan.Names...)
	r.together(ca)
}

// A cluster of each release gets today's agent and is closed by an apply, while one worker is off.
// It comes back; a new server of the release waits for approval.
func TestCloseReleased(t *testing.T) {
	variation(t)
	for _, release := range released.All {
		t.Run(release.String(), func(t *testing.T) { closeReleased(t, release) })
	}
}

func closeReleased(t *testing.T, release released.Release) {
	cache, err := images.DefaultCache(os.Getenv("MUSTER_CACHE"))
	if err != nil {
		t.Fatal(err)
	}
	r := begin(t, 3, 1, "cp1", "w1", "w2", "w3")
	r.ctx = t.Context()
	programs, err := release.Programs(t.Context(), cache, os.Stderr)
	r.must(err)
	image, err := r.bake(r.ctx, filepath.Join(programs, "bootstrap"))
	r.must(err)
	data := r.renderedBy(filepath.Join(programs, "userdata"))
	for _, s := range r.those() {
		s.image = image
		s.SetUserData(data)
	}
	r.on("cp1", "w1", "w2")
	r.formed("cp1", "w1", "w2")
	ca := r.sealedCA("cp1")
	r.by["w3"].SetUserData(r.renderedBy(filepath.Join(programs, "userdata"), "--join", "--ca", ca))
	today := r.pinProgram("cp1", os.Getenv("MUSTER_AGENT"))
	for _, name := range []string{"cp1", "w1", "w2"} {
		r.until(name, "it runs today's agent", func(s member.Status) bool { return s.Agent.SHA256 == today && s.Agent.State == "" })
	}
	if out := r.operate("cp1", "bootstrap", "status"); !strings.Contains(out, "Join policy is open") {
		t.Error("status does not say that the door is open")
	}
	r.powerCut("w2")
	r.plan.Enrol = closedDoor()
	r.apply("cp1")
	r.keys(0, "cp1", "w1")

	r.on("w2", "w3")
	r.operate("cp1", "bootstrap", "approve", r.knocks("w3", "the server has no invitation"), "--yes")
	r.together(ca)
	r.keys(0, "w2", "w3") // once they have exchanged their agents
}
