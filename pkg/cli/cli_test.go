package cli

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
)

var errKind = errors.New("a kind")

// program has a command that takes one word, and a group with the same one in it.
func program() Program {
	c := Command{Name: "do", Help: "Does it.\n", Words: 1, Flags: func(set *flag.FlagSet) Run {
		yes, ca := set.Bool("yes", false, "do it"), set.String("ca", "", "a `hash`")
		set.String("o", "text", "the `format`")
		return func(_ context.Context, s Streams, words []string) error {
			switch *ca {
			case "kind":
				return fmt.Errorf("it is %w", errKind)
			case "wrong":
				return Wrong(errors.New("it is wrong"))
			case "silent":
				return Exit(Data, errors.New(""))
			}
			_, err := fmt.Fprintln(s.Out, words, *yes, s.JSON)
			return err
		}
	}}
	return Program{
		Name: "prog", Intro: "A program.\n", End: "The end.\n", Width: 3, ExitCodes: []ExitCode{{errKind, Config}},
		Commands: []Command{c, {Name: "on", Group: &Program{Name: "prog on", Commands: []Command{c}}}},
	}
}

// TestRun: flags stand before or after the word, and every end has its exit code.
func TestRun(t *testing.T) {
	const list, help = "A program.\n  do  \n  on  \nThe end.\n", "Does it.\n\nFlags:\n"
	for _, test := range []struct {
		line     string
		code     int
		out, err string
	}{
		{"", Usage, "", list},
		{"--help", 0, list, ""},
		{"help", 0, list, ""},
		{"help do", 0, help, ""},
		{"help do x", 0, help, ""},
		{"help on do", 0, help, ""},
		{"on help do", 0, help, ""},
		{"help undo", 0, list, ""},
		{"undo", Usage, "", "prog: unknown command \"undo\"; see prog --help\n"},
		{"do", 0, "[] false false\n", ""},
		{"do x", 0, "[x] false false\n", ""},
		{"do x --yes", 0, "[x] true false\n", ""},
		{"do --yes x -o json", 0, "[x] true true\n", ""},
		{"do --ca x", 0, "[] false false\n", ""},
		{"do --ca x y", 0, "[y] false false\n", ""},
		{"do x --help", 0, help, ""},
		{"do x y", Usage, "", "prog do: unexpected argument \"y\"; see prog do --help\n"},
		{"do --no x", Usage, "", "prog do: flag provided but not defined: -no; see prog do --help\n"},
		{"do -o yaml", Usage, "", "prog do: invalid -o \"yaml\": expected text or json; see prog do --help\n"},
		{"do --ca wrong", Usage, "", "prog do: it is wrong; see prog do --help\n"},
		{"do --ca kind", Config, "", "prog do: it is a kind\n"},
		{"do --ca silent", Data, "", ""},
		{"on", Usage, "", "prog on: missing command; see prog on --help\n"},
		{"on do x", 0, "[x] false false\n", ""},
		{"on do x y", Usage, "", "prog on: unexpected argument \"y\"; see prog on do --help\n"},
	} {
		var out, talk bytes.Buffer
		code := program().Run(t.Context(), strings.Fields(test.line), Streams{Out: &out, Err: &talk})
		if code != test.code || !strings.HasPrefix(out.String(), test.out) || out.Len() > 0 && test.out == "" || talk.String() != test.err {
			t.Errorf("prog %s: exit code %d, %q, %q; want %d, %q, %q", test.line, code, &out, &talk, test.code, test.out, test.err)
		}
	}
}

func TestHelpSections(t *testing.T) {
	p := Program{Intro: "Intro.\n\n", End: "\nEnd.\n", Width: 4, Commands: slices.Concat(
		InSection("Secret", Command{Name: "man", Hidden: true}),
		InSection("Inspect", Command{Name: "get", Summary: "show one"}, Command{Name: "list", Summary: "show all"}),
		InSection("Change", Command{Name: "set", Summary: "change one"}),
		[]Command{{Name: "misc", Summary: "has no section"}},
	)}
	const want = `Intro.

Inspect:
  get  show one
  list show all

Change:
  set  change one

  misc has no section

End.
`
	var out bytes.Buffer
	if code := p.Run(t.Context(), []string{"--help"}, Streams{Out: &out, Err: &out}); code != 0 || out.String() != want {
		t.Errorf("exit code %d, got:\n%swant:\n%s", code, &out, want)
	}
}
