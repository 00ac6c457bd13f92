package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/test/rig/machine"
)

// lane is a set of tests that one Ginkgo run executes.
type lane struct {
	name  string
	procs int
	tests []string
}

// plan arranges tests in phases. The lanes of a phase run at the same time.
func plan(names []string, procs int) [][]lane {
	take := func(name string, procs int, pattern string) lane {
		l, matches := lane{name: name}, regexp.MustCompile(pattern).MatchString
		var rest []string
		for _, test := range names {
			if matches(test) {
				l.tests = append(l.tests, test)
			} else {
				rest = append(rest, test)
			}
		}
		names, l.procs = rest, min(procs, len(l.tests))
		return l
	}
	// Each of these starts up to 100 pods, which delay any test that follows.
	garbage := take("garbage-collector", 1, `Garbage collector.*\[Serial\]`)
	serial := take("serial", 1, `\[Serial\]|\[Disruptive\]`)
	// These can wait for 5 to 15 minutes, so they get processes of their own and start at once.
	longest := take("longest", 6, `disruption during rolling update|cleanup finalizer|(CronJob|API chunking).*\[Slow\]`)
	slow := take("slow", max(1, procs/2), `\[Slow\]|\[Feature:LoadBalancer\]`)
	var phases [][]lane
	for _, phase := range [][]lane{{longest, slow, take("parallel", procs, ``)}, {serial}, {garbage}} {
		if phase = slices.DeleteFunc(phase, func(l lane) bool { return len(l.tests) == 0 }); len(phase) > 0 {
			phases = append(phases, phase)
		}
	}
	return phases
}

// focus matches exactly the lane's tests. Ginkgo puts the suite's description before each name.
func (l lane) focus() string {
	var quoted []string
	for _, name := range l.tests {
		quoted = append(quoted, regexp.QuoteMeta(name))
	}
	return "^Kubernetes e2e suite (?:" + strings.Join(quoted, "|") + ")$"
}

// spec is an entry of Ginkgo's JSON report.
type spec struct {
	ContainerHierarchyTexts    []string
	LeafNodeType, LeafNodeText string
	State                      string
	ParallelProcess            int
	RunTime                    time.Duration
	CapturedGinkgoWriterOutput string
	Failure                    struct{ Message string }
}

func (s spec) name() string {
	return strings.Join(s.ContainerHierarchyTexts, " ") + " " + s.LeafNodeText
}

func readReport(path string) ([]spec, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var suites []struct{ SpecReports []spec }
	if err := json.Unmarshal(data, &suites); err != nil || len(suites) != 1 {
		return nil, errors.Join(fmt.Errorf("%s is not the report of one suite", path), err)
	}
	return suites[0].SpecReports, nil
}

// listTests asks the suite for the names of the conformance and LoadBalancer tests.
func listTests(ctx context.Context, built images.Conformance, focus *regexp.Regexp) (names []string, err error) {
	dir, err := os.MkdirTemp("", "muster-conformance")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir) //nolint:errcheck // a temporary directory
	report := filepath.Join(dir, "report.json")
	cmd := exec.CommandContext(ctx, built.Suite, "--ginkgo.dry-run", `--ginkgo.focus=\[Conformance\]|\[Feature:LoadBalancer\]`, "--ginkgo.json-report="+report)
	cmd.Env = []string{"HOME=" + dir}
	if _, err := machine.Capture(ctx, cmd, cmd.Args); err != nil {
		return nil, err
	}
	specs, err := readReport(report)
	if err != nil {
		return nil, err
	}
	for _, s := range specs {
		if s.LeafNodeType == "It" && s.State == "passed" && focus.MatchString(s.name()) {
			names = append(names, s.name())
		}
	}
	if len(names) == 0 {
		return nil, fmt.Errorf("no conformance or LoadBalancer test matches FOCUS=%s", focus)
	}
	slices.Sort(names)
	return names, nil
}

