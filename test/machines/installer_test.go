package machines

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// netboot is a server with an empty disk, and the files for iPXE that its rack serves. They
// have user-data that is rendered with these flags.
func netboot(t *testing.T, r *rack, flags ...string) (s *server, file string) {
	tree, file := filepath.Join(t.TempDir(), "tree"), filepath.Join(t.TempDir(), "disk.raw")
	r.render(t, append(flags, "--format", "dir", "--output-dir", tree)...)
	r.bake(t, "trixie", "ipxe", r.dir, "--user-data", tree)
	r.chain(t, "sanboot --no-describe --drive 0x80 || ")
	run(t, "truncate", "-s", "20G", file)
	return &server{rack: r, name: "second", host: 12, board: 12, more: disk(file, "raw")}, file
}

// chain writes the script of docs/images.md.
func (r *rack) chain(t *testing.T, before string) {
	write(t, r.dir+"/rack.ipxe", "#!ipxe\nset muster-url http://"+router+"\nset muster-disk /dev/vda\n"+before+"chain ${muster-url}/boot.ipxe\n")
}

// bootsTo gives a server power until its console says something.
func (s *server) bootsTo(t *testing.T, text string) {
	t.Helper()
	console := filepath.Join(s.logs, s.name+".console.log")
	must(t, os.RemoveAll(console))
	s.on(t)
	until(t, "the console says "+text, func() error {
		said, err := os.ReadFile(console)
		if !strings.Contains(string(said), text) {
			return fmt.Errorf("see %s (%v)", console, err) //nolint:errorlint // mostly nil
		}
		return nil
	})
	s.power.kill()
}

// TestInstaller is about what a server that boots from the network does to its disk.
func TestInstaller(t *testing.T) {
	s, file := netboot(t, newRack(t, newSite(t), "installer"))
	run(t, "mkfs.ext4", "-q", "-L", "precious", file)
	s.bootsTo(t, "/dev/vda is not empty")
	if label := run(t, "blkid", "-p", "-o", "value", "-s", "LABEL", file); label != "precious\n" {
		t.Fatalf("the disk has the label %q", label)
	}

	s.chain(t, "set muster-args muster.wipe\n")
	s.on(t)
	s.says(t, "the agent runs with the baked user-data", "bootstrap status", "second  10.99.19.12")
	if size := s.sh(t, "df --output=size -BG / | tail -n 1; sync"); size != "20G" {
		t.Errorf("the root has %s of a disk of 20G", size)
	}
	s.power.kill()

	s.chain(t, "")
	s.more[len(s.more)-1] = "virtio-blk-pci,drive=disk" // the network comes first
	s.bootsTo(t, "already installed")
}
