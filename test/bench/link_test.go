package main

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/test/lan"
)

const ms = time.Millisecond

// evenScores gives muster, keepalived and MetalLB one run each, with the same gaps for every fault.
func evenScores(muster linkRun, keepalived, metalLB time.Duration) (s linkScores) {
	for fault := range s {
		s[fault] = []linkRuns{{"muster", []linkRun{muster}}, {"keepalived", []linkRun{{gap: keepalived}}}, {"MetalLB", []linkRun{{gap: metalLB}}}}
	}
	return s
}

func TestLinkVerdicts(t *testing.T) {
	for _, c := range []struct {
		name   string
		scores linkScores
		peer   string
		want   string // the four gaps, failed requests in a planned move, two MAC addresses
	}{
		{"far ahead", evenScores(linkRun{gap: 500 * ms, twoMACs: 500 * ms}, 1000*ms, 5000*ms), "keepalived", "met met met met met met"},
		{"slightly ahead", evenScores(linkRun{gap: 700 * ms}, 5000*ms, 1000*ms), "MetalLB", "missed met met met met met"},
		{"behind one peer", evenScores(linkRun{gap: 700 * ms}, 5000*ms, 600*ms), "MetalLB", "missed missed missed missed met met"},
		{"ahead by noise", evenScores(linkRun{gap: 16 * ms}, 20*ms, 25*ms), "keepalived", "missed tied tied tied met met"},
		{"behind by noise", evenScores(linkRun{gap: 30 * ms}, 20*ms, 25*ms), "keepalived", "missed tied tied tied met met"},
		{"one failed request", evenScores(linkRun{gap: 30 * ms, failed: 1}, 1000*ms, 5000*ms), "keepalived", "met met met met missed met"},
		{"two holders", evenScores(linkRun{gap: 30 * ms, twoMACs: 550 * ms}, 1000*ms, 5000*ms), "keepalived", "met met met met met missed"},
	} {
		t.Run(c.name, func(t *testing.T) {
			results := c.scores.verdicts()
			var got []string
			for _, r := range results {
				switch {
				case r.missed():
					got = append(got, "missed")
				case strings.Contains(r.what, "TIED"):
					got = append(got, "tied")
				default:
					got = append(got, "met")
				}
			}
			if strings.Join(got, " ") != c.want || !strings.HasSuffix(results[powerLoss].what, c.peer) {
				t.Errorf("verdicts %v in %v; want %s, against %s", got, results, c.want, c.peer)
			}
		})
	}
}

func TestLinkTable(t *testing.T) {
	var s linkScores
	s[frozenProcess] = []linkRuns{{"keepalived", []linkRun{
		{gap: 900 * ms, failed: 2, sent: 100, noMAC: 50 * ms},
		{gap: 100 * ms, sent: 100, twoMACs: 2000 * ms, stuck: true},
		{gap: 200 * ms, failed: 1, sent: 100, noMAC: 800 * ms},
	}}}
	var b strings.Builder
	s.print(&b)
	_, row, _ := strings.Cut(b.String(), "\n")
	if got, want := strings.Join(strings.Fields(row), " "), "frozen process keepalived 0.20 s 0.10 to 0.90 s 3 of 300 0.05 s 2.00 s (until the repair)"; got != want {
		t.Errorf("row %q; want %q", got, want)
	}
}

func TestJudgeLinkRun(t *testing.T) {
	// requests makes one request every 100 ms, answered by the named server; "-" fails.
	requests := func(servers string) (all []lan.Request) {
		for i, server := range strings.Fields(servers) {
			r := lan.Request{Ended: time.Unix(1, 0).Add(time.Duration(i) * 100 * ms), Server: server}
			if server == "-" {
				r.Server, r.Err = "", os.ErrDeadlineExceeded
			}
			all = append(all, r)
		}
		return all
	}
	rounds := [][]string{{"a"}, nil, {"a"}, nil, nil, {"b"}, {"a", "b"}}
	got, err := judgeLinkRun("cp1", requests("cp1 - - cp2 cp2"), rounds)
	if want := (linkRun{gap: 300 * ms, failed: 2, sent: 5, noMAC: 2 * lan.ProbePeriod, stuck: true}); err != nil || got != want {
		t.Errorf("run %+v, error %v; want %+v", got, err, want)
	}
	// These would all show a short gap or none.
	for _, servers := range []string{"- - -", "cp1 cp1 - - -", "- - - cp2 cp2", "cp1 cp1 cp1"} {
		if run, err := judgeLinkRun("cp1", requests(servers), rounds); err == nil {
			t.Errorf("responses %q were accepted as %+v", servers, run)
		}
	}
}
