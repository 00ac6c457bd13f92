package test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const placeholder = "…"

// enough words in a row are a sentence that somebody quotes; fewer may be a command or a name.
const enough = 5

// verb is a formatting verb of package fmt.
var verb = regexp.MustCompile(`%[-+# 0]*[0-9]*(\.[0-9]+)?(\[[0-9]+\])?[a-zA-Z]`)

// flatten joins the literals of a concatenation; all else is a value.
func flatten(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		if s, err := strconv.Unquote(e.Value); err == nil && e.Kind == token.STRING {
			return s
		}
	case *ast.BinaryExpr:
		if e.Op == token.ADD {
			return flatten(e.X) + flatten(e.Y)
		}
	}
	return placeholder
}

// manual are the pages that quote messages. A message has its remedy itself; these pages
// have what does not fit into one.
var manual = []string{"runbook.md", "messages.md"}

// TestRunbookHasNothingElse says which quoted messages no program prints any more. It
// compares the longest piece without a value.
func TestRunbookHasNothingElse(t *testing.T) {
	said := corpus(t)
	span, value := regexp.MustCompile("`[^`]+`"), regexp.MustCompile(`<[^<>]*>`)
	for _, page := range manual {
		data, err := os.ReadFile("../docs/" + page)
		if err != nil {
			t.Fatal(err)
		}
		for n, line := range strings.Split(string(data), "\n") {
			for _, s := range span.FindAllString(line, -1) {
				s = strings.TrimPrefix(strings.Trim(s, "`"), "waiting for ")
				longest := ""
				for piece := range strings.SplitSeq(value.ReplaceAllString(s, placeholder), placeholder) {
					if piece = strings.Trim(piece, " ,;:"); len(piece) > len(longest) {
						longest = piece
					}
				}
				if len(strings.Fields(longest)) >= enough && !strings.Contains(said, longest) {
					t.Errorf("docs/%s:%d: no source says %q", page, n+1, longest)
				}
			}
		}
	}
}

