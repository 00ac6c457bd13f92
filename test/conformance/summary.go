package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// knownFailures maps the name of each test that cannot pass to the reason. Such a failure is
// reported, but does not fail the run.
var knownFailures = map[string]string{
	"[sig-network] LoadBalancers [Feature:LoadBalancer] should handle load balancer cleanup finalizer for service [Slow]": "muster sets no finalizer on Services, because they could not be deleted after muster is removed",
}

// verdict is the test's latest verdict, or empty.
func (r *record) verdict(name string) string {
	for _, a := range slices.Backward(r.Tests[name]) {
		if a.State == passed || a.State == failed {
			return a.State
		}
	}
	return ""
}

// history lists the attempts at a test.
func (r *record) history(name string) string {
	var list []string
	for _, a := range r.Tests[name] {
		list = append(list, fmt.Sprintf("%s in run %d", a.State, a.Run))
	}
	return cmp.Or(strings.Join(list, ", "), "not run")
}

// retried reports whether a test passed only after it had failed.
func (r *record) retried(name string) bool {
	return r.verdict(name) == passed && slices.ContainsFunc(r.Tests[name], func(a attempt) bool { return a.State == failed })
}

type tally struct{ total, passed, retried, failed int }

func (r *record) count(names []string) tally {
	t := tally{total: len(names)}
	for _, name := range names {
		switch r.verdict(name) {
		case passed:
			t.passed++
		case failed:
			t.failed++
		}
		if r.retried(name) {
			t.retried++
		}
	}
	return t
}

// verdicts has one line for each test.
func (r *record) verdicts(names []string) string {
	var b strings.Builder
	for _, name := range names {
		fmt.Fprintf(&b, "%s\t%s\t%s\n", cmp.Or(r.verdict(name), "no verdict"), name, r.history(name))
	}
	return b.String()
}

// table counts the conformance tests by SIG, and the LoadBalancer tests.
func (r *record) table(names []string) string {
	var conformance, loadBalancer []string
	bySIG := map[string][]string{}
	for _, name := range names {
		if !strings.Contains(name, "[Conformance]") {
			loadBalancer = append(loadBalancer, name)
			continue
		}
		_, sig, _ := strings.Cut(name, "[sig-")
		sig, _, _ = strings.Cut(sig, "]")
		conformance, bySIG[sig] = append(conformance, name), append(bySIG[sig], name)
	}
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "SIG\tTESTS\tPASSED\tPASSED ON RETRY\tFAILED\tNO VERDICT")
	row := func(label string, names []string) {
		t := r.count(names)
		fmt.Fprintf(w, "%s\t%d\t%d\t%d\t%d\t%d\n", label, t.total, t.passed-t.retried, t.retried, t.failed, t.total-t.passed-t.failed)
	}
	for _, sig := range slices.Sorted(maps.Keys(bySIG)) {
		row(sig, bySIG[sig])
	}
	row("[Conformance]", conformance)
	row("[Feature:LoadBalancer]", loadBalancer)
	_ = w.Flush() // into memory
	return b.String()
}

// summary describes the results. The error says why they do not count as a pass.
func (r *record) summary(names []string, excused map[string]string) (string, error) {
	var b strings.Builder
	failures := 0
	for _, name := range names {
		switch attempts := r.Tests[name]; {
		case r.verdict(name) == failed && excused[name] != "":
			fmt.Fprintf(&b, "Known failure: %s\n  %s\n", name, excused[name])
		case r.verdict(name) == failed:
			failures++
			fmt.Fprintf(&b, "Failed: %s\n  %s\n", name, cmp.Or(attempts[len(attempts)-1].Output, "see ginkgo.log"))
		case r.retried(name):
			fmt.Fprintf(&b, "Passed on retry: %s\n  %s\n", name, r.history(name))
		case r.verdict(name) == "" && len(attempts) > 0:
			fmt.Fprintf(&b, "No verdict: %s\n  %s\n", name, r.history(name))
		}
	}
	kinds := map[string]int{}
	for _, i := range r.Incidents {
		if kinds[i.Kind]++; kinds[i.Kind] <= 5 { // results.json has all
			fmt.Fprintf(&b, "Run %d, %s, load %.0f: %s: %s\n", i.Run, i.Time.Format(time.TimeOnly), i.Load, i.Kind, i.Text)
		}
	}
	if b.Len() > 0 {
		b.WriteString("\n")
	}
	failover := "not measured"
	if r.FailoverSeconds > 0 {
		failover = fmt.Sprintf("%.1f s (limit: %.0f s)", r.FailoverSeconds, failoverBudget.Seconds())
	}
	fmt.Fprintf(&b, `%s
Runs, each on a new cluster:   %d
Highest load average:          %.0f
False alarms:                  %d in %d calls of bootstrap status
Lost API connections:          %d in %d requests
Elastic IP withdrawals:        %d
Dead API server's route gone:  %s
`, r.table(names), r.Runs, r.MaxLoad, kinds[falseAlarm], r.StatusPolls, kinds[lostConnection], r.APIRequests, kinds[withdrawal], failover)

	var reasons []string
	t := r.count(names)
	kinds["failed test"], kinds["test without a verdict"] = failures, t.total-t.passed-t.failed
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		if kinds[kind] > 0 {
			reasons = append(reasons, fmt.Sprintf("%s (%d)", kind, kinds[kind]))
		}
	}
	if r.FailoverSeconds == 0 {
		reasons = append(reasons, "failover not measured")
	}
	if len(reasons) > 0 {
		return b.String(), errors.New("FAILED: " + strings.Join(reasons, ", "))
	}
	return b.String(), nil
}
