package matrix

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/golden"
)

// swept returns the status of server i of n after a sweep.
func swept(i, n int, fails func(from, to int) bool) member.Status {
	p := &member.Probes{State: member.ProbesRunning, Results: []member.Probe{{Path: member.PathDNS, To: "kube-system/kube-dns"}, {Path: member.PathClusterIP, To: "default/kubernetes"}}}
	for j := range n {
		if j != i {
			p.Results = append(p.Results, member.Probe{Path: member.PathPod, To: fmt.Sprint("w", j+1), Failure: map[bool]member.Failure{true: member.RequestLost}[fails(i, j)]})
		}
	}
	return member.Status{Member: member.Member{Inst: fmt.Sprint(i), Name: fmt.Sprint("w", i+1), Role: member.Worker, Phase: member.Ready}, Time: time.Unix(1, 0), Health: &member.Health{Probes: p}}
}

func sweep(n int, fails func(from, to int) bool) (m Matrix) {
	var names []string
	for i := range n {
		names = append(names, fmt.Sprint("w", i+1))
	}
	for i := range n {
		row, _ := RowOf(swept(i, n, fails), names)
		m = append(m, row)
	}
	return m
}

func never(int, int) bool { return false }

func TestEveryKindOfCell(t *testing.T) {
	var all []member.Status
	for i := range 12 {
		all = append(all, swept(i, 12, func(_, to int) bool { return to == 1 }))
	}
	probes := all[0].Health.Probes
	for i, p := range []member.Probe{
		{Failure: member.ReplyLost}, {Failure: member.NoReply}, {Failure: member.Rejected}, {Failure: member.NoReply, Only: member.OnlyLarge},
		{Failure: member.NoReply, Only: member.OnlyTCP}, {Failure: member.NoReply, Only: member.OnlyUDP}, {Failure: member.NoReply, Only: member.OnlySome}, {Skipped: true, Detail: "its probe pod is not running"},
	} {
		p.Path, p.To = member.PathPod, probes.Results[i+3].To
		probes.Results[i+3] = p
	}
	probes.Results = append(probes.Results,
		member.Probe{Path: member.PathPod, To: "w2"}, // the other address family works
		member.Probe{Path: member.PathKubelet, To: "w2", Failure: member.BadAnswer, Detail: "401 Unauthorized"}, member.Probe{Path: member.PathKubelet, To: "w3"},
		member.Probe{Path: member.PathLoadBalancer, To: "shop/web"}, member.Probe{Path: member.PathLoadBalancer, To: "shop/db", Skipped: true, Detail: "the Service has loadBalancerSourceRanges"},
		member.Probe{Path: member.PathPod, To: "w11", Skipped: true, Undecided: true, Detail: "there was no verdict in time"}, member.Probe{Path: member.PathPod, To: "w11"})
	all[8].Health.Probes = &member.Probes{State: member.ProbesStarting}
	all[9].Health.Probes = &member.Probes{State: member.ProbesNoPod, Detail: "no IP addresses available"}
	all[10].Health = nil
	all[11] = member.Status{Member: all[11].Member}
	all = append(all, member.Status{Member: all[2].Member}, member.Status{Problem: "1 server never responded"})
	golden.Compare(t, "testdata/dozen.golden", strings.Join(Of(all).Lines(), "\n")+"\n")
}

func TestHealthy(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*member.Status)
		want   bool
	}{
		"all paths work": {func(*member.Status) {}, true},
		"older agent":    {func(s *member.Status) { s.Health = nil }, true},
		"no response":    {func(s *member.Status) { *s = member.Status{Member: s.Member} }, false},
		"no probe pod":   {func(s *member.Status) { s.Health.Probes = &member.Probes{State: member.ProbesNoPod} }, false},
		"a skipped path": {func(s *member.Status) { s.Health.Probes.Results[2].Skipped = true }, true},
		"no verdict": {func(s *member.Status) {
			s.Health.Probes.Results[2].Skipped, s.Health.Probes.Results[2].Undecided = true, true
		}, false},
		"DNS fails": {func(s *member.Status) { s.Health.Probes.Results[0].Failure = member.NoReply }, false},
	} {
		all := []member.Status{swept(0, 2, never), swept(1, 2, never)}
		if c.change(&all[1]); Of(all).Healthy() != c.want {
			t.Errorf("%s: healthy is not %t", name, c.want)
		}
	}
	if Of(nil).Healthy() {
		t.Error("a matrix without results is healthy")
	}
}

func TestSummaryAdmitsPathsWithoutAVerdict(t *testing.T) {
	all := []member.Status{swept(0, 2, never), swept(1, 2, never)}
	all[0].Health.Probes.Results[2] = member.Probe{Path: member.PathPod, To: "w2", Skipped: true, Undecided: true}
	if got := Of(all).Summary(); !strings.HasPrefix(got, "1 of 6 probed paths had no verdict") {
		t.Errorf("got %q", got)
	}
}

func TestLongNamesFit(t *testing.T) {
	for n, width := range map[int]int{12: 80, MaxShown: 120} {
		m := sweep(n, never)
		m[0].Name = strings.Repeat("a", 60) + "-17"
		text := strings.Join(m.Lines(), "\n")
		for line := range strings.SplitSeq(text, "\n") {
			if len(line) > width || !strings.Contains(text, "a-17") {
				t.Fatalf("%d servers do not fit into %d columns:\n%s", n, width, text)
			}
		}
	}
}

func TestLargeClusterShowsItsFailures(t *testing.T) {
	for name, c := range map[string]struct {
		servers int
		fails   func(from, to int) bool
		want    []string
	}{
		"healthy":       {100, never, []string{"None of the 100 servers", "All 10100 probed paths work."}},
		"one path":      {100, func(from, to int) bool { return from == 7 && to == 90 }, []string{"1 w8    =  >", "2 w91   .  =", "(2 of 100)"}},
		"one server":    {100, func(_, to int) bool { return to == 76 }, []string{"24 w77", "99 of 10100"}},
		"isolated rack": {1000, func(from, to int) bool { return from < 40 != (to < 40) }, []string{"  .  >  >", "76800 of 1001000", "24 of them are shown"}},
	} {
		m := sweep(c.servers, c.fails)
		lines := m.Lines()
		for _, want := range c.want {
			if text := strings.Join(lines, "\n"); !strings.Contains(text, want) || len(lines) > 40 {
				t.Errorf("%s: expected %q in at most 40 lines:\n%s", name, want, text)
			}
		}
		if data, _ := json.Marshal(m); len(data) > 4<<20 {
			t.Errorf("%s: the JSON has %d bytes", name, len(data))
		}
	}
}

func TestSampleKeepsRareResults(t *testing.T) {
	s := swept(0, 1000, func(_, to int) bool { return to != 500 })
	_, probes := RowOf(s, nil)
	if len(probes.Results) != sampleSize+3 || !slices.Contains(probes.Results, member.Probe{Path: member.PathPod, To: "w501"}) {
		t.Errorf("the sample is %v", probes.Results)
	}
	if len(s.Health.Probes.Results) != 1001 {
		t.Error("the status was modified")
	}
}
