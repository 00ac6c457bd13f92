package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/test/rig"
)

const (
	quick   = "[sig-node] Pods (basic) should start [Conformance]"
	slow    = "[sig-apps] StatefulSet should scale [Slow] [Conformance]"
	serial  = "[sig-apps] Daemon set [Serial] should run [Slow] [Conformance]"
	garbage = "[sig-api-machinery] Garbage collector should orphan pods [Serial] [Conformance]"
	udp     = "[sig-network] LoadBalancers [Feature:LoadBalancer] should preserve UDP traffic"
	rolling = "[sig-network] LoadBalancers [Feature:LoadBalancer] should not have connectivity disruption during rolling update [Slow]"
)

func TestPlan(t *testing.T) {
	all := []string{garbage, serial, quick, quick + " twice", slow, udp, rolling}
	want := [][]lane{
		{{"longest", 1, []string{rolling}}, {"slow", 2, []string{slow, udp}}, {"parallel", 2, []string{quick, quick + " twice"}}},
		{{"serial", 1, []string{serial}}},
		{{"garbage-collector", 1, []string{garbage}}},
	}
	if diff := cmp.Diff(want, plan(all, 8), cmp.AllowUnexported(lane{})); diff != "" {
		t.Error(diff)
	}
	if got := plan(nil, 8); len(got) > 0 {
		t.Errorf("a plan without tests has phases: %v", got)
	}
	focus := regexp.MustCompile(lane{tests: []string{quick, slow}}.focus())
	for _, name := range all {
		if got := focus.MatchString("Kubernetes e2e suite " + name); got != (name == quick || name == slow) {
			t.Errorf("the focus matches %q: %v", name, got)
		}
	}
}

func TestFollower(t *testing.T) {
	const labels, place = " [sig-node, Conformance]\n", "k8s.io/kubernetes/test/e2e/pods.go:39\n"
	inAfterEach := strings.Replace(slow, "should", "[AfterEach] should", 1)
	for procs, log := range map[int]string{
		1: "[SynchronizedBeforeSuite] PASSED [0.1 seconds]\n" +
			udp + " twice" + labels + place + "  • [1.0 seconds]\n• [5.1 seconds]\n---\n" +
			slow + labels + place + "• [FAILED] [0.2 seconds]\n" + inAfterEach + labels +
			udp + labels + place + "• [INTERRUPTED] [0.2 seconds]\n" + udp + labels,
		2: "[SynchronizedBeforeSuite] PASSED [0.1 seconds]\n" +
			"• [5.1 seconds]\n" + udp + " twice" + labels + place + "  • [1.0 seconds]\n" + quick + labels +
			"• [FAILED] [0.2 seconds]\n" + inAfterEach + labels + place +
			"• [INTERRUPTED] [0.2 seconds]\n" + udp + labels,
	} {
		var got []string
		f := &follower{lane: lane{procs: procs, tests: []string{udp, udp + " twice", slow, quick}}, verdict: func(name, state string) { got = append(got, state+" "+name) }}
		if _, err := io.Copy(f, iotest.OneByteReader(strings.NewReader(log))); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff([]string{"passed " + udp + " twice", "failed " + slow}, got); diff != "" {
			t.Errorf("%d processes: %s", procs, diff)
		}
	}
}

