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

// Snapshots lists those on this server, after it has fetched the one that a control plane offers.
func (k *Snapshotter) Snapshots(ctx context.Context, from agent.Caller, r agent.SnapshotsRequest) ([]member.Snapshot, error) {
	list := k.store.List()
	if r.Copy == nil || slices.ContainsFunc(list, func(s member.Snapshot) bool { return s.SHA256 == r.Copy.SHA256 }) {
		return list, nil
	}
	planes := session.ControlPlanes(k.ListMembers(ctx))
	i := slices.IndexFunc(planes, func(m member.Member) bool { return m.Inst == from.Inst })
	if i < 0 { // its files would push the real ones out
		return nil, fmt.Errorf("instance %s is not known here as a control plane: %w", from.Inst, agent.ErrRefused)
	}
	err := k.store.Fetch(ctx, agent.Peer{Inst: from.Inst, Address: planes[i].Address}, *r.Copy)
	k.Publish()
	return k.store.List(), err
}

// KeptSnapshot is a snapshot, and where it is.
type KeptSnapshot struct {
	member.Snapshot
	File    string   `json:"file"` // below layout.Snapshots
	Servers []string `json:"servers"`
}

// MergeSnapshots lists what servers have, by their names, each snapshot once and the newest first.
func MergeSnapshots(on map[string][]member.Snapshot) []KeptSnapshot {
	all := []KeptSnapshot{}
	for _, name := range slices.Sorted(maps.Keys(on)) {
		for _, one := range on[name] {
			i := slices.IndexFunc(all, func(k KeptSnapshot) bool { return k.SHA256 == one.SHA256 })
			if i < 0 {
				i, all = len(all), append(all, KeptSnapshot{Snapshot: one, File: one.Name()})
			}
			if all[i].By == name { // it alone knows of test restore and upload
				all[i].Snapshot = one
			}
			all[i].Servers = append(all[i].Servers, name)
		}
	}
	slices.SortStableFunc(all, func(a, b KeptSnapshot) int { return b.Time.Compare(a.Time) })
	return all
}

// ListSnapshots asks all servers that this one knows of, with or without a directory.
func (k *Snapshotter) ListSnapshots(ctx context.Context) (all []KeptSnapshot, silent []string) {
	var known []member.Member
	for _, one := range k.servers(ctx) {
		if one.Inst != "" {
			known = append(known, one.Member)
		}
	}
	return k.listOn(ctx, known)
}

// listOn lists the snapshots of this server and of some others.
func (k *Snapshotter) listOn(ctx context.Context, servers []member.Member) (all []KeptSnapshot, silent []string) {
	ctx, cancel := context.WithTimeout(ctx, session.StatusTimeout)
	defer cancel()
	self := k.Board.Read()
	on := map[string][]member.Snapshot{self.Name: k.store.List()}
	var mu sync.Mutex
	var asked sync.WaitGroup
	for _, m := range servers {
		if m.Inst == self.Inst {
			continue
		}
		asked.Go(func() {
			list, err := k.Fabric.Calls.Snapshots(ctx, agent.Peer{Inst: m.Inst, Address: m.Address}, agent.SnapshotsRequest{})
			mu.Lock()
			defer mu.Unlock()
			if on[m.Name] = append(on[m.Name], list...); err != nil {
				silent = append(silent, m.Name)
			}
		})
	}
	asked.Wait()
	slices.Sort(silent)
	all = MergeSnapshots(on)
	order := member.SnapshotOrder(slices.Concat(slices.Collect(maps.Values(on))...), k.Now())
	slices.SortStableFunc(all, func(a, b KeptSnapshot) int { return order(a.Snapshot, b.Snapshot) })
	return all, silent
}
