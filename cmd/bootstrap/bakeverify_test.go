package main

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
)

func TestBakeVerify(t *testing.T) {
	mirror, lock := mirrorOf(t, map[string]string{"kubelet": "a kubelet", cluster.AllImages: "an archive"})
	file, root := writeLock(t, lock), emptyRoot(t)
	// The archive of images is on no mirror, and not in a fresh clone.
	archive := cluster.AllImages + "-" + runtime.GOARCH
	aside := filepath.Join(t.TempDir(), archive)
	if err := os.Rename(filepath.Join(mirror, "dl.example.net/v1", archive), aside); err != nil {
		t.Fatal(err)
	}
	if _, _, stderr := bootstrapRun(t, "bake", "--root", emptyRoot(t), "--lock", file, "--from", mirror); !strings.Contains(stderr, "userdata lock --images writes") {
		t.Errorf("without the archive: %s", stderr)
	}
	if err := os.Rename(aside, filepath.Join(filepath.Dir(file), archive)); err != nil {
		t.Fatal(err)
	}
	kubelet, _ := lock.Find("kubelet")
	baked := layout.Local.BakedArtifacts() + "/" + kubelet.For(runtime.GOARCH).SHA256
	verify := func(want int, says string, more ...string) {
		t.Helper()
		if code, stdout, stderr := bootstrapRun(t, append([]string{"bake", "--root", root, "--verify", "--lock", file}, more...)...); code != want || !strings.Contains(stdout+stderr, says) {
			t.Errorf("exit code %d, want %d and %q:\n%s%s", code, want, says, stdout, stderr)
		}
	}
	bake := func() {
		t.Helper()
		if code, _, stderr := bootstrapRun(t, "bake", "--root", root, "--lock", file, "--from", mirror, "--clean"); code != 0 {
			t.Fatalf("exit code %d: %s", code, stderr)
		}
	}
	verify(cli.Data, "/usr/local/bin/bootstrap: the agent is missing")
	verify(cli.Data, "muster.service: the agent's unit is missing")
	verify(cli.Data, baked+": kubelet is missing")
	verify(cli.Usage, "--verify can only be combined with", "--clean")
	bake()
	verify(0, "contains all artifacts pinned in "+file)
	for path, says := range map[string]string{
		baked: "kubelet has sha256 ", "/etc/machine-id": "a machine ID",
		layout.Local.BakedArtifacts() + "/" + strings.Repeat("a", 64): "not pinned in the lock file",
	} {
		if err := os.WriteFile(filepath.Join(root, path), []byte("A KUBELET"), 0o644); err != nil {
			t.Fatal(err)
		}
		verify(cli.Data, path+": "+says)
		bake() // as the remedy says
		verify(0, "no server identity")
	}
	if err := errors.Join(os.MkdirAll(filepath.Dir(root+layout.ClusterFile), 0o755), os.WriteFile(root+layout.ClusterFile, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	verify(0, "including the secret")
}
