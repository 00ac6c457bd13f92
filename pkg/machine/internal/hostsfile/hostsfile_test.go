package hostsfile

import (
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/internal/localendpoint"
	"github.com/mustermetal/muster/pkg/layout"
)

const original = "127.0.0.1 localhost\n"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func write(t *testing.T, path, text string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(t, os.WriteFile(path, []byte(text), 0o644))
}

func expect(t *testing.T, path, want string) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		t.Errorf("%s has %q (%v), want %q", path, got, err, want)
	}
}

// sync stores a plan with the given control planes, and applies it.
func sync(t *testing.T, root string, controlPlanes ...string) localendpoint.Plan {
	t.Helper()
	p := localendpoint.NewPlan("api.lab.internal", netip.MustParseAddr("10.0.0.21"), nil)
	for _, a := range controlPlanes {
		p.ControlPlanes = append(p.ControlPlanes, netip.MustParseAddr(a))
	}
	data, err := p.Marshal()
	must(t, err)
	write(t, root+layout.HostsPlan, string(data))
	must(t, Sync(root))
	return p
}

// bind mounts a path in a mount namespace that only this test's thread uses, and that ends with it.
func bind(t *testing.T, from, to string, flags uintptr) {
	t.Helper()
	runtime.LockOSThread()
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		t.Skipf("cannot create a mount namespace: %v", err)
	}
	must(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	must(t, unix.Mount(from, to, "", unix.MS_BIND, ""))
	t.Cleanup(func() { must(t, unix.Unmount(to, 0)) })
	must(t, unix.Mount("", to, "", unix.MS_BIND|unix.MS_REMOUNT|flags, ""))
}

func TestSync(t *testing.T) {
	link := func(t *testing.T, root string) {
		must(t, os.Remove(root+layout.Hosts))
		must(t, os.Symlink("../usr/hosts", root+layout.Hosts))
	}
	for _, row := range []struct {
		name    string
		prepare func(t *testing.T, root string)
		shared  bool // /usr/hosts changes too
	}{
		{"regular file", func(*testing.T, string) {}, false},
		{"symbolic link", link, true},
		{"bind mount", func(t *testing.T, root string) { bind(t, root+"/usr/hosts", root+layout.Hosts, 0) }, true},
		{"link into a read-only /usr", func(t *testing.T, root string) { link(t, root); bind(t, root+"/usr", root+"/usr", unix.MS_RDONLY) }, false},
	} {
		t.Run(row.name, func(t *testing.T) {
			root := t.TempDir()
			write(t, root+layout.Hosts, original)
			write(t, root+"/usr/hosts", original)
			row.prepare(t, root)
			sync(t, root, "10.0.0.11", "10.0.0.12", "10.0.0.13")
			p := sync(t, root, "10.0.0.14")
			expect(t, root+layout.Hosts, p.Hosts(original))
			expect(t, root+"/usr/hosts", map[bool]string{true: p.Hosts(original), false: original}[row.shared])
			if info, err := os.Stat(root + layout.Hosts); err != nil || info.Mode().Perm() != 0o644 || !Matches(root, p) || !HasEntries(root) {
				t.Errorf("the file is %v (%v), or lacks the entries", info, err)
			}
			must(t, os.Remove(root+layout.HostsPlan))
			must(t, Sync(root))
			expect(t, root+layout.Hosts, original)
		})
	}
}

func TestReadOnlyFileIsReported(t *testing.T) {
	root := t.TempDir()
	write(t, root+layout.Hosts, original)
	sync(t, root, "10.0.0.11")
	write(t, root+layout.Hosts, original)
	bind(t, root+layout.Hosts, root+layout.Hosts, unix.MS_RDONLY)
	if err := Sync(root); err == nil || !strings.Contains(err.Error(), "must be writable") {
		t.Errorf("got %v", err)
	}
}

func TestMissingFileIsCreated(t *testing.T) {
	root := t.TempDir()
	must(t, os.Mkdir(root+"/etc", 0o755))
	must(t, Sync(root))
	if _, err := os.Stat(root + layout.Hosts); err == nil {
		t.Error("the file was created without a plan")
	}
	p := sync(t, root, "10.0.0.11")
	expect(t, root+layout.Hosts, p.Hosts(""))
}

func TestInvalidPlanKeepsEntries(t *testing.T) {
	root := t.TempDir()
	write(t, root+layout.Hosts, original)
	p := sync(t, root, "10.0.0.11")
	write(t, root+layout.HostsPlan, "")
	if err := Sync(root); err == nil {
		t.Error("an empty plan was accepted")
	}
	expect(t, root+layout.Hosts, p.Hosts(original))
}

func TestPodCopiesAreUpdatedInPlace(t *testing.T) {
	root := t.TempDir()
	write(t, root+layout.Hosts, original)
	const alias = "192.0.2.7 alias\n"
	hostNetwork, podNetwork := root+layout.KubeletData+"/pods/a/etc-hosts", root+layout.KubeletData+"/pods/b/etc-hosts"
	write(t, hostNetwork, sync(t, root, "10.0.0.11", "10.0.0.12").Hosts(original)+alias)
	write(t, podNetwork, original)
	must(t, os.Link(hostNetwork, root+"/mounted")) // refers to the inode, as a container's mount does
	p := sync(t, root, "10.0.0.14")
	expect(t, root+"/mounted", p.Hosts(original+alias))
	expect(t, podNetwork, original)
}
