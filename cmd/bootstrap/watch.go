package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// withWatch declares the flags that repeat status. Without --watch, it runs once.
func withWatch(set *flag.FlagSet, wide *bool, once cli.Run) cli.Run {
	watch := set.Bool("watch", false, "refresh every two seconds")
	timeout := new(time.Duration)
	cli.DurationVar(set, timeout, "timeout", 0, "with --watch, exit as soon as the cluster is healthy, or after this `time`")
	return func(ctx context.Context, s cli.Streams, words []string) error {
		switch {
		case *timeout < 0 || *timeout > 0 && !*watch:
			return cli.Wrong(errors.New("--timeout requires --watch and a positive duration, such as 10m"))
		case *watch && (s.JSON || *wide):
			return cli.Wrong(errors.New("--watch cannot be combined with -o json or --wide"))
		case *watch:
			return watchStatus(ctx, s, set.Lookup("socket").Value.String(), *timeout)
		}
		return once(ctx, s, words)
	}
}

// watchStatus goes on while the agent restarts. A pipe gets a frame only when it has changed.
func watchStatus(ctx context.Context, s cli.Streams, socket string, timeout time.Duration) error {
	_, noTerminal := unix.IoctlGetTermios(int(os.Stdout.Fd()), unix.TCGETS)
	var end <-chan time.Time
	if timeout > 0 {
		end = time.After(timeout)
	}
	verdict := cli.Exit(cli.Unavailable, errAway)
	for last := ""; ; {
		list, err := readStatus(ctx, socket)
		if ctx.Err() != nil {
			return verdict
		}
		if cli.CodeOf(err) == cli.Permission {
			return err
		}
		text := frame(list)
		if verdict = nil; err != nil {
			text, verdict = strings.Join(wrap(err.Error(), columns), "\n")+"\n", cli.Exit(cli.Unavailable, errors.New(""))
		} else if !list.well() {
			verdict = cli.Exit(cli.Failed, errors.New(""))
		}
		if noTerminal == nil {
			fmt.Print("\x1b[H\x1b[2J") // s.Out would write it out
			fmt.Fprint(s.Out, text, time.Now().UTC().Format("15:04:05 UTC"), "; press Ctrl-C to exit\n")
		} else if text != last {
			fmt.Fprintln(s.Out, text)
		}
		if last = text; timeout > 0 && verdict == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return verdict
		case <-end:
			return verdict
		case <-time.After(2 * time.Second):
		}
	}
}

func isReady(s member.Status) bool { return s.Condition() == string(member.Ready) }

func (l serverList) named() []member.Status {
	return slices.DeleteFunc(slices.Clone(l.Servers), func(s member.Status) bool { return s.Name == "" && s.Phase == "" || !s.HasAgent() })
}

func (l serverList) well() bool {
	return len(l.Causes) == 0 && len(l.Servers) > 0 && !slices.ContainsFunc(l.named(), func(s member.Status) bool { return !isReady(s) })
}

// A serial console, less the line with the time and that of the cursor.
const columns, lines = 80, 22

// frame has the causes that fit, then the servers, those in trouble first.
func frame(list serverList) string {
	var out []string
	for i, c := range list.Causes {
		text := wrap("PROBLEM: "+c.Text, columns)
		if i > 0 && len(out)+len(text) > lines/2 {
			out = append(out, fmt.Sprintf("%s not shown (see bootstrap status).", plural(len(list.Causes)-i, "more problem")))
			break
		}
		out = append(out, text[:min(len(text), lines/2)]...)
	}
	servers, ready := list.named(), 0
	slices.SortFunc(servers, func(a, b member.Status) int {
		return cmp.Or(cmp.Compare(fmt.Sprint(isReady(a)), fmt.Sprint(isReady(b))), member.CompareNames(a.Name, b.Name))
	})
	const row = "%-16.16s %-13.13s %-12.12s %.36s"
	out = append(out, fmt.Sprintf(row, "NAME", "ROLE", "STATE", "ELASTIC IP / WAITING FOR"))
	shown := min(len(servers), lines-len(out)-1)
	for i, s := range servers {
		if isReady(s) {
			ready++
		}
		if i < shown {
			v := cluster.Visible
			out = append(out, fmt.Sprintf(row, v(cmp.Or(s.Name, "?")), v(cmp.Or(string(s.Role), "-")), v(s.Condition()), v(cmp.Or(s.Waiting, elasticIPs(s)))))
		}
	}
	last := fmt.Sprintf("%d of %d servers are ready", ready, len(servers))
	if shown < len(servers) {
		last += fmt.Sprintf("; %d not shown", len(servers)-shown)
	}
	return strings.Join(append(out, last), "\n") + "\n"
}

// wrap breaks between words, and within one that is longer than a line.
func wrap(text string, width int) (out []string) {
	for _, word := range strings.Fields(cluster.Visible(oneLine(text))) {
		for part := range slices.Chunk([]rune(word), width) {
			if last := len(out) - 1; last >= 0 && len([]rune(out[last]))+1+len(part) <= width {
				out[last] += " " + string(part)
			} else {
				out = append(out, string(part))
			}
		}
	}
	return out
}
