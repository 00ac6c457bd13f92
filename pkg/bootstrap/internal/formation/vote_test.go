package formation

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/election"
)

// One line is logged for each decision, and one when quorum is reached.
func TestDecreeIsInTheJournal(t *testing.T) {
	var out strings.Builder
	v := &Voter{Session: session.New(session.Deps{Log: slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{
		ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.TimeKey {
				return slog.Attr{}
			}
			return a
		}})), Now: time.Now})}
	cp1 := election.Leader{Name: "cp1"}
	for _, d := range []election.Decree{
		{Phase: election.PhaseForming, Votes: 1}, {Phase: election.PhaseForming, Votes: 3}, {Phase: election.PhaseForming, Votes: 4},
		{Phase: election.PhaseLeader, Votes: 4, Leader: cp1}, {Phase: election.PhaseGo, Votes: 4, Leader: cp1}, {Phase: election.PhaseGo, Votes: 3, Leader: cp1},
	} {
		d.Quorum, d.Expect = 4, 5
		v.logDecree(d)
	}
	want := `level=INFO msg=decree phase=forming epoch=0 leader="" votes=1 quorum=4 expect=5
level=INFO msg=decree phase=forming epoch=0 leader="" votes=4 quorum=4 expect=5
level=INFO msg=decree phase=leader epoch=0 leader=cp1 votes=4 quorum=4 expect=5
level=INFO msg=decree phase=go epoch=0 leader=cp1 votes=4 quorum=4 expect=5
`
	if diff := cmp.Diff(want, out.String()); diff != "" {
		t.Error(diff)
	}
}
