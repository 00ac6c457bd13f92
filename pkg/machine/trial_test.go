package machine

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

func ownRevisions(t *testing.T) (open func() *Revisions) {
	own, problems := cluster.ParseSpec("own", []byte(specText), cluster.Beside{})
	secret, err := cluster.NewSecret(strings.NewReader(strings.Repeat("x", 32)))
	if own.Secret = secret; err != nil || cluster.Err(problems) != nil {
		t.Fatal(err, problems)
	}
	path := filepath.Join(t.TempDir(), "spec.json")
	return func() *Revisions { return OpenRevisions(own, path) }
}

func TestTrialLastsOneStart(t *testing.T) {
	open := ownRevisions(t)
	next := member.Spec{Revision: 1, Text: specText + "  proxy: {https: 'http://proxy.example:3128'}\n  upkeep: {paused: true}\n"}
	if err := open().SaveTrial(plan.Trial{Spec: next, Armed: true}); err != nil {
		t.Fatal(err)
	}
	if open().Effective().Spec.Proxy.HTTPS != "" {
		t.Error("the units that run before the agent use the settings on trial")
	}
	for _, trying := range []bool{true, false} {
		r := open()
		if err := r.beginTrial(); err != nil {
			t.Fatal(err)
		}
		if s := r.Effective().Spec; r.Trying() != trying || (s.Proxy.HTTPS != "") != trying || s.Upkeep.Paused {
			t.Errorf("expected trying=%t, got %t with proxy %q and paused=%t", trying, r.Trying(), s.Proxy.HTTPS, s.Upkeep.Paused)
		}
	}
	if _, err := open().Keep(member.Spec{Revision: 2, Text: specText}); err != nil {
		t.Fatal(err)
	}
	if last, err := open().LastTrial(); last.Spec.Text != "" || err != nil {
		t.Errorf("the replaced revision stays on the disk: %+v, %v", last, err)
	}
}

func TestTrialFormat(t *testing.T) {
	const stored = `{"version":1,"id":"5b0c6d1f9e2a47b88c3d4e5f60718293","spec":{"revision":2,"controlPlanes":3,"text":"a"},"armed":true,"attempts":1,"exempt":["BGP"],"failure":"b"}` + "\n"
	r := ownRevisions(t)()
	read := func(text string) (plan.Trial, error) {
		if err := os.WriteFile(r.trialPath(), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return r.LastTrial()
	}
	if trial, err := read(stored); err != nil || r.SaveTrial(trial) != nil {
		t.Fatal(err)
	}
	if written, _ := os.ReadFile(r.trialPath()); string(written) != stored {
		t.Errorf("it is written back as %s", written)
	}
	if trial, err := read(strings.Replace(stored, "5b0c", "0000", 1)); trial.Armed || err != nil {
		t.Errorf("another cluster's trial is read as %+v, %v", trial, err)
	}
	if _, err := read(strings.Replace(stored, `"version":1`, `"version":2`, 1)); err == nil {
		t.Error("a later version is read")
	}
}

func TestHasInterface(t *testing.T) {
	all := []net.Interface{{Name: "bond0", Index: 1 << 20}}
	if err := hasInterface(all, "bond0"); err != nil {
		t.Error(err)
	}
	if err := hasInterface(all, "bond1"); err == nil || !strings.Contains(err.Error(), `spec.network.link.interface is "bond1"`) {
		t.Error(err)
	}
}
