package released

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/images"
)

// TestAPI checks that programs written against a release still compile. New names beside
// the old ones are compatible.
func TestAPI(t *testing.T) {
	tool := buildAPIDiff(t)
	dependOn(t, "../../pkg")
	today := tool.export(t, "../..")
	for _, r := range All {
		t.Run(r.String(), func(t *testing.T) {
			for broken := range strings.Lines(tool.compare(t, tool.exportRelease(t, r), today, r.api...)) {
				t.Errorf("programs written against release %s break: %s; keep the old name, and add a new one beside it", r, strings.TrimSpace(broken))
			}
		})
	}
}

// TestAPIDiff checks on a small module that TestAPI can fail, and that it allows a type to
// move to an internal package.
func TestAPIDiff(t *testing.T) {
	tool := buildAPIDiff(t)
	const (
		declared = "type T struct{ F int }; func (T) M() {}; const C = 1"
		alias    = `package a; import "example.net/m/pkg/a/internal/moved"; type T = moved.T; const C = moved.C`
	)
	export := func(t *testing.T, changes map[string]string) string {
		files := map[string]string{
			"go.mod":                  "module example.net/m\ngo 1.26\n",
			"pkg/a/a.go":              "package a; " + declared,
			"pkg/a/internal/own/o.go": "package own; func F() {}",
			"pkg/b/b.go":              `package b; import "example.net/m/pkg/a"; func Use(a.T) {}`,
			"pkg/c/c.go":              "package c\nimport \"C\"\nfunc F() {}",
			"pkg/empty/empty.go":      "package empty",
		}
		maps.Copy(files, changes)
		maps.DeleteFunc(files, func(_, content string) bool { return content == "" })
		dir := t.TempDir()
		writeFiles(t, dir, files)
		return tool.export(t, dir)
	}
	before := export(t, nil)
	for _, c := range []struct {
		name    string
		changes map[string]string // an empty file is removed
		want    string
	}{
		{"name added", map[string]string{"pkg/a/new.go": "package a; func New() {}"}, ""},
		{"name removed", map[string]string{"pkg/b/b.go": "package b"}, "pkg/b.Use: removed"},
		{"name removed from a cgo file", map[string]string{"pkg/c/c.go": "package c\nimport \"C\""}, "pkg/c.F: removed"},
		{"package removed", map[string]string{"pkg/empty/empty.go": ""}, "package pkg/empty: removed"},
		{"internal package removed", map[string]string{"pkg/a/internal/own/o.go": ""}, ""},
		{"type moved", map[string]string{"pkg/a/a.go": alias, "pkg/a/internal/moved/m.go": "package moved; " + declared}, ""},
		{"type moved and changed", map[string]string{"pkg/a/a.go": alias, "pkg/a/internal/moved/m.go": "package moved; type T struct{}; const C = 1"},
			"pkg/a.T.F: removed\npkg/a.T.M: removed"},
		{"type copied", map[string]string{"pkg/b/b.go": "package b; func Use(T) {}; " + declared},
			"pkg/b.Use: changed from func(pkg/a.T) to func(pkg/b.T)"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if diff := cmp.Diff(c.want, tool.compare(t, before, export(t, c.changes), "pkg/...")); diff != "" {
				t.Errorf("incompatible changes (-want +got):\n%s", diff)
			}
		})
	}
}

// apidiff is the program in the directory of that name.
type apidiff struct {
	path string
	key  string // changes with its sources and with Go, as the format of its export data may
}

func buildAPIDiff(t *testing.T) apidiff {
	t.Helper()
	sources, err := os.ReadDir("apidiff")
	if err != nil {
		t.Fatal(err)
	}
	all := []byte(runtime.Version())
	for _, f := range sources {
		all = append(all, readFile(t, filepath.Join("apidiff", f.Name()))...)
	}
	key := fmt.Sprintf("%.6x", sha256.Sum256(all))
	dir, err := cached(filepath.Join(cacheDir(t), "apidiff-"+key), func(dir string) error {
		_, err := run(t.Context(), "apidiff", nil, "env", "CGO_ENABLED=0", "GOFLAGS=", "go", "build", "-trimpath", "-buildvcs=false", "-o", dir, ".")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return apidiff{filepath.Join(dir, "apidiff"), key}
}

// export returns a file with the API of the module in dir.
func (a apidiff) export(t *testing.T, dir string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "api")
	must(t, a.path, "export", dir, file)
	return file
}

// exportRelease returns a file in the cache with the API of a release.
func (a apidiff) exportRelease(t *testing.T, r Release) string {
	t.Helper()
	dir, err := r.product(cacheDir(t), "api-"+a.key, func(dir string) error {
		source, err := r.Source(t.Context(), cacheDir(t))
		if err == nil {
			_, err = run(t.Context(), "", nil, a.path, "export", source, filepath.Join(dir, "api"))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return filepath.Join(dir, "api")
}

// compare returns the incompatible changes, one per line.
func (a apidiff) compare(t *testing.T, before, now string, patterns ...string) string {
	t.Helper()
	return must(t, append([]string{a.path, "compare", before, now}, patterns...)...)
}

// dependOn makes go test discard its cached result when a file in these trees changes. It
// tracks the directories that the test reads, but not those that a child process reads.
func dependOn(t *testing.T, trees ...string) {
	t.Helper()
	for _, tree := range trees {
		if err := filepath.WalkDir(tree, func(_ string, _ fs.DirEntry, err error) error { return err }); err != nil {
			t.Fatal(err)
		}
	}
}

// must runs a program and returns what it prints.
func must(t *testing.T, argv ...string) string {
	t.Helper()
	out, err := run(t.Context(), "", nil, argv...)
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(out))
}

func cacheDir(t *testing.T) string {
	t.Helper()
	dir, err := images.DefaultCache(os.Getenv("MUSTER_CACHE"))
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func writeFiles(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, content := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}
