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

// selfCheckInterval is how often a server checks itself in the background.
const selfCheckInterval = 15 * time.Second

// Run shows the most urgent problem on this server's console and in its service status. It queries the
// other servers only if the local checks fail twice in a row, because components restart. In a large
// cluster it does so rarely, because all servers see the same problem.
func (m *Monitor) Run(ctx context.Context) error {
	var shown, reported *string
	var due, reportDue time.Time
	for session.Sleep(ctx, selfCheckInterval) == nil {
		if !m.Connected.Load() || !m.status.Settled() || !m.Fabric.Trust.Enrolled() {
			continue
		}
		var causes []diagnosis.Cause
		reachable, unseen := m.reachability()
		switch pause := time.Duration(max(1, len(reachable)+len(unseen))) * time.Second; {
		case !m.suspectsProblem(ctx, len(unseen) > 0):
			due = time.Time{}
		case due.IsZero():
			due = time.Now().Add(rand.N(pause))
			continue
		case time.Now().Before(due):
			continue
		default:
			due = time.Now().Add(pause)
			_, causes = m.diagnose(ctx, false)
		}
		m.causes.Store(&causes)
		line, own := "", ""
		for _, c := range slices.Backward(causes) {
			if line = c.Text; slices.Contains(c.Servers, m.Self.Node.Name) {
				own = c.Text
			}
		}
		if shown == nil || !session.EqualIgnoringTimes(*shown, line) {
			shown = &line
			m.show(ctx, line)
		}
		if (reported == nil || !session.EqualIgnoringTimes(*reported, own)) && time.Now().After(reportDue) {
			if m.report(ctx, own) == nil {
				reported = &own
			} else { // the control planes are down, or run an earlier release
				reportDue = time.Now().Add(2 * time.Minute)
			}
		}
	}
	return nil
}

// report asks a control plane to show the problem on this server's Node.
func (m *Monitor) report(ctx context.Context, problem string) error {
	ctx, cancel := context.WithTimeout(ctx, session.MaxRetryDelay)
	defer cancel()
	_, err := m.upkeep.Request(ctx, agent.UpkeepRequest{Step: agent.UpkeepProblem, Text: problem})
	return err
}

func (m *Monitor) suspectsProblem(ctx context.Context, missing bool) bool {
	failed, own := m.failedChecks(ctx, seam.Asked{}), m.Board.Read()
	own.Network = m.status.link.complete(own.Network, m.Now())
	return len(failed) > 0 || diagnosis.SuspectsLink(own) || own.Phase != member.Ready || own.States().Restoring || m.status.system.FullDisk() != "" || missing ||
		m.probes.Suspects(ctx) || slices.ContainsFunc(own.Network.Peers, func(p member.PeerStatus) bool { return p.State != "established" })
}

func (m *Monitor) show(ctx context.Context, cause string) {
	line := "muster: no problems detected on this server; run bootstrap status to see all servers."
	if cause != "" {
		cause = "PROBLEM: " + session.Sanitise(cause, 1000)
		line = "muster: " + cause
		m.Log.Warn("diagnosis", "first", cause)
	}
	m.Board.SetAlarm(cause)
	if err := m.doctor.Notice(ctx, line); err != nil {
		m.Log.Debug("writing to the console", "error", err)
	}
}

// Measured returns the input for the metrics: this server's status and the last diagnosed causes. It
// queries no other server.
func (m *Monitor) Measured(ctx context.Context) (own member.Status, causes []string) {
	failed := m.failedChecks(ctx, seam.Asked{})
	if own = m.status.Status(ctx); own.Health != nil {
		own.Health.Failed, own.Health.Probes = failed, m.probes.Report(ctx, false)
	}
	if last := m.causes.Load(); last != nil {
		for _, c := range *last {
			causes = append(causes, string(c.Kind))
		}
	}
	return own, causes
}
