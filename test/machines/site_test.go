package machines

import (
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/test/mirror"
	"github.com/mustermetal/muster/test/visit"
)

//go:embed cluster.yaml
var clusterFile string

const userdata, recipe = "../../bin/userdata", "../../images/disk.sh"

// site is the operator's directory: cluster file, lock file, and all that it pins.
type site struct {
	dir, key, cache, logs string
	arch                  string
	qemu                  []string // the command, with board and processor
	pinned                []string // flags of the recipe
}

// emulationArgs are kernel arguments. Without the first, every clock read leaves the emulation.
const emulationArgs = "tsc=reliable mitigations=off"

// newEmptySite has only an SSH key.
func newEmptySite(t *testing.T) *site {
	s := &site{dir: t.TempDir(), arch: "amd64", logs: os.Getenv("MUSTER_MACHINES")}
	if s.logs == "" {
		t.Skip("MUSTER_MACHINES is not set: make image-test runs this")
	}
	s.logs = filepath.Join(s.logs, t.Name())
	must(t, os.RemoveAll(s.logs))
	t.Log("consoles, and journals of what fails, go to", s.logs)
	var err error
	s.cache, err = images.DefaultCache(os.Getenv("MUSTER_CACHE"))
	must(t, err)
	// With more features than Nehalem's, emulation is slower.
	s.qemu = append(unpackQEMU(t, filepath.Join(s.cache, "qemu-trixie")), "-machine", "q35", "-cpu", "Nehalem,+aes,+pclmulqdq,+rdrand,+fsgsbase")
	s.key = s.path("key")
	run(t, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", s.key)
	return s
}

// newSite also has a cluster file and its secret, and the files that bake adds to each disk.
func newSite(t *testing.T) *site {
	s := newEmptySite(t)
	write(t, s.path("cluster.yaml"), strings.ReplaceAll(clusterFile, "@KUBERNETES@", images.KubernetesVersion))
	write(t, s.path("web.yaml"), visit.Manifest("web", 0))
	write(t, s.path("rack.secret"), base64.StdEncoding.EncodeToString([]byte(strings.Repeat("rack", 8))))
	write(t, s.path("overlay/root/.ssh/authorized_keys"), run(t, "cat", s.key+".pub"))
	write(t, s.path("overlay/etc/cloud/cloud.cfg.d/99-emulation.cfg"), "ssh_genkeytypes: [ed25519] # RSA takes half a minute\n")
	return s
}

// pin locks Kubernetes and all images, for the disks that are made from then on.
func (s *site) pin(t *testing.T) {
	o := images.Options{Cache: s.cache, Log: os.Stderr}
	image, err := images.Ensure(t.Context(), o)
	must(t, err)
	must(t, mirror.Lay(s.path("mirror/mirror.invalid"), image.Lower))
	file := s.path("cluster.yaml")
	write(t, file, run(t, "cat", file)+`  artifacts: {mirrors: ["http://mirror.invalid"], architectures: [amd64]}`+"\n")
	t.Log(run(t, userdata, "lock", "-f", file, "--from", s.path("mirror"), "--images", "--registry", mirror.Registry(t, o)))
	// Without --unpack a first boot takes ten minutes more in emulation.
	s.pinned = []string{"--lock", s.path("cluster.lock.yaml"), "--from", s.path("mirror"), "--unpack"}
}

// unpackQEMU returns the command for that of Debian 13. Debian 12's spends a sixth of its time
// looking for code that it has translated.
func unpackQEMU(t *testing.T, dir string) []string {
	if _, err := os.Stat(dir); err != nil {
		must(t, os.RemoveAll(dir+".part"))
		run(t, "mmdebstrap", "--quiet", "--mode=root", "--variant=extract", "--format=directory", "--include=qemu-system-x86", "trixie", dir+".part")
		must(t, os.Rename(dir+".part", dir))
	}
	libraries := dir + "/usr/lib/x86_64-linux-gnu"
	return []string{libraries + "/ld-linux-x86-64.so.2", "--library-path", libraries, dir + "/usr/bin/qemu-system-x86_64", "-L", dir + "/usr/share/qemu", "-L", dir + "/usr/share/seabios"}
}

func (s *site) path(name string) string { return filepath.Join(s.dir, name) }

func (s *site) render(t *testing.T, flags ...string) string {
	t.Helper()
	return run(t, append([]string{userdata, "render", "-f", s.path("cluster.yaml"), "--secret", s.path("rack.secret")}, flags...)...)
}

// bake runs the recipe. Debian's packages are kept for as long as it stays the same.
func (s *site) bake(t *testing.T, suite, format, out string, flags ...string) {
	t.Helper()
	began := time.Now()
	kept := filepath.Join(s.cache, "disk-"+suite+"-"+s.arch)
	debian := fmt.Sprintf("%s-%.6x.tar", kept, sha256.Sum256([]byte(run(t, "sh", "-c", "find ../../images/disk* -type f | sort | xargs cat"))))
	former, _ := filepath.Glob(kept + "-*")
	for _, file := range former {
		if file != debian {
			must(t, os.Remove(file))
		}
	}
	sizes := run(t, slices.Concat([]string{
		recipe, "--arch", s.arch, "--suite", suite, "--debian", debian, "--formats", format, "--overlay", s.path("overlay"),
		"--cmdline", emulationArgs, out,
	}, s.pinned, flags)...)
	t.Logf("%s of %s is made after %.0f s:\n%s", format, suite, time.Since(began).Seconds(), sizes)
}