// corpus is every string of the product's sources, with a placeholder for each
// value, and the script that fetches the agent.
func corpus(t *testing.T) string {
	t.Helper()
	script, err := os.ReadFile("../pkg/userdata/fetch.sh")
	if err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	b.WriteString(regexp.MustCompile(`\$\([^"]*\)|\$[a-z]+|\$\{[^}]*\}`).ReplaceAllString(string(script), placeholder))
	for _, dir := range []string{"../pkg", "../cmd/bootstrap"} {
		err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case d.IsDir() && d.Name() == "testdata":
				return fs.SkipDir
			case d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
				return nil
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
			if err != nil {
				return err
			}
			ast.Inspect(file, func(n ast.Node) bool {
				if e, ok := n.(ast.Expr); ok {
					b.WriteString(strings.ReplaceAll(verb.ReplaceAllString(flatten(e), placeholder), "`", "") + "\n")
				}
				return true
			})
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return b.String()
}

// TestDocsNameExistingTests keeps claims, above all those in the threat model, from outliving the
// tests that support them.
func TestDocsNameExistingTests(t *testing.T) {
	tests, err := exec.CommandContext(t.Context(), "grep", "-rhoE", "--include=*_test.go", `^func Test\w+\(`, "..").Output()
	if err != nil {
		t.Fatal(err)
	}
	testName := regexp.MustCompile(`\bTest[A-Z]\w+`)
	for _, path := range allDocuments(t) {
		for _, name := range testName.FindAllString(content(t, ".", path), -1) {
			if !strings.Contains(string(tests), " "+name+"(") {
				t.Errorf("%s: test %s not found", path, name)
			}
		}
	}
}

// TestDocsNameExistingPaths checks every source path in a code span of the documents.
func TestDocsNameExistingPaths(t *testing.T) {
	checked := 0
	for _, path := range allDocuments(t) {
		for _, name := range sourcePaths(content(t, ".", path)) {
			checked++
			if found, err := filepath.Glob("../" + name); err != nil || len(found) == 0 {
				t.Errorf("%s: path %s not found", path, name)
			}
		}
	}
	if checked == 0 {
		t.Error("found no source paths in the documents")
	}
}

func TestSourcePaths(t *testing.T) {
	const page = "`pkg/a/b.go`, `go test ./test/c/ -run X`, `cmd/d_*.go`, `test/e/COMMIT`, `./pkg/f/...`, `/usr/pkg/g`, pkg/h\n"
	want := []string{"pkg/a/b.go", "test/c", "cmd/d_*.go", "test/e/*", "pkg/f"}
	if diff := cmp.Diff(want, sourcePaths(page)); diff != "" {
		t.Errorf("paths (-want +got):\n%s", diff)
	}
}

var sourcePath = regexp.MustCompile("[` ](?:\\./)?((?:pkg|cmd|test)/[\\w./*-]*)")

// sourcePaths returns the paths in a page's code spans as glob patterns. COMMIT stands for any release.
func sourcePaths(page string) (patterns []string) {
	for line := range strings.Lines(page) {
		for _, span := range inlineCode.FindAllString(line, -1) {
			for _, m := range sourcePath.FindAllStringSubmatch(span, -1) {
				patterns = append(patterns, strings.ReplaceAll(strings.TrimRight(m[1], "./"), "COMMIT", "*"))
			}
		}
	}
	return patterns
}

// TestBootTableNamesExistingFiles checks the last column of the boot table in docs/architecture.md,
// whose paths are relative to the agent's packages.
func TestBootTableNamesExistingFiles(t *testing.T) {
	section, err := citedSection(os.DirFS("../docs"), "architecture.md#boot-sequence")
	if err != nil {
		t.Fatal(err)
	}
	files := regexp.MustCompile("[|,] `((\\w+/)?\\w+\\.go)`").FindAllStringSubmatch(section, -1)
	if len(files) == 0 {
		t.Error("found no files in the boot table")
	}
	for _, m := range files {
		dir := "../pkg/bootstrap"
		if m[2] != "" {
			dir += "/internal"
		}
		if _, err := os.Stat(filepath.Join(dir, m[1])); err != nil {
			t.Error(err)
		}
	}
}

// TestStatusInTheGuide compares the guide's status tables with the golden files: first a cluster
// that is forming, then a formed cluster.
func TestStatusInTheGuide(t *testing.T) {
	headers := func(text string) (out []string) {
		for line := range strings.Lines(text) {
			if strings.HasPrefix(line, "NAME ") {
				out = append(out, strings.Join(strings.Fields(line), " "))
			}
		}
		return out
	}
	const goldens = "../cmd/bootstrap/testdata"
	guide, forming, formed := content(t, "../docs", "guide.md"), content(t, goldens, "status-forming.golden"), content(t, goldens, "status-formed.golden")
	want := headers(forming + formed)
	if len(want) != 2 {
		t.Fatalf("found %d tables in the golden files, want 2", len(want))
	}
	if diff := cmp.Diff(want, headers(guide)); diff != "" {
		t.Errorf("table headers (-golden +guide):\n%s", diff)
	}
	if !strings.Contains(guide, formed) {
		t.Errorf("docs/guide.md must show the status of a formed cluster as:\n%s", formed)
	}
}

// allDocuments adds the pages without examples to documents.
func allDocuments(t *testing.T) []string {
	t.Helper()
	return append(documents(t), "../CONTRIBUTING.md", "../SECURITY.md")
}

// TestLinks follows every relative link of the documents, headings included.
func TestLinks(t *testing.T) {
	link := regexp.MustCompile(`\]\(([^)\s]+)\)`)
	for _, path := range allDocuments(t) {
		data, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range link.FindAllStringSubmatch(string(data), -1) {
			target, heading, _ := strings.Cut(m[1], "#")
			if strings.Contains(target, "://") {
				continue
			}
			at := path
			if target != "" {
				at = filepath.Join(filepath.Dir(path), target)
			}
			linked, err := os.ReadFile(at)
			if err != nil {
				t.Errorf("%s links to %s: %v", path, m[1], err)
			} else if heading != "" && !slices.Contains(headings(string(linked)), heading) {
				t.Errorf("%s links to %s, which has no such heading", path, m[1])
			}
		}
	}
}

// TestIndexListsEveryPage keeps every page reachable from docs/README.md.
func TestIndexListsEveryPage(t *testing.T) {
	index, err := os.ReadFile("../docs/README.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range documents(t) {
		page, inDocs := strings.CutPrefix(path, "../docs/")
		// A subdirectory's own README lists its other pages.
		if !inDocs || page == "README.md" || strings.Contains(page, "/") && filepath.Base(page) != "README.md" {
			continue
		}
		if !strings.Contains(string(index), "]("+page) {
			t.Errorf("docs/README.md does not link to %s", page)
		}
	}
}

// TestNamedPages looks for every page that a program, a unit or a comment names.
func TestNamedPages(t *testing.T) {
	page := regexp.MustCompile(`\bdocs/[a-z/.-]+\.(md|json)\b`)
	for _, dir := range []string{"cmd", "pkg", "units", "images", "test"} {
		err := filepath.WalkDir("../"+dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || strings.Contains(path, "/testdata/") {
				return err
			}
			source, err := os.ReadFile(path)
			for _, name := range page.FindAllString(string(source), -1) {
				if _, err := os.Stat("../" + name); err != nil {
					t.Errorf("%s names %s: %v", path, name, err)
				}
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// headings are the anchors that GitHub gives a document's headings.
func headings(text string) []string {
	var out []string
	for line := range strings.Lines(text) {
		if title := strings.TrimLeft(line, "#"); title != line && strings.HasPrefix(title, " ") {
			kept := regexp.MustCompile(`[^a-z0-9 _-]`).ReplaceAllString(strings.ToLower(strings.TrimSpace(title)), "")
			out = append(out, strings.ReplaceAll(kept, " ", "-"))
		}
	}
	return out
}

// TestSourceGuideHasTheLayers compares the table in docs/source.md with
// the one that TestFloors enforces.
func TestSourceGuideHasTheLayers(t *testing.T) {
	data, err := os.ReadFile("../docs/source.md")
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]int{}
	for pkg, floor := range floors {
		want[strings.TrimPrefix(pkg, "pkg/")] = floor
	}
	got := map[string]int{}
	for _, row := range regexp.MustCompile(`(?m)^\| (-?[0-9]) \| ([^|]+) \|`).FindAllStringSubmatch(string(data), -1) {
		floor, err := strconv.Atoi(row[1])
		if err != nil {
			t.Fatal(err)
		}
		for pkg := range strings.SplitSeq(row[2], ",") {
			got[strings.Trim(pkg, " `")] = floor
		}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("layers in docs/source.md (-enforced +written):\n%s", diff)
	}
}

// TestSourceGuideHasTheFeatures compares the table of the agent's packages in docs/source.md with
// the order that TestFeaturesImportInOrder enforces.
func TestSourceGuideHasTheFeatures(t *testing.T) {
	section, err := citedSection(os.DirFS("../docs"), "source.md#the-agents-packages")
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, row := range regexp.MustCompile("(?m)^\\| `(\\w+)` \\|").FindAllStringSubmatch(section, -1) {
		got = append(got, row[1])
	}
	if diff := cmp.Diff(features, got); diff != "" {
		t.Errorf("the agent's packages in docs/source.md (-enforced +written):\n%s", diff)
	}
}
