// Package test holds the tests of the repository as a whole; its folders hold
// the rig, the scenarios and the benchmarks.
package test

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/mustermetal/muster/"

// floors says on which floor each package stands. A package may import only
// packages on lower floors, never one of its own floor. So data flows one way,
// hands do not know each other, the flow knows no hand, and the generator reaches
// nothing outside.
var floors = map[string]int{
	// Names of servers: every other package may parse them.
	"pkg/name": -1,
	// Spellings and size limits of what people type.
	"pkg/input": -1,
	// The encoder of all generated YAML.
	"pkg/internal/yamltext": -1,
	// Nouns.
	"pkg/cluster": 0, "pkg/completion": 0, "pkg/device": 0, "pkg/encryption": 0, "pkg/invitation": 0, "pkg/member": 0, "pkg/layout": 0, "units": 0,
	"pkg/internal/etcdsize": 0, "cmd/internal/credential": 0,
	// Pure functions from nouns to nouns, and how programs talk.
	"pkg/agent": 1, "pkg/change": 1, "pkg/cli": 1, "pkg/diagnosis": 1, "pkg/door": 1, "pkg/election": 1, "pkg/ipc": 1, "pkg/kubeapi": 1, "pkg/limit": 1, "pkg/matrix": 1, "pkg/metrics": 1, "pkg/timeline": 1, "pkg/plan": 1, "pkg/podnetwork": 1, "pkg/revocation": 1, "pkg/services": 1, "pkg/shape": 1, "pkg/speakers": 1, "pkg/userdata": 1, "pkg/version": 1,
	"pkg/internal/localendpoint": 1, "pkg/internal/enforcer": 1, "cmd/internal/specsize": 1,
	"pkg/internal/diskspace": 1, "pkg/internal/egress": 1, "pkg/internal/claim": 1, "pkg/internal/health": 1, "pkg/internal/kernel": 1, "pkg/internal/hostos": 1, "pkg/internal/share": 1, "pkg/internal/probe": 1,
	// The agent, the adapters, and the generator. Packages below X/internal are parts of X.
	"pkg/bootstrap": 2, "cmd/userdata": 2,
	"pkg/addons": 2, "pkg/announce": 2, "pkg/artifact": 2, "pkg/bake": 2, "pkg/cloudinit": 2, "pkg/directory": 2, "pkg/discovery": 2, "pkg/drive": 2, "pkg/durable": 2, "pkg/events": 2, "pkg/firewall": 2, "pkg/gossip": 2,
	"pkg/host": 2, "pkg/identity": 2, "pkg/kubeadm": 2, "pkg/loadbalancer": 2, "pkg/metadata": 2, "pkg/network": 2,
	"pkg/doctor": 2, "pkg/report": 2, "pkg/support": 2, "pkg/restore": 2, "pkg/rpc": 2, "pkg/snapshot": 2,
	"pkg/internal/link": 2, "pkg/systemd": 2, "pkg/tpm": 2, "pkg/upgrade": 2,
	// Wires the adapters into the agent.
	"pkg/machine": 3,
	// Commands.
	"cmd/bootstrap": 4,
}

// free are the trees that build images and tests: they may import anything, and
// nothing on a floor may import them.
var free = []string{"images/", "test/"}

