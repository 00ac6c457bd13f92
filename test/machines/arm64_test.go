package machines

import (
	"os"
	"slices"
	"testing"
)

// TestBootArm64 boots a disk for arm64 as far as it gets without Kubernetes, which the tests
// compile for this machine alone.
func TestBootArm64(t *testing.T) {
	agent := os.Getenv("MUSTER_ARM64")
	if agent == "" {
		t.Skip("MUSTER_ARM64 is not set: make boot-arm64 runs this")
	}
	site := newSite(t)
	run(t, "arch-test", "arm64") // the packages' scripts run through binfmt_misc
	site.arch, site.qemu = "arm64", []string{"qemu-system-aarch64", "-machine", "virt", "-cpu", "neoverse-n1", "-bios", "/usr/share/qemu-efi-aarch64/QEMU_EFI.fd"}
	r := newRack(t, site, "arm64")
	site.bake(t, "trixie", "raw", r.dir, "--agent", agent)
	run(t, "truncate", "-s", "20G", r.dir+"/disk.raw")
	s := &server{rack: r, name: "first", host: 11, board: 11, more: slices.Concat(disk(r.dir+"/disk.raw", "raw"), noCloud(t, site.render(t)))}
	s.on(t)
	s.says(t, "the agent has elected itself", "journalctl -u muster", "phase=leader")
	s.says(t, "and names what it lacks", "bootstrap status", "the image does not contain /usr/local/bin/kubeadm")
	t.Log(s.sh(t, "uname -mr; bootstrap --version; bootstrap status; true"))
	if failed := s.sh(t, "systemctl --failed --no-legend"); failed != "" {
		t.Errorf("units failed:\n%s", failed)
	}
}
