package faults

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/released"
	"github.com/mustermetal/muster/test/rig/machine"
)

// Servers of each release and of today side by side. The release forms a cluster. An
// operator pins today's agent, and when one control plane runs it, one server joins as the
// release has it and one as today's user-data have it. Then the release is pinned again,
// and then today's; in a short run a control plane is taken there and back by hand, as
// docs/runbook.md has it, and in a long one all follow automatically. A short run has only
// the newest release, so that CI does not get longer with each one.
func TestReleased(t *testing.T) {
	releases := released.All
	if testing.Short() {
		releases = releases[len(releases)-1:]
	}
	for _, release := range releases {
		t.Run(release.String(), func(t *testing.T) { sideBySide(t, release) })
	}
}

func sideBySide(t *testing.T, release released.Release) {
	cache, err := images.DefaultCache(os.Getenv("MUSTER_CACHE"))
	if err != nil {
		t.Fatal(err)
	}
	r := begin(t, 3, 3, "cp1", "cp2", "cp3", "w1", "w2")
	if !testing.Short() {
		r.ctx = t.Context() // each exchange takes half a minute
	}
	programs, err := release.Programs(t.Context(), cache, os.Stderr)
	r.must(err)
	former, today := filepath.Join(programs, "bootstrap"), os.Getenv("MUSTER_AGENT")
	image, err := r.bake(r.ctx, former)
	r.must(err)
	founders := []string{"cp1", "cp2", "cp3"}
	data := r.renderedBy(filepath.Join(programs, "userdata"))
	for _, name := range founders {
		r.by[name].image = image
		r.by[name].SetUserData(data)
	}
	r.on(founders...)
	r.formed(founders...)

	ca := r.sealedCA("cp1")
	r.by["w1"].image = image
	r.by["w1"].SetUserData(r.renderedBy(filepath.Join(programs, "userdata"), "--join", "--ca", ca))
	joining := r.plan
	joining.Join = ca
	data, err = joining.Render()
	r.must(err)
	r.by["w2"].SetUserData(data)

	now := r.pinProgram("cp1", today)
	r.runs("cp1", now)
	r.on("w1", "w2")
	r.together(ca)

	then := r.pinProgram("cp1", former)
	if now == then {
		t.Fatalf("%s is the release's own agent: nothing was exchanged", today)
	}
	r.runs("w2", then) // by today's agent, which came with the server
	r.byHand("cp1", former, then)
	r.together(ca)

	r.pinProgram("cp1", today)
	r.byHand("cp1", today, now)
	r.together(ca)
	if !testing.Short() {
		r.upgraded(now, "")
		r.pinProgram("cp1", former)
		r.upgraded(then, "")
		r.together(ca)
	}
	r.understood()
}

// together waits until all servers are ready in the cluster with that authority and each
// has the answer of every other one.
func (r *trial) together(ca string) {
	r.Helper()
	r.formed()
	for _, s := range r.those() {
		var missing string
		err := machine.Poll(r.ctx, s.Name+" hears every server", func() bool {
			list, err := s.All(r.ctx)
			missing = fmt.Sprint(err)
			if err != nil || len(list) != len(r.plan.Names) {
				return false
			}
			for _, one := range list {
				if one.Time.IsZero() || one.Phase != member.Ready || one.Decree.CAHash != ca {
					missing = fmt.Sprintf("of %s: phase %s, cluster %s, answered at %s", one.Name, one.Phase, one.Decree.CAHash, one.Time)
					return false
				}
			}
			return true
		})
		if err != nil {
			r.Fatalf("%v; it says %s", err, missing)
		}
	}
}

// misunderstandings are what a server logs that reads what it does not know, or refuses
// another one for what it is. They cover the wording of every release.
const misunderstandings = `unknown field|no valid JSON|not valid JSON|cannot unmarshal|invalid character|has version|unsupported version|version [0-9]+(, expected|, but this| is not supported)|requires version|run different agents|running different agent versions|bad certificate|unknown authority|is not believed|panic:`

// understood looks through the journals of all servers, of both releases.
func (r *trial) understood() {
	r.Helper()
	for _, s := range r.those() {
		out, err := s.Journal(r.ctx, "--output=cat")
		r.must(err)
		if !strings.Contains(out, "phase=ready") {
			r.Errorf("the journal of %s does not say that it was ready", s.Name)
		}
		for line := range strings.Lines(out) {
			if regexp.MustCompile(misunderstandings).MatchString(line) {
				r.Errorf("%s: %s", s.Name, line)
			}
		}
	}
}

// byHand exchanges one server's agent as docs/runbook.md has it.
func (r *trial) byHand(name, program, sum string) {
	r.Helper()
	lines, err := released.ByHand()
	r.must(err)
	r.lay(name, program, "root/bootstrap_linux_amd64")
	r.operate(name, "sh", "-ec", "cd /root\n"+lines)
	r.runs(name, sum)
}

// renderedBy is the user-data that a userdata program makes of the plan's cluster file.
func (r *trial) renderedBy(program string, args ...string) []byte {
	r.Helper()
	file, err := r.plan.File()
	r.must(err)
	dir := r.TempDir()
	r.must(os.WriteFile(filepath.Join(dir, "cluster.yaml"), file, 0o600))
	r.must(os.WriteFile(filepath.Join(dir, "faults.secret"), []byte(r.plan.Secret.Reveal()+"\n"), 0o600))
	cmd := exec.CommandContext(r.ctx, program, append([]string{"render"}, args...)...)
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	data, err := cmd.Output()
	r.must(err)
	return data
}

// pinProgram lays a program down on all servers that are on, and pins it.
func (r *trial) pinProgram(on, program string) (sum string) {
	r.Helper()
	for _, s := range r.those() {
		if s.IsOn() {
			r.lay(s.Name, program, "opt/next")
		}
	}
	return r.pinAgent(on, "test -s /opt/next")
}

// lay copies a program of this machine to a place on a server.
func (r *trial) lay(on, program, to string) {
	r.Helper()
	b, err := os.ReadFile(program)
	r.must(err)
	r.must(machine.ReplaceFile(filepath.Join(r.by[on].path("root"), to), b, 0o755))
}

// runs waits until a server's own program is that one.
func (r *trial) runs(name, sum string) {
	r.Helper()
	r.until(name, "it runs the agent "+sum, func(s member.Status) bool { return s.Agent.SHA256 == sum })
}
