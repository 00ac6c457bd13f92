package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"strings"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/completion"
)

// manCommand is hidden: it is for who packages the program. It is a function
// because it lists all commands, itself among them.
func manCommand() cli.Command {
	return cli.Command{
		Name: "man", Args: "> userdata.1", Hidden: true,
		Summary: "print the manual page userdata(1)",
		Help: `Prints the manual page for all commands, in man(7) format.

Example:
  userdata man > /usr/local/share/man/man1/userdata.1

Exit codes: 0 success, 64 usage error.
`,
		Flags: func(*flag.FlagSet) cli.Run {
			return func(_ context.Context, s cli.Streams, _ []string) error {
				writeManual(s.Out)
				return nil
			}
		},
	}
}

func writeManual(w io.Writer) {
	fmt.Fprint(w, `.TH USERDATA 1 2026-11-26 muster "muster manual"
.SH NAME
userdata \- generate the user-data that turns servers into a Kubernetes cluster
.SH SYNOPSIS
.B userdata
.I COMMAND
.RI [ flags ]
.SH DESCRIPTION
.B userdata
reads a cluster file and generates the user-data that every server in the cluster
boots with. Results are written to standard output, and messages to standard error.
.SH COMMANDS
`)
	for _, c := range program().Commands {
		if !c.Hidden {
			writeSection(w, c)
		}
	}
	fmt.Fprint(w, `.SH FILES
.TP
.I cluster.yaml
the cluster file; see docs/cluster\-file.md for all keys
.TP
.I cluster.lock.yaml
the artifacts that servers install, pinned by sha256
.TP
.I NAME.secret
the secret that lets servers join; readable by its owner only
.SH EXIT STATUS
.TP
.B 0
success
.TP
.B 1
failure; retrying may help
.TP
.B 64
usage error
.TP
.B 65
the cluster file or another input file is invalid
.SH SEE ALSO
docs/guide.md, docs/cluster\-file.md, docs/cookbook
`)
}

// writeSection is the section of one command.
func writeSection(w io.Writer, c cli.Command) {
	fmt.Fprintf(w, ".SS userdata %s %s\n", roff(c.Name), roff(c.Args))
	literal := false
	gap := false // an empty line that may begin a paragraph
	for line := range strings.Lines(strings.TrimSpace(c.Help)) {
		line = strings.TrimRight(line, "\n")
		if line == "" {
			gap = true
			continue
		}
		if indented := strings.HasPrefix(line, "  "); indented != literal {
			if literal = indented; literal {
				fmt.Fprint(w, ".PP\n.nf\n.RS 4\n")
			} else {
				fmt.Fprint(w, ".RE\n.fi\n.PP\n")
			}
		} else if gap && !literal {
			fmt.Fprint(w, ".PP\n")
		}
		gap = false
		fmt.Fprintln(w, roff(strings.TrimPrefix(line, "  ")))
	}
	if literal {
		fmt.Fprint(w, ".RE\n.fi\n")
	}
	set := flag.NewFlagSet(c.Name, flag.ContinueOnError)
	c.Flags(set)
	set.VisitAll(func(f *flag.Flag) {
		value, usage := flag.UnquoteUsage(f)
		fmt.Fprintf(w, ".TP\n.B %s", roff(completion.Dashes(f.Name)))
		if value != "" {
			fmt.Fprintf(w, " \\fI%s\\fR", roff(value))
		}
		if f.DefValue != "" && f.DefValue != "false" {
			usage += fmt.Sprintf(" (default %s)", f.DefValue)
		}
		fmt.Fprintf(w, "\n%s\n", roff(usage))
	})
}

// roff writes text so that man shows it as it is: hyphens that can be pasted, and
// no line that begins like a request.
func roff(text string) string {
	text = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, "^", `\(ha`, "~", `\(ti`, `"`, `\(dq`).Replace(text)
	if strings.HasPrefix(text, ".") {
		text = `\&` + text
	}
	return text
}
