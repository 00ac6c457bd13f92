package test

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestArm64 runs commands of the agent for arm64 in emulation.
func TestArm64(t *testing.T) {
	agent := os.Getenv("MUSTER_ARM64")
	if agent == "" {
		t.Skip("MUSTER_ARM64 is not set: make check-arm64 runs this")
	}
	root, document := t.TempDir(), filepath.Join(t.TempDir(), "metadata.json")
	const packet = `{"id": "one", "hostname": "ampere", "network": {"addresses": [{"address": "10.99.14.9", "cidr": 31, "gateway": "10.99.14.8", "address_family": 4, "management": true}]}}`
	if err := errors.Join(os.Mkdir(root+"/etc", 0o755), os.WriteFile(root+"/etc/os-release", nil, 0o644), os.WriteFile(document, []byte(packet), 0o644)); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		args []string
		says string
	}{
		{[]string{"--version"}, "arm64"},
		{[]string{"metadata", "--platform", "packet", "--file", document}, "10.99.14.9"},
		{[]string{"bake", "--root", root}, "installed /usr/local/bin/bootstrap\n"},
		{[]string{"bake", "--root", root, "--verify"}, "contains no server identity"},
	} {
		out, err := exec.CommandContext(t.Context(), "qemu-aarch64-static", append([]string{agent}, step.args...)...).CombinedOutput()
		if err != nil || !strings.Contains(string(out), step.says) {
			t.Errorf("%v: %v, expected %q in\n%s", step.args, err, step.says, out)
		}
	}
	own, _ := os.ReadFile(agent)
	if baked, err := os.ReadFile(root + "/usr/local/bin/bootstrap"); err != nil || !bytes.Equal(baked, own) {
		t.Errorf("it baked another program than itself (%v)", err)
	}
}
