package session

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// Two problems that alternate every second are each logged once, and status shows the latest.
func TestJournalIsNotFlooded(t *testing.T) {
	var journal bytes.Buffer
	now := time.Date(2027, 12, 18, 4, 0, 0, 0, time.UTC)
	b := newBoard(slog.New(slog.NewTextHandler(&journal, nil)), func(string) {}, func() time.Time { return now })
	lines := func() int { return strings.Count(journal.String(), "msg=problem") }
	expired := func() error { return errors.New("certificate has expired: current time " + now.Format(time.RFC3339)) }
	for range 300 {
		b.SetProblem(errors.New("network is unreachable"))
		b.SetProblem(expired())
		now = now.Add(time.Second)
	}
	if got := b.Read().Problem; lines() != 2 || !strings.Contains(got, "04:04:59") {
		t.Errorf("%d lines, expected 2; status shows %q", lines(), got)
	}
	now = now.Add(problemLogInterval)
	b.SetProblem(expired())
	if lines() != 3 {
		t.Errorf("%d lines after %s more, expected another one", lines(), problemLogInterval)
	}
	b.ClearProblem(expired())
	b.SetProblem(expired())
	if lines() != 4 {
		t.Errorf("%d lines when it is back after it was solved, expected another one", lines())
	}
	b.Enter(member.Ready)
	b.SetProblem(expired())
	if lines() != 5 {
		t.Errorf("%d lines in the next phase, expected another one", lines())
	}
}

func TestEqualIgnoringTimes(t *testing.T) {
	for _, c := range []struct {
		a, b string
		same bool
	}{
		{"x509: certificate has expired or is not yet valid: current time 2027-12-18T04:06:34Z is after 2027-12-18T04:00:00Z", "x509: certificate has expired or is not yet valid: current time 2027-12-18T04:06:35Z is after 2027-12-18T04:00:00Z", true},
		{"read tcp 10.0.0.1:43210->10.0.0.3:6443: connection reset by peer", "read tcp 10.0.0.1:43212->10.0.0.3:6443: connection reset by peer", true},
		{"no answer within 1m3.5s", "no answer within 998ms", true},
		{"at 2027-12-18 04:06:34.123 +0000 UTC m=+1.5", "at 2027-12-18 04:06:35 +0000 UTC m=+2.75", true},
		{"write /etc/.muster-a.yaml-18315: no space left", "write /etc/.muster-a.yaml-326: no space left", true},
		{"3 of 5 servers", "4 of 5 servers", false},
		{"connecting to 10.0.0.1:6443", "connecting to 10.0.0.3:6443", false},
		{"the certificate expired on 2027-12-18", "the certificate expired on 2027-12-19", false},
	} {
		if got := EqualIgnoringTimes(c.a, c.b); got != c.same {
			t.Errorf("the same: %t, expected %t:\n%s\n%s", got, c.same, c.a, c.b)
		}
	}
}