// runTests runs the tests that have not passed yet.
func runTests(ctx context.Context, c *cluster, built images.Conformance, procs int, res *results) error {
	kubectl, err := c.KubectlCommand()
	if err != nil {
		return err
	}
	kubectlPath := kubectl[slices.IndexFunc(kubectl, func(arg string) bool { return filepath.Base(arg) == "kubectl" })]
	kubeconfig, err := c.AdminConf()
	if err != nil {
		return err
	}
	runLane := func(l lane) error {
		dir := filepath.Join(res.runDir, l.name)
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
		res.say("starting %s: %d tests, %d at a time", l.name, len(l.tests), l.procs)
		// All servers together have the CPU share of one process, and the suite's many would starve them.
		cmd := exec.Command("nice", "-n", "10", "nsenter", "--net="+c.client.Namespace(), built.Ginkgo,
			"--procs="+strconv.Itoa(l.procs), "--focus="+l.focus(), "--timeout=24h", "-v", "--no-color", "--silence-skips",
			"--output-dir="+dir, "--json-report=report.json", "--keep-separate-reports", built.Suite, "--",
			"--kubeconfig="+kubeconfig, "--kubectl-path="+kubectlPath, "--provider=skeleton",
			// Only the first process counts the nodes, so the others would skip tests that need two.
			"--num-nodes="+strconv.Itoa(len(c.workers)), "--disable-log-dump", "--report-dir="+dir)
		// The caller's proxy, kubeconfig and kubectl preferences must not reach the tests.
		cmd.Env = []string{"HOME=" + filepath.Join(c.Dir(), "home"), "PATH=" + filepath.Dir(kubectlPath) + ":/usr/sbin:/usr/bin:/sbin:/bin"}
		log := filepath.Join(dir, "ginkgo.log")
		ranErr := runGinkgo(ctx, cmd, log, &follower{lane: l, verdict: res.progress})
		// Ginkgo puts the suite's path before the name.
		report := filepath.Join(dir, "report.json")
		if written, _ := filepath.Glob(filepath.Join(dir, "*_report.json")); len(written) == 1 {
			if err := os.Rename(written[0], report); err != nil {
				return err
			}
		}
		specs, err := readReport(report)
		if err != nil {
			return fmt.Errorf("%s left no report (see %s): %w", l.name, log, errors.Join(ranErr, err))
		}
		res.say("finished %s", l.name)
		return res.addReport(l.tests, specs)
	}
	var errs []error
	for _, phase := range plan(res.outstanding(), procs) {
		if ctx.Err() != nil {
			break
		}
		var lanes sync.WaitGroup
		phaseErrs := make([]error, len(phase))
		for i, l := range phase {
			lanes.Go(func() { phaseErrs[i] = runUntilStarted(ctx, l, res, runLane) })
		}
		lanes.Wait()
		errs = append(errs, phaseErrs...)
	}
	return errors.Join(append(errs, context.Cause(ctx))...)
}

// runUntilStarted runs a lane, and up to twice more its tests that were never started. One failed
// request in the suite's setup would otherwise leave all of them without a verdict.
func runUntilStarted(ctx context.Context, l lane, res *results, run func(lane) error) (err error) {
	for try, name := 1, l.name; try <= 3 && len(l.tests) > 0 && ctx.Err() == nil; try++ {
		err = errors.Join(err, run(l))
		l.tests = res.notStarted(l.tests)
		l.name, l.procs = fmt.Sprint(name, "-", try+1), min(l.procs, len(l.tests))
	}
	return err
}

// runGinkgo runs cmd, and interrupts it when ctx ends.
func runGinkgo(ctx context.Context, cmd *exec.Cmd, log string, follow io.Writer) error {
	out, err := os.Create(log)
	if err != nil {
		return err
	}
	defer out.Close()
	cmd.Stdout, cmd.Stderr = io.MultiWriter(out, follow), out
	cmd.SysProcAttr, cmd.WaitDelay = &syscall.SysProcAttr{Setpgid: true}, 5*time.Second
	if err := cmd.Start(); err != nil {
		return err
	}
	signal := func(s syscall.Signal) { _ = syscall.Kill(-cmd.Process.Pid, s) } // the group may be gone
	defer signal(syscall.SIGKILL)
	done := make(chan error, 1)
	go func() { done <- cmd.Wait() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	// A second interrupt skips the cleanup, but if it comes too soon it truncates the report.
	for _, timeout := range []time.Duration{45 * time.Second, 30 * time.Second} {
		signal(syscall.SIGINT)
		select {
		case err := <-done:
			return err
		case <-time.After(timeout):
		}
	}
	signal(syscall.SIGKILL)
	return <-done
}
