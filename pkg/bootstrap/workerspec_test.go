package bootstrap

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/member"
)

// guarded is what an apply adds: an add-on with a Secret, a registry's password, and a
// pinned agent.
const (
	guarded = `  addons:
  - name: vault
    wait: [{rollout: daemonset/vault}]
    inline: |
      apiVersion: v1
      kind: Secret
      metadata: {name: vault}
      stringData: {key: for-control-planes}
  containerd: {extra: {io.containerd.cri.v1.images: {registry: {configs: {r.example.net: {auth: {password: for-all}}}}}}}
`
	pinnedProgram = "46707a5346707a5346707a5346707a5346707a5346707a5346707a5346707a53"
	pinning       = "  agent: {urls: [\"http://10.0.0.254/bootstrap-ARCH\"], sha256: {amd64: " + pinnedProgram + ", arm64: " + pinnedProgram + "}}\n"
)

// withWorker is a cluster of one control plane and a worker, w2.
func withWorker(t *testing.T) *world {
	t.Helper()
	w := newGrowing(t)
	w.add("w2", len(w.servers))
	w.named("w2").joinCA = w.named("cp1").caHash()
	w.boot("w2")
	w.formed(10*time.Minute, "cp1", "w2")
	return w
}

func (w *world) kept(name string) member.Spec {
	w.t.Helper()
	s := w.named(name)
	w.mu.Lock()
	defer w.mu.Unlock()
	return s.kept
}

// TestWorkersGetWhatTheyRunBy: of a new revision a worker gets what it runs by, takes it
// for the same revision as the control planes, and runs in peace.
func TestWorkersGetWhatTheyRunBy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := withWorker(t)
		defer w.shutdown()
		if _, err := w.apply("cp1", true, nil, "  network: {", guarded+"  network: {"); err != nil {
			t.Fatal(err)
		}
		w.pass(3 * time.Minute)
		whole, less := w.kept("cp1"), w.kept("w2")
		if less.Revision != 1 || strings.Contains(less.Text, "for-control-planes") || !strings.Contains(less.Text, "for-all") {
			t.Errorf("the worker keeps revision %d:\n%s", less.Revision, less.Text)
		}
		if whole.Revision != 1 || !strings.Contains(whole.Text, "for-control-planes") {
			t.Errorf("the control plane keeps revision %d:\n%s", whole.Revision, whole.Text)
		}
		if s := w.status("w2"); s.Spec != (member.SpecStatus{Revision: 1, Newest: 1, Tries: true, Tried: 1}) || s.Problem != "" || w.named("w2").starts > 3 {
			t.Errorf("after %d starts: %+v, %s", w.named("w2").starts, s.Spec, s.Problem)
		}
	})
}

// TestSpecForBothReleases: what a control plane answers to workers of this release and of
// the first one, which asks with the sum of what it keeps and takes another text of its
// revision for another history.
func TestSpecForBothReleases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := withWorker(t)
		defer w.shutdown()
		worker := agent.Caller{Inst: w.named("w2").inst}
		answer := func(r agent.SpecRequest) string {
			t.Helper()
			got, err := w.named("cp1").server().Spec(t.Context(), worker, r)
			switch {
			case err != nil:
				t.Fatal(err)
			case got.Text == "":
				return "the same"
			case strings.Contains(got.Text, "for-control-planes"):
				return "whole"
			}
			return "narrow"
		}
		apply := func(changes string) {
			t.Helper()
			if _, err := w.apply("cp1", true, nil, "  network: {", changes+"  network: {"); err != nil {
				t.Fatal(err)
			}
			w.pass(3 * time.Minute)
		}
		apply(guarded)
		if got := answer(agent.SpecRequest{}) + ", " + answer(agent.SpecRequest{Narrow: true}); got != "whole, narrow" {
			t.Errorf("no agent is pinned: %s", got)
		}
		apply(guarded + pinning)
		if got := answer(agent.SpecRequest{}) + ", " + answer(agent.SpecRequest{Narrow: true}); got != "whole, whole" {
			t.Errorf("another agent is pinned, perhaps the first release's: %s", got)
		}
		whole := w.kept("w2")
		if !strings.Contains(whole.Text, "for-control-planes") {
			t.Fatal("the worker has no whole spec while agents are exchanged")
		}
		w.pin(func(p *shelf) { p.running["cp1"] = pinnedProgram })
		if got := answer(agent.SpecRequest{}) + ", " + answer(agent.SpecRequest{Narrow: true}); got != "narrow, narrow" {
			t.Errorf("the exchange is over: %s", got)
		}
		less, _, err := rollout.RedactForWorker(whole)
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range []member.Spec{whole, less} {
			if got := answer(agent.SpecRequest{Known: s.Revision, Sum: s.Sum()}); got != "the same" {
				t.Errorf("a worker that keeps %d bytes of the newest revision gets %s", len(s.Text), got)
			}
		}
		// A control plane of the first release answers with the whole.
		if text := rollout.RevisionConflict(less, whole, false); text != "" {
			t.Error(text)
		}
		other := whole
		other.Text = strings.Replace(whole.Text, "for-all", "for-some", 1)
		if rollout.RevisionConflict(less, other, false) == "" {
			t.Error("another history is not seen any more")
		}
	})
}

// TestSpecAsksForARow: who enrolled and has no role gets nothing.
func TestSpecAsksForARow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newGrowing(t)
		defer w.shutdown()
		if _, err := w.named("cp1").server().Spec(t.Context(), agent.Caller{Inst: strings.Repeat("9", 32)}, agent.SpecRequest{}); !errors.Is(err, agent.ErrRefused) {
			t.Errorf("%v, expected a refusal", err)
		}
	})
}

// TestSpecReachesWhoLostItsRow: a directory that was lost may come back without a worker's
// row, and a worker that is Ready reports no phase for months.
func TestSpecReachesWhoLostItsRow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := withWorker(t)
		defer w.shutdown()
		w.pass(time.Minute)
		inst := w.named("w2").inst
		w.mu.Lock()
		w.rows = slices.DeleteFunc(w.rows, func(m member.Member) bool { return m.Inst == inst })
		delete(w.book.mirror, inst)
		w.mu.Unlock()
		w.pass(time.Minute)
		if _, err := w.apply("cp1", true, nil, "  network: {", guarded+"  network: {"); err != nil {
			t.Fatal(err)
		}
		w.pass(3 * time.Minute)
		if s := w.status("w2"); s.Spec != (member.SpecStatus{Revision: 1, Newest: 1, Tries: true, Tried: 1}) {
			t.Errorf("%+v", s.Spec)
		}
	})
}

// TestWorkerBecomesControlPlane: the whole spec is there before its add-ons are applied.
func TestWorkerBecomesControlPlane(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := withWorker(t)
		defer w.shutdown()
		if _, err := w.apply("cp1", true, nil, "  network: {", guarded+"  network: {", "controlPlanes: 1", "controlPlanes: 3"); err != nil {
			t.Fatal(err)
		}
		w.pass(3 * time.Minute)
		w.add("cp3", len(w.servers))
		cp3 := w.named("cp3")
		cp3.joinCA = w.named("cp1").caHash()
		w.mu.Lock()
		cp3.kept = w.named("w2").kept
		w.mu.Unlock()
		if !rollout.IsRedacted(cp3.kept) {
			t.Fatal("the test gives it no worker's spec")
		}
		w.boot("cp3")
		w.formed(10*time.Minute, "cp1", "cp3")
		if got := w.kept("cp3"); got != w.kept("cp1") {
			t.Errorf("it keeps\n%s", got.Text)
		}
	})
}
