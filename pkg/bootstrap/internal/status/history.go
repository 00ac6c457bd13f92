package status

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
)

func (l *Monitor) marks() []member.Mark {
	var earlier []member.Mark
	if kept := l.earlier.Load(); kept != nil {
		earlier = *kept
	}
	return l.Board.History(earlier)
}

// RecordTimeline writes them beside the flow, so that no step waits for the disk.
func (l *Monitor) RecordTimeline(ctx context.Context) error {
	l.earlier.Store(new(l.doctor.Marks()))
	for last := false; !last; {
		select {
		case <-ctx.Done():
			last = true
		case <-l.Board.NewMarks():
			last = session.Sleep(ctx, time.Second) != nil // more come at once
		}
		if err := l.doctor.KeepMarks(l.marks()); err != nil {
			l.Log.Debug("keeping the timeline", "error", err)
		}
	}
	return nil
}

// Histories is what all servers that answer did when, by this server's clock.
func (l *Monitor) Histories(ctx context.Context) []member.History {
	own := l.Board.Read()
	all := []member.History{{Name: own.Name, Role: own.Role, Marks: l.marks()}}
	for _, one := range l.lookAt(ctx, l.everybody(), session.StatusTimeout, agent.LookRequest{Marks: true}) {
		if one.Err != nil || len(one.Details.Marks) == 0 {
			continue
		}
		marks := session.TrimHistory(slices.Clone(one.Details.Marks))
		// Its clock was read between question and answer. What fits into that is no difference.
		ahead := max(one.Status.Time.Sub(one.Sent.Add(one.Took)), 0) + min(one.Status.Time.Sub(one.Sent), 0)
		for i := range marks {
			marks[i].At = marks[i].At.Add(-ahead)
		}
		all = append(all, member.History{Name: member.NameOf(one.Peer.Inst, one.Status.Name), Role: one.Status.Role, Marks: marks})
	}
	slices.SortFunc(all, func(a, b member.History) int { return cmp.Compare(a.Name, b.Name) })
	return all
}
