package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mustermetal/muster/test/rig/machine"
)

// States of an attempt. Only the first two are verdicts.
const (
	passed  = "passed"
	failed  = "failed"
	skipped = "skipped"
	cutOff  = "cut off"
)

// Kinds of incidents. Each incident fails the run.
const (
	falseAlarm     = "false alarm"
	lostConnection = "lost API connection"
	withdrawal     = "Elastic IP withdrawal"
	slowFailover   = "slow failover"
	suiteFailure   = "failure outside a test"
)

// record is results.json. It covers a run and the runs that resumed it.
type record struct {
	Runs      int                  `json:"runs"`
	Tests     map[string][]attempt `json:"tests"`
	Incidents []incident           `json:"incidents"`
	// How much the watchers saw, so that "no incidents" has a meaning.
	StatusPolls int     `json:"statusPolls"`
	APIRequests int     `json:"apiRequests"`
	MaxLoad     float64 `json:"maxLoad"`
	// FailoverSeconds is how long the route to a killed API server remained; 0 if not measured.
	FailoverSeconds float64 `json:"failoverSeconds"`
}

type attempt struct {
	Run     int     `json:"run"`
	State   string  `json:"state"`
	Seconds float64 `json:"seconds,omitempty"`
	Output  string  `json:"output,omitempty"` // a file, unless the test passed
}

type incident struct {
	Run  int       `json:"run"`
	Time time.Time `json:"time"`
	Load float64   `json:"load"`
	Kind string    `json:"kind"`
	Text string    `json:"text"`
}

// results prints and saves what happens, as it happens.
type results struct {
	dir, runDir string
	names       []string // of the selected tests, sorted
	out         io.Writer

	mu sync.Mutex
	record
}

// openResults starts a run. Unless it resumes, earlier results move to DIR.previous.
func openResults(dir string, names []string, resume bool, out io.Writer) (*results, error) {
	r := &results{dir: dir, names: names, out: out, record: record{Tests: map[string][]attempt{}}}
	data, err := os.ReadFile(filepath.Join(dir, "results.json"))
	switch {
	case resume && errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("%s has no results to resume; run make conformance without RESUME", dir)
	case resume && err == nil:
		err = json.Unmarshal(data, &r.record)
	case errors.Is(err, fs.ErrNotExist):
		err = nil
	case err == nil:
		err = errors.Join(os.RemoveAll(dir+".previous"), os.Rename(dir, dir+".previous"))
	}
	if err != nil {
		return nil, fmt.Errorf("opening the results in %s: %w", dir, err)
	}
	r.Runs++
	r.runDir = filepath.Join(dir, fmt.Sprint("run-", r.Runs))
	if err := os.MkdirAll(r.runDir, 0o755); err != nil {
		return nil, err
	}
	return r, r.save()
}

func (r *results) say(format string, args ...any) {
	fmt.Fprintf(r.out, "%s %s\n", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

func (r *results) save() error {
	data, err := json.MarshalIndent(r.record, "", "  ")
	if err != nil {
		return err
	}
	return machine.ReplaceFile(filepath.Join(r.dir, "results.json"), data, 0o644)
}

// update changes the record and saves it.
func (r *results) update(change func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change()
	if err := r.save(); err != nil {
		r.say("cannot save the results: %v", err)
	}
}

// outstanding returns the selected tests that have neither passed nor failed for a known reason.
func (r *results) outstanding() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(r.names), func(name string) bool {
		return r.verdict(name) == passed || r.verdict(name) == failed && knownFailures[name] != ""
	})
}

// notStarted returns the tests that have no attempt in this run.
func (r *results) notStarted(tests []string) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(tests), func(name string) bool {
		return slices.ContainsFunc(r.Tests[name], func(a attempt) bool { return a.Run == r.Runs })
	})
}

// progress records a verdict before the report has it.
func (r *results) progress(name, state string) {
	r.update(func() { r.set(name, attempt{State: state}) })
}

// set records or replaces this run's attempt at a test.
func (r *results) set(name string, a attempt) {
	a.Run = r.Runs
	attempts := r.Tests[name]
	if last := len(attempts) - 1; last >= 0 && attempts[last].Run == a.Run {
		attempts[last] = a
		return
	}
	r.Tests[name] = append(attempts, a)
	t := r.count(r.names)
	r.say("%3d/%d %-7s %s", t.passed+t.failed, t.total, strings.ToUpper(a.State), name)
}

var notInFileName = regexp.MustCompile(`[^A-Za-z0-9]+`)

// addReport records a lane's report, and saves the output of the tests that did not pass.
func (r *results) addReport(tests []string, specs []spec) (err error) {
	for i, s := range specs {
		a, name := attempt{Seconds: s.RunTime.Round(100 * time.Millisecond).Seconds()}, s.name()
		switch s.State {
		case "passed":
			a.State = passed
		case "skipped":
			a.State = skipped
		case "interrupted":
			a.State = cutOff
		default:
			a.State = failed
		}
		// The other processes only repeat that the first has failed.
		if s.LeafNodeType != "It" && a.State == failed && s.ParallelProcess <= 1 {
			r.incident(suiteFailure, fmt.Sprintf("%s: %.300q", s.LeafNodeType, s.Failure.Message))
		}
		// A test that skips itself gives a reason; the others were never started.
		if a.State == skipped && s.Failure.Message == "" || !slices.Contains(tests, name) {
			continue
		}
		if a.State != passed {
			a.Output = filepath.Join(r.runDir, fmt.Sprintf("%.150s%d.log", notInFileName.ReplaceAllString(name[1:]+" ", "-"), i))
			err = errors.Join(err, os.WriteFile(a.Output, []byte(name+"\n\n"+s.Failure.Message+"\n\n"+s.CapturedGinkgoWriterOutput), 0o644))
		}
		r.mu.Lock()
		r.set(name, a)
		r.mu.Unlock()
	}
	r.update(func() {})
	return err
}

func (r *results) incident(kind, text string) {
	r.update(func() {
		i := incident{Run: r.Runs, Time: time.Now(), Load: loadAverage(), Kind: kind, Text: text}
		r.Incidents = append(r.Incidents, i)
		r.say("%s at load %.0f: %s", strings.ToUpper(kind), i.Load, text)
	})
}

func loadAverage() (load float64) {
	data, _ := os.ReadFile("/proc/loadavg") // it only annotates, so 0 will do
	_, _ = fmt.Sscan(string(data), &load)
	return load
}

// finish prints and saves the summary. It returns an error unless the run has passed.
func (r *results) finish() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	summary, verdict := r.summary(r.names, knownFailures)
	fmt.Fprintf(r.out, "\n%s\nVerdicts, reports and journals are in %s.\n", summary, r.dir)
	return errors.Join(verdict, r.save(),
		os.WriteFile(filepath.Join(r.dir, "summary.txt"), []byte(summary), 0o644),
		os.WriteFile(filepath.Join(r.dir, "verdicts.txt"), []byte(r.verdicts(r.names)), 0o644))
}
