package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Severity says whether a problem stops the file from being used.
type Severity string

// Severities.
const (
	SeverityError   Severity = "error"
	SeverityWarning Severity = "warning"
)

// Problem is one thing that is wrong with a cluster file, at its place.
type Problem struct {
	File     string   `json:"file"`
	Line     int      `json:"line"`   // from 1
	Col      int      `json:"col"`    // from 1, in characters
	EndCol   int      `json:"endCol"` // of the character after what is wrong
	Path     string   `json:"path"`   // such as spec.servers.expect; empty for the whole file
	Message  string   `json:"message"`
	Hint     string   `json:"hint,omitempty"` // what to do
	Severity Severity `json:"severity"`
	excerpt  string
}

// String is file:line:col: path: message (hint), the form that editors jump to;
// a warning says so after its place.
func (p Problem) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s:%d:%d: ", p.File, p.Line, p.Col)
	if p.Severity == SeverityWarning {
		b.WriteString("warning: ")
	}
	if p.Path != "" {
		b.WriteString(p.Path + ": ")
	}
	b.WriteString(p.Message)
	if p.Hint != "" {
		b.WriteString(" (" + p.Hint + ")")
	}
	return Visible(b.String()) // keys of the file are in it
}

// Err makes one error of the problems that are errors, nil when there are none.
func Err(problems []Problem) error {
	var errs []error
	for _, p := range problems {
		if p.Severity == SeverityError {
			errs = append(errs, errors.New(p.String()))
		}
	}
	return errors.Join(errs...)
}

// place is where something stands in a file.
type place struct{ line, col int }

// report collects problems and knows where each path stands.
type report struct {
	file     string
	problems []Problem
	values   map[string]place  // of a path's value
	keys     map[string]place  // of a path's key
	broken   map[string]bool   // paths whose value was refused already
	written  map[string]string // the user's path of each list element that spellings have moved

	brokenInOrder []string // the keys of broken, sorted on demand
	omitted       [2]tally // errors and warnings beyond maxProblems
	reparsed      int      // bytes parsed again to locate syntax errors
	included      int      // bytes read from the files that the cluster file names
}

// maxProblems is the number of errors that are reported for a file, and separately the number of
// warnings, so that warnings never displace an error. The first ones in the file are kept.
const maxProblems = 100

// tally counts the problems of one severity that are not reported.
type tally struct {
	count int
	first place
}

func (r *report) tally(s Severity) *tally {
	if s == SeverityError {
		return &r.omitted[0]
	}
	return &r.omitted[1]
}

// omits reports whether a problem at a place would only be counted. Callers can then skip an
// expensive hint.
func (r *report) omits(s Severity, at place) bool {
	t := r.tally(s)
	return t.count > 0 && t.first.compare(at) < 0
}

func (p place) compare(q place) int { return cmp.Or(p.line-q.line, p.col-q.col) }

// errorf reports an error at the value of path.
func (r *report) errorf(path, hint, format string, args ...any) {
	r.add(SeverityError, r.place(path, r.values), path, hint, fmt.Sprintf(format, args...))
}

// warnf reports a warning at the value of path.
func (r *report) warnf(path, hint, format string, args ...any) {
	r.add(SeverityWarning, r.place(path, r.values), path, hint, fmt.Sprintf(format, args...))
}

// missing reports that path is not there, at the key of what should hold it.
func (r *report) missing(path, hint string) {
	at := r.place(parent(path), r.keys)
	if own, ok := r.keys[path]; ok { // the key stands there without a value
		at = own
	}
	r.add(SeverityError, at, path, hint, "is missing")
}

// onProblem is set by the test that requires every error to be reached and its hint to work.
var onProblem func(Problem)

// add appends a problem unless path was refused already: what follows from a
// value that could not be read is noise.
func (r *report) add(s Severity, at place, path, hint, message string) {
	if !r.fine(path) {
		return
	}
	if r.omits(s, at) {
		r.tally(s).count++
		return
	}
	r.problems = append(r.problems, Problem{
		File: r.file, Line: at.line, Col: at.col, Path: path, Message: message, Hint: hint, Severity: s,
	})
	if onProblem != nil {
		onProblem(r.problems[len(r.problems)-1])
	}
	if len(r.problems) > 4*maxProblems {
		r.trim()
	}
}

// fine says that none of the paths, nor anything above one, was refused.
func (r *report) fine(paths ...string) bool {
	for _, p := range paths {
		for ; ; p = above(p) {
			if r.broken[p] {
				return false
			}
			if p == "" {
				break
			}
		}
	}
	return true
}

// whole says that nothing at or below path was refused, so that it may be judged as one.
func (r *report) whole(path string) bool {
	if len(r.brokenInOrder) != len(r.broken) { // paths are only ever added
		r.brokenInOrder = sortedKeys(r.broken)
	}
	for _, prefix := range []string{path + ".", path + "["} {
		if i, _ := slices.BinarySearch(r.brokenInOrder, prefix); i < len(r.brokenInOrder) && strings.HasPrefix(r.brokenInOrder[i], prefix) {
			return false
		}
	}
	return !r.broken[path]
}

// place finds path, or the nearest thing above it that stands in the file.
func (r *report) place(path string, in map[string]place) place {
	for ; path != ""; path = above(path) {
		if at, ok := in[path]; ok {
			return at
		}
	}
	return place{1, 1}
}

// trim puts the problems in the order of the file, the same in every run, and counts those
// beyond maxProblems instead of keeping them.
func (r *report) trim() {
	slices.SortStableFunc(r.problems, func(a, b Problem) int {
		if order := (place{a.Line, a.Col}).compare(place{b.Line, b.Col}); order != 0 {
			return order
		}
		return cmp.Or(strings.Compare(a.Path, b.Path), strings.Compare(a.Message, b.Message))
	})
	kept := map[Severity]int{}
	r.problems = slices.DeleteFunc(r.problems, func(p Problem) bool {
		if kept[p.Severity]++; kept[p.Severity] <= maxProblems {
			return false
		}
		t, at := r.tally(p.Severity), place{p.Line, p.Col}
		if t.count++; t.count == 1 || at.compare(t.first) < 0 {
			t.first = at
		}
		return true
	})
}

// sorted returns the problems in the order of the file, followed by the numbers of those that
// were omitted.
func (r *report) sorted() []Problem {
	r.trim()
	problems := r.problems
	for _, s := range []Severity{SeverityWarning, SeverityError} {
		if t := r.tally(s); t.count > 0 {
			problems = append(problems, Problem{
				File: r.file, Line: t.first.line, Col: t.first.col, Severity: s,
				Message: fmt.Sprintf("%s not shown, starting here; only the first %d are listed", are(t.count, "more "+string(s)), maxProblems),
			})
		}
	}
	return problems
}

// above is parent for walking up a path. It skips the end of a very long path, where every dot
// in a key would cost a lookup.
func above(path string) string { return parent(path[:min(len(path), 256)]) }

// parent cuts the last step off a path: a.b[1] -> a.b -> a -> "".
func parent(path string) string {
	return path[:max(strings.LastIndexAny(path, ".["), 0)]
}

// join makes the path of a key below path.
func join(path, key string) string {
	if path == "" {
		return key
	}
	return path + "." + key
}
