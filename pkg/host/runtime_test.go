package host

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

// runtimeNode is a node whose spec pins a new containerd and new CNI plugins. A program's file holds its version.
type runtimeNode struct {
	*machine
	host   *Host
	mirror *mirror
	broken bool // pods do not start with the new containerd
	power  int  // the number of steps until the power fails; 0 for never
}

func newRuntimeNode(t *testing.T) *runtimeNode {
	h, m, a := lockedHost(t)
	n := &runtimeNode{machine: m, host: h, mirror: a}
	n.boot()
	h.Formed = func() bool { return true }
	h.Cluster.Runtime = []cluster.Pin{{Name: "containerd", Version: "v2.3.99", AMD64: digest("a")}, {Name: cniPlugins, Version: "v1.9.99", AMD64: digest("b")}}
	h.Units = n
	h.Write = func(path string, data []byte, perm fs.FileMode) error {
		n.step()
		defer n.step()
		return os.WriteFile(path, data, perm)
	}
	h.Run = func(ctx context.Context, name string, args ...string) ([]byte, error) {
		if name == "/bin/sh" {
			return os.ReadFile(m.path(args[2]))
		} else if args[0] == "--version" {
			return os.ReadFile(m.path(name))
		}
		return m.run(ctx, name, args...)
	}
	return n
}

var errPowerLoss = errors.New("power loss")

func (n *runtimeNode) step() {
	if n.power--; n.power == 0 {
		panic(errPowerLoss)
	}
}

func (n *runtimeNode) Restart(ctx context.Context, unit string) error {
	n.step()
	return n.machine.Restart(ctx, unit)
}

func (n *runtimeNode) Check(context.Context) error { return nil }

func (n *runtimeNode) Run(context.Context) error {
	if n.step(); n.broken && n.programs()["/usr/local/bin/containerd"] == "containerd v2.3.99" {
		return errors.New("new pods fail to start")
	}
	return nil
}

func (n *runtimeNode) boot() {
	n.t.Helper()
	if err := n.host.Prepare(n.t.Context(), func(member.Preparation) {}); err != nil {
		n.t.Fatal(err)
	}
}

func (n *runtimeNode) programs() map[string]string {
	all := map[string]string{}
	for _, dir := range n.host.runtimeDirs() {
		entries, _ := os.ReadDir(n.path(dir))
		for _, e := range entries {
			data, _ := os.ReadFile(n.path(dir + "/" + e.Name()))
			all[dir+"/"+e.Name()] = string(data)
		}
	}
	return all
}

func (n *runtimeNode) plan() member.RuntimePlan {
	n.t.Helper()
	todo, err := (&Runtime{Host: n.host}).Plan(n.t.Context())
	if err != nil {
		n.t.Fatal(err)
	}
	return todo
}

// upgrade does what is pending, and reports whether the power failed, which it does after that many steps.
func (n *runtimeNode) upgrade(steps int) (interrupted bool) {
	defer func() {
		if interrupted = n.power == 0 && steps > 0; interrupted {
			_ = recover()
		}
		n.power = 0
	}()
	n.power = steps
	if todo := n.plan(); todo.Target != "" && todo.Failure == "" {
		if err := (&Runtime{Host: n.host, Trial: n}).Upgrade(n.t.Context(), func(string) {}); err != nil {
			n.t.Fatal(err)
		}
	}
	return false
}

func TestRuntimeUpgradeSurvivesPowerLoss(t *testing.T) {
	for _, broken := range []bool{false, true} {
		for steps, interrupted := 1, true; interrupted && !t.Failed(); steps++ {
			n, at := newRuntimeNode(t), fmt.Sprintf("broken %t, power loss at step %d", broken, steps)
			old, want, wantPlan := n.programs(), n.programs(), n.plan()
			if n.broken, wantPlan.Failure = broken, "new pods fail to start"; !broken {
				wantPlan = member.RuntimePlan{}
				for _, f := range n.host.filesOf("containerd") {
					want[f] = "containerd v2.3.99"
				}
				for _, f := range []string{"loopback", "bridge", "host-local", "portmap"} {
					want[layout.CNIBinDir+"/"+f] = "cni-plugins v1.9.99"
				}
			}
			interrupted = n.upgrade(steps)
			n.boot()
			if got := n.programs(); !cmp.Equal(got, old) && !cmp.Equal(got, want) {
				t.Errorf("%s: the server booted with %v", at, got)
			}
			n.upgrade(0)
			n.boot() // the user-data's older pins must not come back
			if diff := cmp.Diff(want, n.programs()) + cmp.Diff(wantPlan, n.plan()); diff != "" {
				t.Errorf("%s:\n%s", at, diff)
			}
		}
	}
}

func TestRuntimeFollowsTheLockFile(t *testing.T) {
	n := newRuntimeNode(t)
	next := n.host.Cluster.Runtime
	expect := func(pins []cluster.Pin, target, failure string) {
		t.Helper()
		n.host.Cluster.Runtime = pins
		if got := n.plan(); got != (member.RuntimePlan{Target: target, Failure: failure}) {
			t.Fatalf("got %+v, want %q and %q", got, target, failure)
		}
	}
	const both = "containerd v2.3.99, cni-plugins v1.9.99"
	whole := n.mirror.files["containerd"]
	n.mirror.files["containerd"], n.calls = whole[:2], nil
	n.upgrade(0)
	expect(next, both, "the containerd artifact does not contain ctr")
	expect(locked(), "", "")
	expect(next[1:], "cni-plugins v1.9.99", "")
	if n.upgrade(0); len(n.calls) > 0 {
		t.Errorf("containerd did not change, but: %v", n.calls)
	}
	n.mirror.files["containerd"] = whole
	expect(next, "containerd v2.3.99", "")
	if n.upgrade(0); !slices.Equal(n.calls, []string{"restart containerd.service"}) {
		t.Errorf("got %v, want one restart", n.calls)
	}
	expect(nil, "", "")
	expect(locked(), "containerd "+cluster.DefaultVersions().Containerd+", cni-plugins "+cluster.DefaultVersions().CNIPlugins, "")
}

func TestRuntimeThatCrashesTheServerIsGivenUp(t *testing.T) {
	n := newRuntimeNode(t)
	for range maxAttempts + 1 {
		n.upgrade(6)
		n.boot()
	}
	if got := n.plan().Failure; !strings.Contains(got, "each of 3 attempts") {
		t.Errorf("got %q", got)
	}
}

func TestProgramVersions(t *testing.T) {
	for out, want := range map[string]string{
		"containerd github.com/containerd/containerd/v2 v2.3.8 0123abc\n":               "v2.3.8",
		"runc version 1.1.15+ds1\nspec: 1.2.0\n":                                        "v1.1.15",
		"runc version 1.5.0-rc.2\n":                                                     "v1.5.0-rc.2",
		"CNI loopback plugin v1.9.1\n":                                                  "v1.9.1",
		"CNI loopback plugin version unknown\nCNI protocol versions supported: 0.1.0\n": "",
	} {
		h := Host{Run: func(context.Context, string, ...string) ([]byte, error) { return []byte(out), nil }}
		if got, _ := h.versionOf(t.Context(), "program"); got != want {
			t.Errorf("%q: got %q, want %q", out, got, want)
		}
	}
}