func open(t *testing.T, dir string, resume bool, names ...string) *results {
	t.Helper()
	res, err := openResults(dir, names, resume, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	return res
}

func reported(name, state, message string) spec {
	sig, text, _ := strings.Cut(name, " ")
	s := spec{ContainerHierarchyTexts: []string{sig}, LeafNodeType: "It", LeafNodeText: text, State: state, CapturedGinkgoWriterOutput: "the test's log"}
	s.Failure.Message = message
	return s
}

func TestResume(t *testing.T) {
	dir, names := filepath.Join(t.TempDir(), "out"), []string{quick, slow, serial, garbage, udp}
	if _, err := openResults(dir, names, true, io.Discard); err == nil {
		t.Error("resumed without earlier results")
	}
	first := open(t, dir, false, names...)
	first.progress(quick, passed) // its lane is killed and leaves no report
	first.progress(slow, failed)
	err := first.addReport(names, []spec{
		reported(slow, "failed", "timed out"), reported(serial, "interrupted", "by user"),
		reported(garbage, "skipped", ""), reported(udp, "skipped", "needs two nodes"),
	})
	if err != nil {
		t.Fatal(err)
	}
	if log, err := os.ReadFile(first.Tests[slow][0].Output); err != nil || !strings.Contains(string(log), "timed out\n\nthe test's log") {
		t.Errorf("the failed test's output is %q, %v", log, err)
	}

	second := open(t, dir, true, names...)
	if diff := cmp.Diff(names[1:], second.outstanding()); diff != "" {
		t.Error(diff)
	}
	second.progress(slow, passed)
	second.progress(serial, passed)
	want := "passed\t" + quick + "\tpassed in run 1\n" +
		"passed\t" + slow + "\tfailed in run 1, passed in run 2\n" +
		"passed\t" + serial + "\tcut off in run 1, passed in run 2\n" +
		"no verdict\t" + garbage + "\tnot run\n" +
		"no verdict\t" + udp + "\tskipped in run 1\n"
	if diff := cmp.Diff(want, second.verdicts(names)); diff != "" {
		t.Error(diff)
	}
	want = `SIG                     TESTS  PASSED  PASSED ON RETRY  FAILED  NO VERDICT
api-machinery           1      0       0                0       1
apps                    2      1       1                0       0
node                    1      1       0                0       0
[Conformance]           4      2       1                0       1
[Feature:LoadBalancer]  1      0       0                0       1
`
	if diff := cmp.Diff(want, second.table(names)); diff != "" {
		t.Error(diff)
	}

	if fresh := open(t, dir, false, names...); len(fresh.outstanding()) != len(names) {
		t.Errorf("a new run kept verdicts: %v", fresh.Tests)
	}
	if previous := open(t, dir+".previous", true, names...); previous.verdict(slow) != passed {
		t.Errorf("a new run destroyed the earlier results: %v", previous.Tests)
	}
}

func TestOnlyTestsThatNeverStartedRunAgain(t *testing.T) {
	res := open(t, t.TempDir(), false, quick, slow)
	var got []lane
	err := runUntilStarted(t.Context(), lane{"slow", 2, res.names}, res, func(l lane) error {
		if got = append(got, l); len(got) == 2 {
			res.progress(quick, failed)
		}
		return nil
	})
	want := []lane{{"slow", 2, res.names}, {"slow-2", 2, res.names}, {"slow-3", 1, []string{slow}}}
	if diff := cmp.Diff(want, got, cmp.AllowUnexported(lane{})); diff != "" || err != nil {
		t.Error(diff, err)
	}
}

func TestWhatFailsARun(t *testing.T) {
	for _, c := range []struct {
		name, state, incident string
		excused               bool
		failover              float64
		want                  string
	}{
		{"pass", passed, "", false, 1, "<nil>"},
		{"failure", failed, "", false, 1, "FAILED: failed test (1)"},
		{"excused failure", failed, "", true, 1, "<nil>"},
		{"excused but cut off", cutOff, "", true, 1, "FAILED: test without a verdict (1)"},
		{"skipped", skipped, "", false, 1, "FAILED: test without a verdict (1)"},
		{"incident of an earlier run", passed, falseAlarm, false, 1, "FAILED: false alarm (1)"},
		{"no failover", passed, "", false, 0, "FAILED: failover not measured"},
	} {
		r, excused := record{Runs: 2, Tests: map[string][]attempt{quick: {{Run: 2, State: c.state}}}, FailoverSeconds: c.failover}, map[string]string{}
		if c.incident != "" {
			r.Incidents = []incident{{Run: 1, Kind: c.incident}}
		}
		if c.excused {
			excused[quick] = "the kernel lacks it"
		}
		if _, err := r.summary([]string{quick}, excused); fmt.Sprint(err) != c.want {
			t.Errorf("%s: got %v, want %s", c.name, err, c.want)
		}
	}
}

func TestProblemsIn(t *testing.T) {
	four, exit := strings.Repeat(`{"phase":"ready"},`, 4), errors.New("exit status 1")
	for _, c := range []struct {
		out  string
		err  error
		want string
	}{
		{`{"servers":[` + four + `{"phase":"ready"}]}`, nil, ""},
		{`{"servers":[` + four + `{"phase":"ready"}]}`, exit, "exit status 1"},
		{`{"servers":[` + four + `{}]}`, exit, "4 of 5 servers are ready"},
		{`{"servers":[` + four + `{"name":"node5","phase":"ready","problem":"no disk"}]}`, nil, `node5: "no disk"`},
		{`{"causes":[{"kind":"silent","text":"node5 is gone"}],"servers":[` + four + `{}]}`, exit, `silent: "node5 is gone"`},
		{"", exit, "exit status 1"},
	} {
		if got := strings.Join(problemsIn(c.out, c.err), "; "); got != c.want {
			t.Errorf("%s, %v: got %q, want %q", c.out, c.err, got, c.want)
		}
	}
}

func TestWithdrawalsAreRecorded(t *testing.T) {
	const monitor = `147.75.40.1 via 10.66.0.9 dev node4 proto bird metric 32
147.75.194.92 proto bird metric 32 \	nexthop via 10.66.0.3 dev node1 weight 1 \	nexthop via 10.66.0.5 dev node2 weight 1
147.75.194.92 via 10.66.0.5 dev node2 proto bird metric 32
Deleted 147.75.194.92 via 10.66.0.5 dev node2 proto bird metric 32
147.75.194.92 via 10.66.0.3 dev node1 proto bird metric 32
Deleted 147.75.194.92 via 10.66.0.3 dev node1 proto bird metric 32
`
	res, w := open(t, t.TempDir(), false), &routeWatch{changes: make(chan routeChange)}
	go w.read(strings.NewReader(monitor))
	w.recordWithdrawals(t.Context(), &cluster{controlPlanes: []*rig.Server{
		{Name: "node1", Addr: netip.MustParseAddr("10.66.0.3")}, {Name: "node2", Addr: netip.MustParseAddr("10.66.0.5")},
	}}, res)
	var got []string
	for _, i := range res.Incidents {
		got = append(got, strings.TrimPrefix(i.Text, "the routers lost their route through "))
	}
	if diff := cmp.Diff([]string{"node1", "node2", "node1"}, got); diff != "" {
		t.Error(diff)
	}
}

func TestLostConnectionIsRecorded(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var requests atomic.Int32
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		switch requests.Add(1) {
		case 2:
			w.WriteHeader(http.StatusTooManyRequests) // the connection survives
		case 3:
			panic(http.ErrAbortHandler)
		case 5:
			cancel()
		}
	}))
	defer server.Close()
	res, api := open(t, t.TempDir(), false), &apiClient{
		tls:      &tls.Config{RootCAs: server.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs, ServerName: "example.com"},
		dial:     func(context.Context) (net.Conn, error) { return net.Dial("tcp", server.Listener.Addr().String()) },
		interval: time.Millisecond,
	}
	api.hold(ctx, "example.com", res)
	if len(res.Incidents) != 1 || res.Incidents[0].Kind != lostConnection || res.APIRequests < 3 {
		t.Errorf("after %d requests, recorded %+v; want one lost connection", res.APIRequests, res.Incidents)
	}
}
