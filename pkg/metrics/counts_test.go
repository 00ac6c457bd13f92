package metrics

import (
	"log/slog"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/member"
)

func TestCounts(t *testing.T) {
	for _, row := range []struct {
		message string
		args    []any
		want    string // the counters that are not 0
	}{
		{"any message", []any{"dst", 1, "event", RouteAdded}, `repairs_total{what="route"} 1`},
		{"any message", []any{"event", AddressAdded}, `repairs_total{what="address"} 1`},
		{"any message", []any{"event", FirewallWritten}, `repairs_total{what="firewall"} 1`},
		{"any message", []any{"event", NodeRecreated}, `repairs_total{what="node"} 1`},
		{"any message", []any{"event", EnrolmentRejected}, `refusals_total{what="key"} 1`},
		{"any message", []any{"event", JoinRequested}, `refusals_total{what="door"} 1`},
		{"any message", []any{"event", string(RouteAdded)}, ""},
		{"route added", nil, `repairs_total{what="route"} 1`},
		{"route added", []any{"event", RouteAdded}, `repairs_total{what="route"} 1`},
		{"route added", []any{"event", AddressAdded}, `repairs_total{what="address"} 1`},
	} {
		var journal strings.Builder
		counts := Count(slog.NewTextHandler(&journal, nil))
		slog.New(counts).With("a", "b").Info(row.message, row.args...)
		got := regexp.MustCompile(`re[a-z]+_total\{.*\} [1-9]\d*`).FindAllString(Text(member.Status{}, nil, counts), -1)
		if strings.Join(got, "\n") != row.want || !strings.Contains(journal.String(), row.message) {
			t.Errorf("%s %v: counted %q, want %q; logged %q", row.message, row.args, got, row.want, journal.String())
		}
	}
}

func TestEveryEventIsLogged(t *testing.T) {
	source, err := os.ReadFile("counts.go")
	if err != nil {
		t.Fatal(err)
	}
	events := regexp.MustCompile(`(\w+) +Event = "`).FindAllStringSubmatch(string(source), -1)
	if len(events) != len(counters) {
		t.Errorf("%d events, but %d counters", len(events), len(counters))
	}
	for _, m := range events {
		if exec.Command("grep", "-rqF", "--include=*.go", "--exclude=*_test.go", "--exclude-dir=metrics", "metrics."+m[1], "..").Run() != nil {
			t.Errorf("no package logs metrics.%s", m[1])
		}
	}
}
