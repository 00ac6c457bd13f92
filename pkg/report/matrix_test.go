package report

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/matrix"
	"github.com/mustermetal/muster/pkg/member"
)

// withSweep adds a sweep in which the last server receives no packets.
func withSweep(r Report) Report {
	servers := matrix.Servers(r.Servers)
	var names []string
	probes := &member.Probes{State: member.ProbesRunning, Results: []member.Probe{{Path: member.PathDNS, To: "kube-system/kube-dns", Failure: member.BadAnswer, Detail: "<SERVFAIL>"}}}
	for _, s := range servers {
		names, probes.Results = append(names, s.Name), append(probes.Results, member.Probe{Path: member.PathPod, To: s.Name})
	}
	probes.Results[len(servers)].Failure = member.RequestLost
	for _, s := range servers {
		if !s.Time.IsZero() {
			s.Health = &member.Health{Probes: probes}
		}
		row, _ := matrix.RowOf(s, names)
		r.Matrix = append(r.Matrix, row)
	}
	return r
}

func TestMatrix(t *testing.T) {
	for servers, perRow := range map[int]int{5: 0, 60: 1, 1000: 16} {
		var p page
		withSweep(rackOf(servers)).probes(&p)
		text := p.String()
		want := []string{`<td class="fails">&gt;</td>`, "</b> request lost", "w1: the server did not respond", "&lt;SERVFAIL&gt;", fmt.Sprintf("</small> w%d</th>", servers-3)}
		if perRow > 0 {
			want = append(want, fmt.Sprintf("(servers per row: %d)", perRow), "h9v9", "h3v3")
		}
		for _, part := range want {
			if !strings.Contains(text, part) {
				t.Errorf("%d servers: the section lacks %q", servers, part)
			}
		}
		if len(text) > 100<<10 || strings.Contains(text, "%!") {
			t.Errorf("%d servers: the section has %d bytes, or a formatting error", servers, len(text))
		}
	}
}

func TestMatrixWithoutSweep(t *testing.T) {
	if page := rackOf(5).HTML(); !strings.Contains(page, "No path was probed.") || !strings.Contains(page, "cp1, cp2, cp3, w2: the agent is too old to probe") {
		t.Error("the page does not explain why there are no results")
	}
}