// TestFloors reads the sources itself: a test that asks "go list" instead is
// served from the test cache after an import changes.
func TestFloors(t *testing.T) {
	seen := map[string]bool{}
	err := filepath.WalkDir("..", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			// Other modules, hidden directories and test data are not ours to place.
			_, err := os.Stat(filepath.Join(path, "go.mod"))
			if path != ".." && (err == nil || strings.HasPrefix(d.Name(), ".") || d.Name() == "testdata") {
				return fs.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return nil
		}
		pkg := owner(strings.TrimPrefix(filepath.ToSlash(filepath.Dir(path)), "../"))
		if isFree(pkg) {
			return nil
		}
		seen[pkg] = true
		checkImports(t, path, pkg)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for pkg := range floors {
		if !seen[pkg] {
			t.Errorf("package %s stands on a floor but has no sources; remove it from the list", pkg)
		}
	}
}

// owner is the package whose floor a package shares: X for those below X/internal, else itself.
func owner(pkg string) string {
	if parent, _, ok := strings.Cut(pkg, "/internal/"); ok && parent != "pkg" && parent != "cmd" {
		return parent
	}
	return pkg
}

// features are the packages of the agent. Each may import only those before it.
var features = []string{"seam", "session", "drain", "turns", "rollout", "onlink", "routing", "elasticip", "endpoint", "joinpolicy", "membership", "formation", "upkeep", "apply", "etcdrestore", "servingcerts", "kubeprobes", "systempods", "allowlist", "probes", "status"}

func TestFeaturesImportInOrder(t *testing.T) {
	const internal = "pkg/bootstrap/internal/"
	dirs, err := os.ReadDir("../" + internal)
	if err != nil {
		t.Fatal(err)
	}
	for _, dir := range dirs {
		rank := slices.Index(features, dir.Name())
		if rank < 0 {
			t.Errorf("%s%s is not listed in test/floors_test.go", internal, dir.Name())
			continue
		}
		if _, err := os.Stat(filepath.Join("..", internal, dir.Name(), "doc.go")); err != nil {
			t.Errorf("%s does not say what it owns: %v", dir.Name(), err)
		}
		for _, imported := range importsOf(t, internal+dir.Name()) {
			if other, ok := strings.CutPrefix(imported, module+internal); ok && slices.Index(features, other) > rank {
				t.Errorf("%s imports %s, which comes after it; pass what it needs in its Deps", dir.Name(), other)
			}
		}
	}
}

func isFree(pkg string) bool {
	for _, tree := range free {
		if strings.HasPrefix(pkg+"/", tree) {
			return true
		}
	}
	return false
}

// lower are the modules that speak with the kernel, systemd or a database.
var lower = []string{"github.com/vishvananda/netlink", "github.com/coreos/go-systemd", "github.com/godbus/dbus", "github.com/canonical/go-dqlite"}

// TestCommandsOpenNothing: a command asks pkg/machine for what it needs of the server, and
// imports no hand that speaks with the kernel, systemd or a database.
func TestCommandsOpenNothing(t *testing.T) {
	opens := func(imported string) bool {
		its, ours := strings.CutPrefix(imported, module)
		return !ours && isLower(imported) || ours && its != "pkg/machine" && slices.ContainsFunc(importsOf(t, its), isLower)
	}
	for _, imported := range importsOf(t, "cmd/bootstrap") {
		if opens(imported) {
			t.Errorf("cmd/bootstrap imports %s, which speaks with the kernel, systemd or a database: let pkg/machine do it", imported)
		}
	}
}

func isLower(imported string) bool {
	return slices.ContainsFunc(lower, func(module string) bool { return strings.HasPrefix(imported+"/", module+"/") })
}

// importsOf are those of a package's sources, without its tests.
func importsOf(t *testing.T, pkg string) (out []string) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join("..", pkg, "*.go"))
	if err != nil || len(paths) == 0 {
		t.Fatalf("%s: no sources, %v", pkg, err)
	}
	for _, path := range paths {
		if !strings.HasSuffix(path, "_test.go") {
			out = append(out, fileImports(t, path)...)
		}
	}
	return out
}

func fileImports(t *testing.T, path string) (out []string) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ImportsOnly)
	if err != nil {
		t.Fatal(err)
	}
	for _, spec := range file.Imports {
		full, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, full)
	}
	return out
}

func checkImports(t *testing.T, path, pkg string) {
	t.Helper()
	floor, ok := floors[pkg]
	if !ok {
		t.Errorf("%s: package %s stands on no floor; give it one in test/floors_test.go", path, pkg)
		return
	}
	for _, full := range fileImports(t, path) {
		imported, ours := strings.CutPrefix(full, module)
		if !ours || imported != pkg && owner(imported) == pkg {
			continue
		}
		if isFree(imported) {
			t.Errorf("%s (floor %d) imports %s, which only tests and images may", path, floor, imported)
		} else if its, ok := floors[imported]; !ok || its >= floor {
			t.Errorf("%s (floor %d) imports %s (floor %d); only lower floors may be imported", path, floor, imported, its)
		}
	}
}
