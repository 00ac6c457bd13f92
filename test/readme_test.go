package test

import (
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"
)

const (
	numberPattern = `\b\d+(?:[.,]\d+)*`
	unitPattern   = `(?: ?(?:ms|s|min|h|seconds?|minutes?|hours?|bytes|[KMG]i?B)\b| ?%| of \d+(?:,\d+)*)`
)

var (
	// quantityPattern captures a number, and its unit if it has one. The total in "1 of 500" counts as a unit.
	quantityPattern = regexp.MustCompile(`(` + numberPattern + `)(` + unitPattern + `)?`)
	// figurePattern matches text that needs a citation. Other numbers are versions or example sizes.
	figurePattern = regexp.MustCompile(numberPattern + unitPattern + `|^` + numberPattern + `$`)
	citation      = regexp.MustCompile(`\[([^\]]*)\]\(([^)\s]+)\)`)
	inlineCode    = regexp.MustCompile("`[^`]*`")
)

// TestReadmeFigures compares each figure in the README with the section that it cites.
func TestReadmeFigures(t *testing.T) {
	checked, problems := checkFigures(os.DirFS(".."))
	for _, problem := range problems {
		t.Error(problem)
	}
	if checked == 0 {
		t.Error("found no cited figures in README.md")
	}
}

func TestCheckFigures(t *testing.T) {
	const page = "# Figures\n## Boot\n0.6 s (FRR: 1.0\ns), [see](x.md#7)\n### Requests\n1 of 15,046 failed, 2 retried\n## Size\n7.8 KB\n"
	for _, c := range []struct{ name, readme, want string }{
		{"range", "| boot | [0.6 to 1.0 s](f.md#boot) |", ""},
		{"subsection", "| failed | [1 of 15,046](f.md#boot) |", ""},
		{"whole page", "It is [7.8 KB](f.md) on Debian 12.", ""},
		{"label and code", "| 5 servers, `sleep 3s` | [7.8 KB](f.md#size) |\n\n    sleep 3s", ""},
		{"different number", "| boot | [0.7 s](f.md#boot) |", `"0.7 s" not found in f.md#boot`},
		{"part of a number", "| boot | [6 s](f.md#boot) |", `"6 s" not found in f.md#boot`},
		{"different unit", "| boot | [0.6 min](f.md#boot) |", `"0.6 min" not found in f.md#boot`},
		{"different count", "| failed | [2 of 15,046](f.md#boot) |", `"2 of 15,046" not found in f.md#boot`},
		{"different section", "| size | [7.8 KB](f.md#boot) |", `"7.8 KB" not found in f.md#boot`},
		{"number in a link target", "| boot | [7](f.md#boot) |", `"7" not found in f.md#boot`},
		{"rest of the cell", "| size | [7.8 KB](f.md#size), 4.4 KB compressed |", `"4.4 KB" not found in f.md#size`},
		{"missing section", "| size | [7.8 KB](f.md#gone) |", "f.md#gone: heading not found"},
		{"missing page", "| size | [7.8 KB](g.md) |", "open g.md: file does not exist"},
		{"uncited cell", "| size | 7.8 KB |", `"7.8 KB" has no citation`},
		{"uncited count", "| servers | 1,000 |", `"1,000" has no citation`},
		{"uncited prose", "It needs 6 GiB and [7.8 KB](f.md).", `"6 GiB" has no citation`},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, got := checkFigures(fstest.MapFS{"README.md": {Data: []byte(c.readme)}, "f.md": {Data: []byte(page)}})
			var want []string
			if c.want != "" {
				want = []string{"README.md:1: " + c.want}
			}
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("problems (-want +got):\n%s", diff)
			}
		})
	}
}

// checkFigures returns how many numbers in README.md it compared with their sources, and the problems.
func checkFigures(root fs.FS) (checked int, problems []string) {
	readme, err := fs.ReadFile(root, "README.md")
	if err != nil {
		return 0, []string{err.Error()}
	}
	for n, line := range strings.Split(string(readme), "\n") {
		for _, claim := range claimsIn(line) {
			count, err := checkClaim(root, claim)
			checked += count
			if err != nil {
				problems = append(problems, fmt.Sprintf("README.md:%d: %v", n+1, err))
			}
		}
	}
	return checked, problems
}

// claimsIn splits a line by the scope of its citations: a link covers a whole table cell,
// but only its own text in prose.
func claimsIn(line string) []string {
	if strings.HasPrefix(line, "    ") {
		return nil // a code block
	}
	line = inlineCode.ReplaceAllString(line, "")
	if strings.HasPrefix(line, "|") {
		return strings.Split(line, "|")
	}
	return append(citation.FindAllString(line, -1), citation.ReplaceAllString(line, ""))
}

// checkClaim looks up each number of a claim in the section that its first link cites.
func checkClaim(root fs.FS, claim string) (checked int, err error) {
	text := visibleText(claim)
	link := citation.FindStringSubmatch(claim)
	if link == nil || strings.Contains(link[2], "://") {
		if figure := figurePattern.FindString(text); figure != "" {
			return 0, fmt.Errorf("%q has no citation", figure)
		}
		return 0, nil
	}
	quantities := quantityPattern.FindAllString(text, -1)
	if len(quantities) == 0 {
		return 0, nil
	}
	section, err := citedSection(root, link[2])
	if err != nil {
		return 0, err
	}
	// A bare number matches any unit, as the first number in "0.6 to 1.0 s" must.
	var known []string
	for _, m := range quantityPattern.FindAllStringSubmatch(visibleText(section), -1) {
		known = append(known, m[0], m[1])
	}
	for _, quantity := range quantities {
		if !slices.Contains(known, quantity) {
			return 0, fmt.Errorf("%q not found in %s", quantity, link[2])
		}
	}
	return len(quantities), nil
}

// visibleText removes link targets and line breaks.
func visibleText(markdown string) string {
	return strings.Join(strings.Fields(citation.ReplaceAllString(markdown, "$1")), " ")
}

// citedSection returns a section with its subsections, or the whole page if target has no anchor.
func citedSection(root fs.FS, target string) (string, error) {
	path, anchor, _ := strings.Cut(target, "#")
	page, err := fs.ReadFile(root, path)
	if err != nil || anchor == "" {
		return string(page), err
	}
	var section strings.Builder
	level := 0
	for line := range strings.Lines(string(page)) {
		if anchors := headings(line); len(anchors) > 0 {
			depth := len(line) - len(strings.TrimLeft(line, "#"))
			if level > 0 && depth <= level {
				break
			}
			if level == 0 && anchors[0] == anchor {
				level = depth
			}
		}
		if level > 0 {
			section.WriteString(line)
		}
	}
	if level == 0 {
		return "", fmt.Errorf("%s: heading not found", target)
	}
	return section.String(), nil
}
