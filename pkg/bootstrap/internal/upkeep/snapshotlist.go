package upkeep

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
)

// Snapshots lists the snapshots on this server, after fetching the one that a control plane offers, if
// any.
func (s *Snapshotter) Snapshots(ctx context.Context, from agent.Caller, r agent.SnapshotsRequest) ([]member.Snapshot, error) {
	list := s.store.List()
	if r.Copy == nil || slices.ContainsFunc(list, func(snapshot member.Snapshot) bool { return snapshot.SHA256 == r.Copy.SHA256 }) {
		return list, nil
	}
	controlPlanes := session.ControlPlanes(s.ListMembers(ctx))
	i := slices.IndexFunc(controlPlanes, func(m member.Member) bool { return m.Inst == from.Inst })
	if i < 0 { // its files would displace the real snapshots
		return nil, fmt.Errorf("instance %s is not a known control plane: %w", from.Inst, agent.ErrRefused)
	}
	err := s.store.Fetch(ctx, agent.Peer{Inst: from.Inst, Address: controlPlanes[i].Address}, *r.Copy)
	s.Publish()
	return s.store.List(), err
}

// KeptSnapshot is a snapshot and the servers that store it.
type KeptSnapshot struct {
	member.Snapshot
	File    string   `json:"file"` // relative to layout.Snapshots
	Servers []string `json:"servers"`
}

// MergeSnapshots merges lists of snapshots, keyed by server name, into one list without duplicates,
// newest first.
func MergeSnapshots(byServer map[string][]member.Snapshot) []KeptSnapshot {
	all := []KeptSnapshot{}
	for _, name := range slices.Sorted(maps.Keys(byServer)) {
		for _, snapshot := range byServer[name] {
			i := slices.IndexFunc(all, func(k KeptSnapshot) bool { return k.SHA256 == snapshot.SHA256 })
			if i < 0 {
				i, all = len(all), append(all, KeptSnapshot{Snapshot: snapshot, File: snapshot.Name()})
			}
			if all[i].By == name { // only the server that saved it knows about test restores and uploads
				all[i].Snapshot = snapshot
			}
			all[i].Servers = append(all[i].Servers, name)
		}
	}
	slices.SortStableFunc(all, func(a, b KeptSnapshot) int { return b.Time.Compare(a.Time) })
	return all
}

// ListSnapshots queries all known servers, even if the directory is unavailable. It also returns the
// names of those that did not respond.
func (s *Snapshotter) ListSnapshots(ctx context.Context) (all []KeptSnapshot, unresponsive []string) {
	var known []member.Member
	for _, snapshot := range s.servers(ctx) {
		if snapshot.Inst != "" {
			known = append(known, snapshot.Member)
		}
	}
	return s.listOn(ctx, known)
}

// listOn lists the snapshots on this server and on the given ones.
func (s *Snapshotter) listOn(ctx context.Context, servers []member.Member) (all []KeptSnapshot, unresponsive []string) {
	ctx, cancel := context.WithTimeout(ctx, session.StatusTimeout)
	defer cancel()
	self := s.Board.Read()
	byServer := map[string][]member.Snapshot{self.Name: s.store.List()}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, m := range servers {
		if m.Inst == self.Inst {
			continue
		}
		wg.Go(func() {
			list, err := s.Fabric.Calls.Snapshots(ctx, agent.Peer{Inst: m.Inst, Address: m.Address}, agent.SnapshotsRequest{})
			mu.Lock()
			defer mu.Unlock()
			if byServer[m.Name] = append(byServer[m.Name], list...); err != nil {
				unresponsive = append(unresponsive, m.Name)
			}
		})
	}
	wg.Wait()
	slices.Sort(unresponsive)
	all = MergeSnapshots(byServer)
	order := member.SnapshotOrder(slices.Concat(slices.Collect(maps.Values(byServer))...), s.Now())
	slices.SortStableFunc(all, func(a, b KeptSnapshot) int { return order(a.Snapshot, b.Snapshot) })
	return all, unresponsive
}
