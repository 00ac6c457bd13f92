package bootstrap

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/member"
)

// fewer keeps the first marks, which tell of the formation, and the latest.
func fewer(marks []member.Mark) []member.Mark {
	const first, most = 30, 300
	if len(marks) <= most {
		return marks
	}
	marks[first-1].Doing = string(member.Ready) // nothing is known of the time after it
	return slices.Delete(marks, first, first+len(marks)-most)
}

func (l *lookout) marks() []member.Mark {
	var earlier []member.Mark
	if kept := l.earlier.Load(); kept != nil {
		earlier = *kept
	}
	return l.board.history(earlier)
}

// history appends this run's marks to those of earlier runs.
func (b *statusBoard) history(earlier []member.Mark) []member.Mark {
	b.mu.Lock()
	defer b.mu.Unlock()
	return fewer(slices.Concat(earlier, b.marks))
}

// keepMarks writes them beside the flow, so that no step waits for the disk.
func (l *lookout) keepMarks(ctx context.Context) error {
	l.earlier.Store(new(l.doctor.Marks()))
	for last := false; !last; {
		select {
		case <-ctx.Done():
			last = true
		case <-l.board.newMarks():
			last = sleep(ctx, time.Second) != nil // more come at once
		}
		if err := l.doctor.KeepMarks(l.marks()); err != nil {
			l.log.Debug("keeping the timeline", "error", err)
		}
	}
	return nil
}

// Histories is what all servers that answer did when, by this server's clock.
func (l *lookout) Histories(ctx context.Context) []member.History {
	own := l.board.read()
	all := []member.History{{Name: own.Name, Role: own.Role, Marks: l.marks()}}
	for _, one := range l.lookAt(ctx, l.everybody(), askEach, agent.LookRequest{Marks: true}) {
		if one.err != nil || len(one.more.Marks) == 0 {
			continue
		}
		marks := fewer(slices.Clone(one.more.Marks))
		// Its clock was read between question and answer. What fits into that is no difference.
		ahead := max(one.status.Time.Sub(one.asked.Add(one.took)), 0) + min(one.status.Time.Sub(one.asked), 0)
		for i := range marks {
			marks[i].At = marks[i].At.Add(-ahead)
		}
		all = append(all, member.History{Name: member.NameOf(one.peer.Inst, one.status.Name), Role: one.status.Role, Marks: marks})
	}
	slices.SortFunc(all, func(a, b member.History) int { return cmp.Compare(a.Name, b.Name) })
	return all
}
