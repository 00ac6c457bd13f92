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
				s = strings.TrimPrefix(strings.Trim(s, "`"), "waits: ")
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

// TestThreatModelNamesTests keeps its claims from outliving the tests that show them.
func TestThreatModelNamesTests(t *testing.T) {
	page, err := os.ReadFile("../docs/threat-model.md")
	if err != nil {
		t.Fatal(err)
	}
	tests, err := exec.CommandContext(t.Context(), "grep", "-rhoE", "--include=*_test.go", `^func Test\w+\(`, "..").Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range regexp.MustCompile(`Test[A-Z]\w+`).FindAllString(string(page), -1) {
		if !strings.Contains(string(tests), " "+name+"(") {
			t.Errorf("there is no %s", name)
		}
	}
}

// TestStatusInTheGuide holds the tables of the guide to the form that status
// prints, as its golden files have it.
func TestStatusInTheGuide(t *testing.T) {
	header := func(path string) []string {
		data, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		var out []string
		for line := range strings.Lines(string(data)) {
			if strings.HasPrefix(line, "NAME ") {
				out = append(out, strings.Join(strings.Fields(line), " "))
			}
		}
		return out
	}
	golden, shown := header("../cmd/bootstrap/testdata/status-ready.golden"), header("../docs/guide.md")
	if len(golden) != 1 || len(shown) == 0 {
		t.Fatalf("%d tables in the golden file, %d in the guide", len(golden), len(shown))
	}
	for _, line := range shown {
		if line != golden[0] {
			t.Errorf("the guide shows %q, status prints %q", line, golden[0])
		}
	}
}

// TestLinks follows every relative link of the documents, headings included.
func TestLinks(t *testing.T) {
	link := regexp.MustCompile(`\]\(([^)\s]+)\)`)
	for _, path := range append(documents(t), "../CONTRIBUTING.md", "../SECURITY.md") {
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
