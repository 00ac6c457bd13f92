package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/change"
	"github.com/mustermetal/muster/pkg/cli"
)

// specFile is an operator's cluster file with an add-on beside it.
const specFile = `apiVersion: muster/v1alpha1
kind: Cluster
metadata: {name: lab}
spec:
  id: 5b0c6d1f9e2a47b88c3d4e5f60718293
  platform: packet
  metadata: {url: "http://10.0.0.254"}
  servers: {expect: 1, controlPlanes: 3}
  discovery: [{static: [10.0.0.1]}]
  agent: {urls: ["http://mirror.example.net/bootstrap"], sha256: {amd64: e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855}}
  kubernetes: {version: v1.37.0, endpoint: "203.0.113.10:6443"}
  network: {elasticIPs: [{address: 203.0.113.10/32, on: control-planes}]}
  addons: [{name: x, file: x.yaml}]
`

const configMap = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: x, namespace: default}\n"

func laidDown(t *testing.T, text string) string {
	t.Helper()
	dir := t.TempDir()
	file := filepath.Join(dir, "cluster.yaml")
	for path, content := range map[string]string{file: text, filepath.Join(dir, "x.yaml"): configMap} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return file
}

// TestApply: what the command asks for, and what it makes of each answer.
func TestApply(t *testing.T) {
	grow := bootstrap.Revision{Was: 3, Is: 4, Effect: change.Apply, Next: []string{"Boot two more."},
		Changes: []change.Change{{Path: "spec.servers.controlPlanes", Old: "1", New: "3", Effect: change.Apply, Why: "more places"}}}
	refused := bootstrap.Revision{Was: 3, Is: 3, Effect: change.NewCluster, Refused: "1 of 1 changes cannot be made",
		Changes: []change.Change{{Path: "spec.servers.expect", Old: "1", New: "3", Effect: change.NewCluster, Why: "they voted"}}}
	const changes = "Changes from spec revision 3:\n" +
		"Can be applied to a running cluster, which restarts the agents:\n  spec.servers.controlPlanes: 1 -> 3\n      more places\nBoot two more.\n"
	for _, test := range []struct {
		name   string
		args   []string
		answer bootstrap.Revision
		err    error
		code   int
		out    string
		stderr string
	}{
		{"a look", nil, grow, nil, 0, changes + "Dry run: nothing was changed. Add --revision 3 --yes to proceed.\n", ""},
		{"done", []string{"--yes", "--revision", "3"}, grow, nil, 0, changes + "Saved revision 4. Run bootstrap status to follow the rollout.\n", ""},
		{"no differences", []string{"--yes"}, bootstrap.Revision{Was: 3, Is: 3, Changes: []change.Change{}}, nil, 0, "No changes from the latest revision (3).\n", ""},
		{"refused", []string{"--yes"}, refused, nil, cli.Permission, "Changes from spec revision 3:\n" +
			"Cannot be applied to a running cluster:\n  spec.servers.expect: 1 -> 3\n      they voted\n", "1 of 1 changes cannot be made"},
		{"somebody else", []string{"--yes"}, bootstrap.Revision{}, fmt.Errorf("the cluster is now at revision 4: %w", agent.ErrRefused), cli.Permission, "", "the cluster is now at revision 4"},
		{"no directory", nil, bootstrap.Revision{}, agent.ErrNotReady, cli.Unavailable, "", "not ready"},
		{"wrong for the agent", nil, bootstrap.Revision{}, fmt.Errorf("%w: x", bootstrap.ErrInvalid), cli.Data, "", "invalid input: x"},
	} {
		t.Run(test.name, func(t *testing.T) {
			var asked applyAct
			mux := http.NewServeMux()
			handleAnswer(mux, "apply", maxApply, func(_ context.Context, yes bool, act applyAct) (revisionReply, error) {
				asked = act
				return revisionReply{Version: actVersion, Revision: test.answer, Done: yes && test.answer.Is != test.answer.Was}, test.err
			})
			args := append([]string{"apply", "-f", laidDown(t, specFile), "--socket", agentAt(t, mux.ServeHTTP)}, test.args...)
			code, out, stderr := bootstrapRun(t, args...)
			if code != test.code || out != test.out || !strings.Contains(stderr, test.stderr) || (stderr == "") != (test.stderr == "") {
				t.Errorf("code %d, expected %d\n%s%s", code, test.code, cmp.Diff(test.out, out), stderr)
			}
			if !strings.Contains(asked.Spec, "inline:") || !strings.Contains(asked.Spec, "mirror.example.net") || strings.Contains(asked.Spec, "secret") {
				t.Errorf("asked for:\n%s", asked.Spec)
			}
			if given := asked.Expected != nil && *asked.Expected == 3; given != (len(test.args) == 3) {
				t.Errorf("expected revision: %v", asked.Expected)
			}
		})
	}
}

// TestApplyJSON: what a program reads.
func TestApplyJSON(t *testing.T) {
	mux := http.NewServeMux()
	handleAnswer(mux, "apply", maxApply, func(context.Context, bool, applyAct) (revisionReply, error) {
		return revisionReply{Version: actVersion, Revision: bootstrap.Revision{Was: 3, Is: 3, Changes: []change.Change{}}}, nil
	})
	code, out, stderr := bootstrapRun(t, "apply", "-f", laidDown(t, specFile), "-o", "json", "--socket", agentAt(t, mux.ServeHTTP))
	const want = "{\n  \"version\": 1,\n  \"was\": 3,\n  \"is\": 3,\n  \"changes\": [],\n  \"effect\": \"\",\n  \"done\": false\n}\n"
	if code != 0 || out != want || stderr != "" {
		t.Errorf("code %d, %s\n%s", code, stderr, cmp.Diff(want, out))
	}
}
