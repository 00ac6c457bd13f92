package visit

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/test/netns"
)

func TestMain(m *testing.M) { netns.Main(m, nil) }

// A visitor goes on after requests that fail, and tells when they did.
func TestVisitor(t *testing.T) {
	netns.Need(t)
	page := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		client, _, _ := net.SplitHostPort(r.RemoteAddr)
		fmt.Fprintf(w, "served by w1 for %s\n", client)
	})
	server := httptest.NewServer(page)
	at := netip.MustParseAddrPort(server.Listener.Addr().String())
	from := netip.MustParseAddr("127.0.0.9")
	v := Start(t.Context(), "/proc/self/ns/net", from, at)
	await := func(what string, done func(Answers) bool) {
		t.Helper()
		for end := time.Now().Add(20 * time.Second); !done(v.Answers()); time.Sleep(10 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("%s: %s", what, v.Answers())
			}
		}
	}
	await("three answers", func(a Answers) bool { return a.Nodes()["w1"] >= 3 })
	server.Close()
	await("three failures", func(a Answers) bool { return len(a.Failed()) >= 3 })
	again, err := net.Listen("tcp", at.String())
	if err != nil {
		t.Fatal(err)
	}
	back := time.Now()
	second := &http.Server{Handler: page}
	defer second.Close()
	go func() { _ = second.Serve(again) }()
	await("answers again", func(a Answers) bool { return a.After(back).Nodes()["w1"] >= 2 })
	answers := v.Stop()
	if got := answers[0].Client; got != from.String() {
		t.Errorf("the server saw %q; want %s", got, from)
	}
	if failed := answers.After(back).Failed(); len(failed) > 0 {
		t.Errorf("after the server was back: %s", failed)
	}
	if gap := answers.Gap(); gap < 3*Often {
		t.Errorf("three requests failed, but the gap is %s", gap)
	}
	if n := len(v.Stop()); n != len(answers) {
		t.Errorf("%d answers became %d after the end", len(answers), n)
	}
}

func TestAnswers(t *testing.T) {
	at := func(tenths int) time.Time { return time.Date(2026, 12, 22, 21, 0, 0, tenths*1e8, time.UTC) }
	a := Answers{{Asked: at(0), Node: "w1"}, {Asked: at(1), Err: errors.New("refused")}, {Asked: at(2), Node: "w2"}, {Asked: at(3), Node: "w2"}}
	want := "4 requests, 1 failed, at most 200ms from one that was answered to the next\n  21:00:00.100: refused"
	if got := a.String(); got != want {
		t.Errorf("%q; want %q", got, want)
	}
	if got := a.After(at(2)); len(got) != 2 || len(got.Failed()) != 0 || got.Nodes()["w2"] != 2 {
		t.Errorf("after 200 ms: %v", got)
	}
	a[2].Took = time.Second
	if got := a.Outage(); got != 900*time.Millisecond {
		t.Errorf("with responses at 0, 0.3 and 1.2 s, the outage is %s", got)
	}
	if got := a.After(at(4)); len(got) != 0 {
		t.Errorf("after all: %v", got)
	}
}

// Rows of kubectl get services --no-headers.
func TestParseRow(t *testing.T) {
	for line, want := range map[string]string{
		"kubernetes   ClusterIP      10.96.0.1      <none>        443/TCP        3m":        "kubernetes invalid IP",
		"web          LoadBalancer   10.96.71.101   <pending>     80:30712/TCP   0s":        "web invalid IP",
		"web          LoadBalancer   10.96.71.101   147.75.40.8   80:30712/TCP   1s":        "web 147.75.40.8",
		"web  LoadBalancer  10.96.71.101  147.75.40.8,2604:1380:1:40::8  80:30712/TCP   1s": "web 147.75.40.8",
		"": "",
	} {
		r, ok := parseRow(line)
		if got := strings.TrimSpace(fmt.Sprintf("%s %s", r.name, r.address)); ok && got != want || ok != (want != "") {
			t.Errorf("%q: %q, %v; want %q", line, got, ok, want)
		}
	}
}
