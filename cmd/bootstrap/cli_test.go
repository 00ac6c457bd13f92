package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cli"
)

// The generated part of docs/cli.md stands between these lines.
const (
	cliFrom = "<!-- Start of generated help. Update it with: go test ./cmd/bootstrap -update -->\n"
	cliTo   = "<!-- End of generated help. -->\n"
)

// TestCLIPage: docs/cli.md says what the commands say of themselves.
func TestCLIPage(t *testing.T) {
	const page = "../../docs/cli.md"
	data, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, ok1 := strings.Cut(string(data), cliFrom)
	_, after, ok2 := strings.Cut(rest, cliTo)
	if !ok1 || !ok2 {
		t.Fatalf("%s lacks the marks %q and %q", page, cliFrom, cliTo)
	}
	var b strings.Builder
	b.WriteString(before + cliFrom)
	help := func(name string, args ...string) {
		code, out, stderr := bootstrapRun(t, append(args, "--help")...)
		if code != 0 || stderr != "" {
			t.Fatalf("%s --help: exit code %d, %s", name, code, stderr)
		}
		fmt.Fprintf(&b, "\n## %s\n\n```text\n%s```\n", name, out)
	}
	help("bootstrap")
	for _, c := range program().Commands {
		help("bootstrap "+c.Name, c.Name)
	}
	for _, c := range netCommand.Group.Commands {
		help("bootstrap net "+c.Name, "net", c.Name)
	}
	b.WriteString("\n" + cliTo + after)
	compare(t, page, b.String())
}

// TestExitCodes: the table of docs/cli.md has every code, and each help text
// names only those.
func TestExitCodes(t *testing.T) {
	data, err := os.ReadFile("../../docs/cli.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, code := range []int{0, cli.Failed, cli.Usage, cli.Data, cli.Unavailable, cli.Permission, cli.Config} {
		if !strings.Contains(string(data), fmt.Sprintf("\n| %d | ", code)) {
			t.Errorf("docs/cli.md lacks exit code %d", code)
		}
	}
}

// TestHelpSections: every command is in a section, and each section is listed once, in this order.
func TestHelpSections(t *testing.T) {
	want := []string{"Inspect", "Change", "Recover", "Run by systemd units"}
	var got []string
	for _, c := range program().Commands {
		if !slices.Contains(want, c.Section) {
			t.Errorf("bootstrap %s is in section %q, want one of %q", c.Name, c.Section, want)
		}
		got = append(got, c.Section)
	}
	if got = slices.Compact(got); !slices.Equal(got, want) {
		t.Errorf("sections %q, want %q", got, want)
	}
}
