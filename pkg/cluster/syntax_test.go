package cluster

import (
	"fmt"
	"strings"
	"testing"
)

// TestGuiltyLine makes one mistake in each line of the file that `userdata init` writes. If it is
// no YAML then, the report is of this line, or of the next one and its hint names this one.
func TestGuiltyLine(t *testing.T) {
	good := strings.Split(string(Template("k8s-bgp", "0123456789abcdef", 5, 3)), "\n")
	value := func(with string) func(string) string {
		return func(line string) string {
			key, _, found := strings.Cut(line, ": ")
			if !found {
				return line
			}
			return key + ": " + with
		}
	}
	for _, row := range []struct {
		name    string
		mistake func(line string) string
		hint    string // besides that to check this line and the previous line
	}{
		{"one space too many", func(line string) string { return " " + line }, ""},
		{"one space too few", func(line string) string { return strings.TrimPrefix(line, " ") }, ""},
		{"no colon", func(line string) string { return strings.Replace(line, ":", "", 1) }, ""},
		{"no bracket opens", func(line string) string { return strings.NewReplacer("[", "", "{", "").Replace(line) }, ""},
		{"a bracket stays open", func(line string) string { return strings.NewReplacer("]", "", "}", "").Replace(line) }, "close the bracket that opens on this line"},
		{"a quote stays open", func(line string) string { return strings.Replace(line, ": ", `: "`, 1) }, "close the quote that opens on this line"},
		{"an asterisk", value("*cp"), "a value that begins with * must be quoted"},
		{"an asterisk and a dot", value("*.example.net"), "a value that begins with * must be quoted"},
		{"an at sign", value("@cp"), "a value that begins with @ must be quoted"},
		{"a percent sign", value("%cp"), "a value that begins with % must be quoted"},
		{"a backtick", value("`cp`"), "a value that begins with ` must be quoted"},
		{"a comparison", value(">=1.30"), "a value that begins with >= must be quoted"},
	} {
		found := 0
		for i, line := range good {
			lines := append([]string{}, good...)
			if lines[i] = row.mistake(line); lines[i] == line || strings.HasPrefix(strings.TrimSpace(line), "#") {
				continue
			}
			_, problems := Parse("c.yaml", []byte(strings.Join(lines, "\n")))
			if len(problems) == 0 || !strings.Contains(problems[0].Message, "invalid YAML") {
				continue
			}
			found++
			p := problems[0]
			names := p.Line == i+1 || p.Line == i+2 && strings.HasSuffix(p.Hint, "and the previous line") || strings.HasSuffix(p.Hint, fmt.Sprintf(" and line %d", i+1))
			if !names || p.Hint != row.hint && !strings.HasPrefix(p.Hint, "check the indentation") {
				t.Errorf("%s in line %d, %q: %s", row.name, i+1, lines[i], p)
			}
		}
		if found == 0 {
			t.Errorf("%s: reported in no line", row.name)
		}
	}
}
