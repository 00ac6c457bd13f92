package main

import (
	"context"
	"errors"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
)

// TestApplyPins: the pins of Kubernetes come from the lock file beside the cluster file,
// which must be of its version.
func TestApplyPins(t *testing.T) {
	var asked applyAct
	mux := http.NewServeMux()
	handleAnswer(mux, "apply", maxApply, func(_ context.Context, _ bool, act applyAct) (revisionReply, error) {
		asked = act
		return revisionReply{Version: actVersion}, nil
	})
	spec := cluster.Spec{Kubernetes: cluster.Kubernetes{Version: "v1.37.0"}}
	apply := func(pinned string) (code int, stderr string) {
		t.Helper()
		file := laidDown(t, strings.Replace(specFile, "  agent: {", "  #", 1))
		spec.Kubernetes.Version = pinned
		var lock cluster.Lock
		for _, a := range spec.Wanted() {
			digest := cluster.Digest{SHA256: strings.Repeat("a", 64), Size: 1}
			lock.Artifacts = append(lock.Artifacts, cluster.Pin{Name: a.Name, Version: a.Version, URLs: a.URLs, AMD64: digest, ARM64: digest})
		}
		data, err := lock.Marshal()
		if err = errors.Join(err, os.WriteFile(strings.Replace(file, ".yaml", ".lock.yaml", 1), data, 0o600)); err != nil {
			t.Fatal(err)
		}
		code, _, stderr = bootstrapRun(t, "apply", "-f", file, "--socket", agentAt(t, mux.ServeHTTP))
		return code, stderr
	}
	if code, stderr := apply("v1.36.8"); code != cli.Data || !strings.Contains(stderr, "the lock file pins kubeadm v1.36.8, expected v1.37.0; 2 more artifacts are out of date (run `userdata lock` and review the changes)") {
		t.Errorf("a lock file of another version: code %d, %s", code, stderr)
	}
	if code, stderr := apply("v1.37.0"); code != 0 {
		t.Fatalf("code %d, %s", code, stderr)
	}
	revision, problems := cluster.ParseSpec("spec", []byte(asked.Spec), cluster.Beside{})
	if err := cluster.Err(problems); err != nil {
		t.Fatal(err)
	}
	if pins := revision.ProgramsOf("v1.37.0"); len(pins) != 3 || len(revision.Lock) > 0 {
		t.Errorf("asked with the pins %+v", pins)
	}
}
