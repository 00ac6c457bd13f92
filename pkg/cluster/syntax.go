package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"gopkg.in/yaml.v3"
)

// syntax reports that the file is not YAML.
func (d *decoder) syntax(data []byte) {
	for i, l := range strings.Split(string(data), "\n") {
		if strings.HasPrefix(l, "```") {
			d.add(SeverityError, place{i + 1, 1}, "", "remove the lines with ```", "found a Markdown code fence, possibly copied from a chat")
			return
		}
	}
	at, message, hint := d.mistake(data)
	d.add(SeverityError, at, "", hint, message)
}

// mistake is why a text is not YAML, where a person must correct it.
func (r *report) mistake(data []byte) (at place, message, hint string) {
	lines := strings.Split(string(data), "\n")
	said, read := complain(lines)
	stop := r.stops(said, lines[:read])
	// A quote that stays open ends at the next one, and only what follows is no YAML.
	for r.mayReparse(lines[:stop-1]) {
		before, read := complain(lines[:stop-1])
		if before.text == "" || before.unfinished() {
			break
		}
		said, stop = before, r.stops(before, lines[:read])
	}
	for _, i := range []int{stop - 1, stop, stop - 2} { // a tab may end what the parser reads
		if i < 0 || i >= len(lines) {
			continue
		}
		if tab := strings.IndexByte(lines[i][:indent(lines[i])], '\t'); tab >= 0 {
			return place{i + 1, tab + 1}, "the indentation contains a tab, which YAML does not allow", "indent with spaces, two per level"
		}
	}
	line, above := lines[stop-1], "the previous line"
	for i := stop - 2; i >= 0; i-- {
		if text := strings.TrimSpace(lines[i]); text != "" && text[0] != '#' {
			if i < stop-2 {
				above = fmt.Sprintf("line %d", i+1)
			}
			break
		}
	}
	at, hint = place{stop, 1}, "check the indentation, quotes and colons of this line and "+above
	begins := unquoted.FindStringSubmatchIndex(line)
	switch {
	case strings.Contains(said.text, "exceeded max depth"):
		said.text = fmt.Sprintf("nested more than %d levels deep", maxDepth)
	case said.text == "found unexpected end of stream":
		hint = "close the quote that opens on this line"
	case begins != nil && needsQuotes.MatchString(said.text):
		at.col = utf8.RuneCountInString(line[:begins[2]]) + 1
		hint = "a value that begins with " + line[begins[2]:begins[3]] + " must be quoted"
	case said.unfinished() && said.line < stop && indent(line) <= indent(lines[said.line-1]):
		at.line, hint = said.line, "close the bracket that opens on this line"
	case said.unfinished():
		hint = "check the commas, quotes and brackets of this line and " + above
	}
	return at, "invalid YAML: " + said.text, hint
}

func indent(line string) int { return len(line) - len(strings.TrimLeft(line, " \t")) }

var (
	// unquoted finds what only a value in quotes may begin with.
	unquoted    = regexp.MustCompile("(?:^\\s*|[:-]\\s+|[\\[{,]\\s*)([*&@%`]|[|>][^-+0-9\\s])")
	needsQuotes = regexp.MustCompile(`^unknown anchor|cannot start any token|alphabetic or numeric|comment or line break`)
)

// complaint is what yaml.v3 says of a text that is not YAML, and the line it names, 0 for none:
// where the mapping, the list or the word begins that it was reading.
type complaint struct {
	line int
	text string
}

var (
	complaintLine = regexp.MustCompile(`^yaml: line (\d+): `)
	// ofMapping are complaints that name the line in which the mapping or the list begins.
	ofMapping = regexp.MustCompile(`^did not find expected (key|'-'|',|<)`)
)

// lineReader reads at most one line at a time, and so knows how far the parser got.
type lineReader struct {
	rest string
	read int // lines
	open bool
}

func (l *lineReader) Read(p []byte) (int, error) {
	if l.rest == "" {
		return 0, io.EOF
	}
	if !l.open {
		l.read++
	}
	n := copy(p, l.rest)
	end := bytes.IndexByte(p[:n], '\n')
	if l.open = end < 0; !l.open {
		n = end + 1
	}
	l.rest = l.rest[n:]
	return n, nil
}

// complain parses lines, and also returns how many of them the parser read.
func complain(lines []string) (c complaint, read int) {
	// yaml.v3 names no line where it means the first, so an empty one comes before.
	in := &lineReader{rest: "\n" + strings.Join(lines, "\n")}
	dec := yaml.NewDecoder(in)
	var err error
	for err == nil {
		err = dec.Decode(new(yaml.Node))
	}
	if read = max(in.read-1, 1); in.rest == "" {
		read = len(lines)
	}
	if errors.Is(err, io.EOF) {
		return c, read
	}
	c.text = strings.TrimPrefix(err.Error(), "yaml: ")
	if m := complaintLine.FindStringSubmatch(err.Error()); m != nil {
		_, _ = fmt.Sscan(m[1], &c.line)
		c.text = strings.TrimPrefix(err.Error(), m[0])
		if !ofMapping.MatchString(c.text) && c.text != "did not find expected node content" { // these count lines from 0
			c.line--
		}
	}
	return c, read
}

// unfinished says that the complaint is of brackets, which a beginning of the text may leave open.
func (c complaint) unfinished() bool {
	return strings.HasPrefix(c.text, "did not find expected ','") || c.text == "did not find expected node content"
}

// stops is the line at which yaml.v3 gives up: the shortest beginning of the text about which it
// complains in the same way ends there.
func (r *report) stops(c complaint, lines []string) int {
	if c.line > 0 && !ofMapping.MatchString(c.text) {
		return min(c.line, len(lines)) // it counts one more at the end of a text without a last line feed
	}
	end := ""
	if c.unfinished() {
		end = ",,,," // of this it complains in another way than of brackets that are still open
	}
	// It is among the last lines that were read, so step back from there in growing steps.
	low, high := 0, len(lines)
	for step := 1; high-low > 1; step *= 2 {
		n := max(high-step, (low+high)/2)
		if !r.mayReparse(lines[:n]) {
			break
		}
		if same, _ := complain(append(lines[:n:n], end)); same == c {
			high = n
		} else {
			low = n
		}
	}
	return high
}

// mayReparse limits the work of locating syntax errors. In a file that is close to MaxBytes,
// the reported line can therefore be shortly after the error.
func (r *report) mayReparse(lines []string) bool {
	for _, line := range lines {
		r.reparsed += len(line) + 1
	}
	return r.reparsed <= MaxBytes
}
