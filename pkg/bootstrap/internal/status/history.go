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

func (m *Monitor) marks() []member.Mark {
	var earlier []member.Mark
	if kept := m.earlier.Load(); kept != nil {
		earlier = *kept
	}
	return m.Board.History(earlier)
}

// RecordTimeline persists the timeline in the background, so that no boot step waits for the disk.
func (m *Monitor) RecordTimeline(ctx context.Context) error {
	m.earlier.Store(new(m.doctor.Marks()))
	for last := false; !last; {
		select {
		case <-ctx.Done():
			last = true
		case <-m.Board.NewMarks():
			last = session.Sleep(ctx, time.Second) != nil // batch marks that arrive together
		}
		if err := m.doctor.KeepMarks(m.marks()); err != nil {
			m.Log.Debug("saving the timeline", "error", err)
		}
	}
	return nil
}

// Histories returns the timelines of all servers that respond, adjusted to this server's clock.
func (m *Monitor) Histories(ctx context.Context) []member.History {
	own := m.Board.Read()
	all := []member.History{{Name: own.Name, Role: own.Role, Marks: m.marks()}}
	for _, peer := range m.queryPeers(ctx, m.allPeers(), session.StatusTimeout, agent.LookRequest{Marks: true}) {
		if peer.Err != nil || len(peer.Details.Marks) == 0 {
			continue
		}
		marks := session.TrimHistory(slices.Clone(peer.Details.Marks))
		// The peer read its clock between request and response, so an offset within that window counts
		// as zero.
		ahead := max(peer.Status.Time.Sub(peer.Sent.Add(peer.Took)), 0) + min(peer.Status.Time.Sub(peer.Sent), 0)
		for i := range marks {
			marks[i].At = marks[i].At.Add(-ahead)
		}
		all = append(all, member.History{Name: member.NameOf(peer.Peer.Inst, peer.Status.Name), Role: peer.Status.Role, Marks: marks})
	}
	slices.SortFunc(all, func(a, b member.History) int { return cmp.Compare(a.Name, b.Name) })
	return all
}
