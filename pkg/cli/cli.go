// Package cli is the frame that muster's two programs share: it finds the command, reads its
// flags, prints its help, and turns its error into an exit code.
//
// Floor 1, for muster's own programs.
package cli

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/input"
)

// Program is a program with commands, or a command that has commands itself.
type Program struct {
	Name       string
	Intro, End string // its help, around the list of commands
	Width      int    // of the names in that list
	Commands   []Command
	ExitCodes  []ExitCode                // of errors that bring none
	Values     func(*flag.Flag) []string // what a flag may be, for shells
}

// Command is one command. It prints its product on standard output and all else on
// standard error, and returns an error for the program to print.
type Command struct {
	Name, Summary string
	Args          string // for the line Usage, where Help does not begin with one
	Help          string
	Hidden        bool     // from the list of commands
	Section       string   // the title above it in that list, if any; see InSection
	Words         int      // how many arguments that are no flags it takes at most
	Choices       []string // what they may be, for shells
	Root          string   // why it needs root; empty: it does not
	// Flags declares its flags and returns what runs when they are read. A flag -o is its
	// default or json.
	Flags func(*flag.FlagSet) Run
	Group *Program // its own commands, in place of Flags
	// Verbatim ends the flags at the first word, for a command that passes its words to another program.
	Verbatim bool
}

// InSection returns copies of the commands with Section set to title. A program's help
// lists its commands in order, so those of one section must be adjacent.
func InSection(title string, commands ...Command) []Command {
	commands = slices.Clone(commands)
	for i := range commands {
		commands[i].Section = title
	}
	return commands
}

// Run runs a command; words are its arguments that are no flags.
type Run func(ctx context.Context, s Streams, words []string) error

// Any is a number of words that the command looks at itself.
const Any = -1

// Streams are the standard streams of a command.
type Streams struct {
	In       io.Reader
	Out, Err io.Writer
	JSON     bool // -o json was given
}

// WriteJSON prints what -o json asks for.
func (s Streams) WriteJSON(v any) error {
	e := json.NewEncoder(s.Out)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// Main runs the command that the program was called with, until it ends or one of these
// signals comes, one at least, and returns the exit code.
func (p Program) Main(ctx context.Context, signals ...os.Signal) int {
	ctx, stop := signal.NotifyContext(ctx, signals...)
	defer stop()
	return p.Run(ctx, os.Args[1:], Streams{In: os.Stdin, Out: os.Stdout, Err: os.Stderr})
}

// Run runs one command and returns the exit code.
func (p Program) Run(ctx context.Context, args []string, s Streams) int {
	s.Out, s.Err = cluster.Terminal(s.Out), cluster.Terminal(s.Err)
	if len(args) == 0 {
		p.help(s.Err)
		return Usage
	}
	if args[0] == "--version" || args[0] == "-version" {
		args = append([]string{"version"}, args[1:]...)
	}
	err := p.run(ctx, args, s)
	if err == nil {
		return 0
	}
	if text := err.Error(); text != "" {
		name := p.Name
		if p.has(args[0]) {
			name += " " + args[0]
		}
		fmt.Fprintf(s.Err, "%s: %s\n", name, text)
	}
	return p.exitCode(err)
}

func (p Program) has(command string) bool {
	return slices.ContainsFunc(p.Commands, func(c Command) bool { return c.Name == command })
}

func (p Program) run(ctx context.Context, args []string, s Streams) error {
	if len(args) == 0 {
		return Exit(Usage, fmt.Errorf("missing command; see %s --help", p.Name))
	}
	if len(strings.Join(args, " ")) > input.MaxCommandLine {
		return Exit(Usage, fmt.Errorf("the command line %w of %s; check for a file's content in place of its path", input.ErrTooLarge, input.FormatSize(input.MaxCommandLine)))
	}
	if slices.Contains([]string{"help", "-h", "--help"}, args[0]) {
		if len(args) > 1 && p.has(args[1]) {
			return p.run(ctx, append([]string{args[1], "--help"}, args[2:]...), s)
		}
		p.help(s.Out)
		return nil
	}
	for _, c := range p.Commands {
		switch {
		case c.Name != args[0]:
		case c.Group != nil:
			return c.Group.run(ctx, args[1:], s)
		default:
			return c.run(ctx, p, args[1:], s)
		}
	}
	return Exit(Usage, fmt.Errorf("unknown command %q; see %s --help", args[0], p.Name))
}

// help lists the commands, with a title wherever a section starts.
func (p Program) help(w io.Writer) {
	fmt.Fprint(w, p.Intro)
	listed := slices.DeleteFunc(slices.Clone(p.Commands), func(c Command) bool { return c.Hidden })
	section := ""
	for i, c := range listed {
		if c.Section != section && i > 0 {
			fmt.Fprintln(w)
		}
		if c.Section != section && c.Section != "" {
			fmt.Fprintf(w, "%s:\n", c.Section)
		}
		section = c.Section
		fmt.Fprintf(w, "  %-*s %s\n", p.Width, c.Name, c.Summary)
	}
	fmt.Fprint(w, p.End)
}

// run reads the flags, wherever they stand, and runs the command.
func (c Command) run(ctx context.Context, p Program, args []string, s Streams) error {
	name := p.Name + " " + c.Name
	set := flag.NewFlagSet(name, flag.ContinueOnError)
	set.SetOutput(io.Discard) // errors are printed once, by the program
	run := c.Flags(set)
	words, err := c.parse(set, args)
	if errors.Is(err, flag.ErrHelp) {
		c.help(s.Out, set)
		return nil
	}
	p.canonicalise(c, set, words)
	if o := set.Lookup("o"); err == nil && o != nil {
		if s.JSON = o.Value.String() == "json"; !s.JSON && o.Value.String() != o.DefValue {
			err = fmt.Errorf("invalid -o %q: expected %s or json", o.Value, o.DefValue)
		}
	}
	switch {
	case err != nil:
		err = Wrong(err)
	case c.Root != "" && os.Geteuid() != 0:
		err = Exit(Permission, fmt.Errorf("must be run as root because %s", c.Root))
	default:
		err = run(ctx, s, words)
	}
	if wrong := (wrongLine{}); errors.As(err, &wrong) {
		err = Exit(Usage, fmt.Errorf("%w; see %s --help", err, name))
	}
	return err
}

func (c Command) parse(set *flag.FlagSet, args []string) (words []string, err error) {
	for {
		if err := set.Parse(args); err != nil || set.NArg() == 0 {
			return words, err
		}
		if c.Verbatim {
			return set.Args(), nil
		}
		if len(words) == c.Words {
			return words, fmt.Errorf("unexpected argument %q", set.Arg(0))
		}
		words, args = append(words, set.Arg(0)), set.Args()[1:]
	}
}

func (c Command) help(w io.Writer, set *flag.FlagSet) {
	if c.Args != "" {
		fmt.Fprintf(w, "Usage: %s %s\n\n", set.Name(), c.Args)
	}
	fmt.Fprint(w, c.Help)
	has := false
	set.VisitAll(func(*flag.Flag) { has = true })
	if has {
		fmt.Fprintln(w, "\nFlags:")
		set.SetOutput(w)
		set.PrintDefaults()
	}
}
