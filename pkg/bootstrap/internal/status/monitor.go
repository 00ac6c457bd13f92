package status

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/diagnosis"
	"github.com/mustermetal/muster/pkg/member"
)

// watchEvery is how often a server checks itself while nobody asks.
const watchEvery = 15 * time.Second

// Run tells the first line of the diagnosis to whoever looks at this server. It asks the others
// only when something seems wrong from here twice in a row, since programs restart, and in a large
// cluster seldom: all see the same.
func (l *Monitor) Run(ctx context.Context) error {
	var shown, reported *string
	var due, reportDue time.Time
	for session.Sleep(ctx, watchEvery) == nil {
		if !l.Connected.Load() || !l.status.Settled() || !l.Fabric.Trust.Enrolled() {
			continue
		}
		var causes []diagnosis.Cause
		inSight, unseen := l.sight()
		switch pause := time.Duration(max(1, len(inSight)+len(unseen))) * time.Second; {
		case !l.troubled(ctx, len(unseen) > 0):
			due = time.Time{}
		case due.IsZero():
			due = time.Now().Add(rand.N(pause))
			continue
		case time.Now().Before(due):
			continue
		default:
			due = time.Now().Add(pause)
			_, causes = l.diagnose(ctx, false)
		}
		l.causes.Store(&causes)
		line, own := "", ""
		for _, c := range slices.Backward(causes) {
			if line = c.Text; slices.Contains(c.Servers, l.Self.Node.Name) {
				own = c.Text
			}
		}
		if shown == nil || !session.EqualIgnoringTimes(*shown, line) {
			shown = &line
			l.show(ctx, line)
		}
		if (reported == nil || !session.EqualIgnoringTimes(*reported, own)) && time.Now().After(reportDue) {
			if l.report(ctx, own) == nil {
				reported = &own
			} else { // the control planes are down, or of an earlier release
				reportDue = time.Now().Add(2 * time.Minute)
			}
		}
	}
	return nil
}

// report has a control plane show it on this server's node.
func (l *Monitor) report(ctx context.Context, problem string) error {
	ctx, cancel := context.WithTimeout(ctx, session.MaxRetryDelay)
	defer cancel()
	_, err := l.upkeep.Request(ctx, agent.UpkeepRequest{Step: agent.UpkeepProblem, Text: problem})
	return err
}

func (l *Monitor) troubled(ctx context.Context, missing bool) bool {
	failed, own := l.failed(ctx, seam.Asked{}), l.Board.Read()
	return len(failed) > 0 || own.Phase != member.Ready || own.Restore != "" || l.status.system.FullDisk() != "" || missing ||
		slices.ContainsFunc(own.Network.Peers, func(p member.PeerStatus) bool { return p.State != "established" })
}

func (l *Monitor) show(ctx context.Context, cause string) {
	line := "muster: this server sees no problem; bootstrap status shows all servers."
	if cause != "" {
		cause = "PROBLEM: " + session.Sanitise(cause, 1000)
		line = "muster: " + cause
		l.Log.Warn("diagnosis", "first", cause)
	}
	l.Board.SetAlarm(cause)
	if err := l.doctor.Notice(ctx, line); err != nil {
		l.Log.Debug("writing to the console", "error", err)
	}
}

// Measured is what the metrics are made of: this server's status, and the causes that it saw last.
// It asks no other server.
func (l *Monitor) Measured(ctx context.Context) (own member.Status, causes []string) {
	failed := l.failed(ctx, seam.Asked{})
	if own = l.status.Status(ctx); own.Health != nil {
		own.Health.Failed = failed
	}
	if last := l.causes.Load(); last != nil {
		for _, c := range *last {
			causes = append(causes, string(c.Kind))
		}
	}
	return own, causes
}
