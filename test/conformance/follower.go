package main

import (
	"bytes"
	"regexp"
	"strings"
)

// follower finds verdicts in Ginkgo's verbose output. Ginkgo writes its report only at the end,
// and not at all if it is killed.
type follower struct {
	lane    lane
	verdict func(name, state string)

	partial     []byte // an incomplete line
	name, state string
}

var (
	verdictLine = regexp.MustCompile(`^• (\[(?:FAILED|PANICKED|TIMEDOUT)\] )?\[[0-9.]+ seconds\]`)
	// failedNode is what Ginkgo inserts into the name of a test that failed.
	failedNode = regexp.MustCompile(`(?:TOP-LEVEL )?\[(?:It|\w+Each|DeferCleanup[^\]]*)\] `)
)

func (f *follower) Write(p []byte) (int, error) {
	f.partial = append(f.partial, p...)
	for {
		line, rest, found := bytes.Cut(f.partial, []byte("\n"))
		if !found {
			return len(p), nil
		}
		f.partial = rest
		f.line(string(line))
	}
}

// line takes one line. With one process, Ginkgo prints a test's name when the test starts. With
// several, it prints the name in the line after the verdict.
func (f *follower) line(line string) {
	if m := verdictLine.FindStringSubmatch(line); m != nil {
		f.state = passed
		if m[1] != "" {
			f.state = failed
		}
		if f.lane.procs > 1 {
			return
		}
	} else if strings.HasPrefix(line, "[") || f.state != "" {
		f.name, line = "", failedNode.ReplaceAllString(line, "")+" "
		for _, name := range f.lane.tests {
			if len(name) > len(f.name) && strings.HasPrefix(line, name+" ") {
				f.name = name
			}
		}
	}
	if f.state != "" && f.name != "" {
		f.verdict(f.name, f.state)
		f.name = ""
	}
	f.state = ""
}
