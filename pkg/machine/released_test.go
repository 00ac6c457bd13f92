package machine

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/internal/link"
	"github.com/mustermetal/muster/pkg/internal/localendpoint"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/released"
)

// A server goes on by the revision of the spec that the release kept, and keeps it in a
// form that the release reads.
func TestReleasedSpec(t *testing.T) {
	data, err := released.File("spec.json")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	path, again := filepath.Join(dir, "spec.json"), filepath.Join(dir, "again.json")
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	const id = "37d637e4c95bf4d40a5c3d345503d181"
	kept, err := readSpec(path, id)
	if err != nil || kept == nil {
		t.Fatalf("read as %v, %v", kept, err)
	}
	own, problems := cluster.ParseSpec("spec", []byte(kept.Text), cluster.Beside{})
	if err := cluster.Err(problems); err != nil {
		t.Fatal(err)
	}
	own.Spec.Agent = cluster.AgentSource{} // what the server booted with pinned none
	if own.Secret, err = cluster.NewSecret(bytes.NewReader(make([]byte, 32))); err != nil {
		t.Fatal(err)
	}
	spec, problem := OpenRevisions(own, path).Running()
	if problem != nil || spec.Revision != 1 || spec.ControlPlanes != 3 {
		t.Errorf("the server runs by %+v, %v", spec, problem)
	}
	r := OpenRevisions(own, again)
	if differs, err := r.Keep(member.Spec{Revision: spec.Revision, ControlPlanes: spec.ControlPlanes, Text: spec.Text}); err != nil || !differs {
		t.Errorf("kept anew: %v, %v", differs, err)
	}
	if r.now.Spec.Agent.SHA256["amd64"] == "" {
		t.Error("the agent's pin of the revision is not followed")
	}
	written, err := os.ReadFile(again)
	if diff := cmp.Diff(string(data), string(written)); err != nil || diff != "" {
		t.Errorf("it would be written otherwise (%v; -released +today):\n%s", err, diff)
	}
}

// The turn, the timeline and the spec that release 6396cf5 stored.
func TestReleasedUpkeepFiles(t *testing.T) {
	release, dir := released.All[1], t.TempDir()
	data, err := release.File("turn.json")
	if err == nil {
		err = errors.Join(release.Unpack("cp1", dir), os.WriteFile(dir+layout.Turn, data, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	want := bootstrap.Turn{Task: member.TaskUpgrade, Goal: "v1.36.8", Begun: true}
	if got, err := turnFile(dir + layout.Turn).Load(); err != nil || got != want {
		t.Errorf("the turn is read as %+v, %v", got, err)
	}
	var kept keptMarks
	if err := readJSON(dir+layout.Marks, &kept); err != nil || kept.Version != 1 || len(kept.Marks) != 15 || kept.Marks[14].Doing != string(member.Ready) {
		t.Errorf("the timeline is read as %+v, %v", kept, err)
	}
	if data, err = os.ReadFile(dir + layout.ClusterFile); err != nil {
		t.Fatal(err)
	}
	own, problems := cluster.ParseServer("cluster.yaml", data)
	if err := cluster.Err(problems); err != nil {
		t.Fatal(err)
	}
	r := OpenRevisions(own, dir+layout.Spec)
	if spec, err := r.Running(); err != nil || spec.Revision != 1 || r.Effective().Spec.Servers.Enrol.By != cluster.EnrolKnown {
		t.Errorf("the server runs %+v, %v", spec, err)
	}
}

// The units of release 15ca649 keep running during an agent upgrade, and read what today's agent writes.
func TestReleasedNetworkFiles(t *testing.T) {
	const id = "5b0c6d1f9e2a47b88c3d4e5f60718293"
	for name, c := range map[string]struct {
		want    string
		rewrite func(path string, data []byte) (read string, written []byte, err error)
	}{
		"allowlist.json": {"map[0bbc77bbde6d43e8fc71360859f989f0:{true [192.0.2.1 2001:db8::1]}]", func(path string, _ []byte) (string, []byte, error) {
			list, err := allowlistFile{path, id}.Load()
			saved := allowlistFile{path, id}.Save(list)
			written, unread := os.ReadFile(path)
			return fmt.Sprint(list), written, errors.Join(err, saved, unread)
		}},
		"hosts.json": {"api.lab.internal [10.66.0.3 10.66.0.5]", func(_ string, data []byte) (string, []byte, error) {
			p, err := localendpoint.ParsePlan(data)
			written, invalid := p.Marshal()
			return fmt.Sprint(p.Name, " ", p.ControlPlanes), written, errors.Join(err, invalid)
		}},
		"link.json": {"bond0 [192.168.1.50] 1", func(path string, _ []byte) (string, []byte, error) {
			p, err := link.ReadPlan(path)
			written, invalid := link.MarshalPlan(p)
			return fmt.Sprint(p.Interface, " ", p.ElasticIPs, len(p.Services)), written, errors.Join(err, invalid)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), name)
			data, err := released.All[2].File(name)
			if err = errors.Join(err, os.WriteFile(path, data, 0o600)); err != nil {
				t.Fatal(err)
			}
			read, written, err := c.rewrite(path, data)
			if err != nil || read != c.want {
				t.Errorf("it is read as %s (%v), want %s", read, err, c.want)
			}
			if diff := cmp.Diff(string(data), string(written)); diff != "" {
				t.Errorf("it would be written otherwise (-released +today):\n%s", diff)
			}
		})
	}
}
