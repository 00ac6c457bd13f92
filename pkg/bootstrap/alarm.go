package bootstrap

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/diagnosis"
	"github.com/mustermetal/muster/pkg/member"
)

// watchEvery is how often a server checks itself while nobody asks.
const watchEvery = 15 * time.Second

// watch tells the first line of the diagnosis to whoever looks at this server. It asks the others
// only when something seems wrong from here twice in a row, since programs restart, and in a large
// cluster seldom: all see the same.
func (l *lookout) watch(ctx context.Context) error {
	var shown, reported *string
	var due, reportDue time.Time
	for sleep(ctx, watchEvery) == nil {
		if !l.connected.Load() || !l.status.Settled() || !l.fabric.Trust.Enrolled() {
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
			if line = c.Text; slices.Contains(c.Servers, l.self.Node.Name) {
				own = c.Text
			}
		}
		if shown == nil || !sameButTimes(*shown, line) {
			shown = &line
			l.show(ctx, line)
		}
		if (reported == nil || !sameButTimes(*reported, own)) && time.Now().After(reportDue) {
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
func (l *lookout) report(ctx context.Context, problem string) error {
	ctx, cancel := context.WithTimeout(ctx, lastPause)
	defer cancel()
	_, err := l.upkeep.ask(ctx, agent.UpkeepRequest{Step: agent.UpkeepProblem, Text: problem})
	return err
}

func (l *lookout) troubled(ctx context.Context, missing bool) bool {
	failed, own := l.failed(ctx, Asked{}), l.board.read()
	return len(failed) > 0 || own.Phase != member.Ready || own.Restore != "" || l.status.system.FullDisk() != "" || missing ||
		slices.ContainsFunc(own.Network.Peers, func(p member.PeerStatus) bool { return p.State != "established" })
}

func (l *lookout) show(ctx context.Context, cause string) {
	line := "muster: this server sees no problem; bootstrap status shows all servers."
	if cause != "" {
		cause = "PROBLEM: " + shortened(cause, 1000)
		line = "muster: " + cause
		l.log.Warn("diagnosis", "first", cause)
	}
	l.board.raise(cause)
	if err := l.doctor.Notice(ctx, line); err != nil {
		l.log.Debug("writing to the console", "error", err)
	}
}

// Measured is what the metrics are made of: this server's status, and the causes that it saw last.
// It asks no other server.
func (l *lookout) Measured(ctx context.Context) (own member.Status, causes []string) {
	failed := l.failed(ctx, Asked{})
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
