package etcdrestore

import (
	"cmp"
	"context"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// Roster stores the member list on disk, and polls the members to learn of restores.
type Roster struct {
	*session.Session
	failure atomic.Pointer[string]
}

// Run does both when servers come or go, and once a minute. Workers in large clusters poll less often,
// because they all see the same change.
func (r *Roster) Run(ctx context.Context) error {
	var seen []seam.Peer
	var due time.Time
	for pause := time.Second; session.Sleep(ctx, pause) == nil; {
		peers := slices.SortedFunc(slices.Values(r.Fabric.Gossip.Peers()), func(a, b seam.Peer) int { return cmp.Compare(a.Inst, b.Inst) })
		if pause = session.MaxRetryDelay; !r.IsControlPlane() {
			pause = max(pause, time.Duration(len(peers))*time.Second/4)
		}
		if !r.Fabric.Trust.Enrolled() || r.Fence.Decree().Phase != election.PhaseSealed || slices.Equal(peers, seen) && time.Now().Before(due) {
			continue
		}
		members := r.Fabric.Restore.Members()
		var text *string
		if err := r.Fabric.Restore.Learn(ctx, Informants(members, peers, r.Self.Inst, r.IsControlPlane())); err != nil {
			text = new(err.Error())
		}
		r.failure.Store(text)
		listed := r.refresh(ctx)
		complete := !slices.ContainsFunc(peers, func(p seam.Peer) bool {
			return !slices.ContainsFunc(listed, func(m member.Record) bool { return m.Inst == p.Inst })
		})
		if seen, due = peers, (time.Time{}); complete && r.Board.Read().Phase == member.Ready {
			due = time.Now().Add(12 * pause)
		}
	}
	return nil
}

// Problem returns the error from the last poll for restores, or "".
func (r *Roster) Problem() string {
	if text := r.failure.Load(); text != nil {
		return *text
	}
	return ""
}

// refresh stores the members that the directory lists. Only control planes learn which servers founded
// the cluster and which were removed.
func (r *Roster) refresh(ctx context.Context) (all []member.Record) {
	ctx, cancel := context.WithTimeout(ctx, session.StatusTimeout)
	defer cancel()
	if db, err := r.Directory.Open(); err == nil {
		all, _ = db.Records(ctx) // on error, the stored list is kept
	} else if r.Board.Read().Role == member.Worker {
		for _, m := range r.ListMembers(ctx) {
			all = append(all, member.Record{Inst: m.Inst, HW: m.HW, Name: m.Name, Address: m.Address, Role: m.Role})
		}
	}
	if len(all) > 0 {
		if err := r.Fabric.Restore.KeepMembers(all); err != nil {
			r.Log.Debug("storing the member list", "error", err)
		}
	}
	return all
}

// Informants returns the peers to ask whether a restore was decided: the control planes and, if this
// server is one, a random sample of the others. A returning control plane may be able to reach only a
// single worker.
func Informants(members []member.Record, reachable []seam.Peer, self string, controlPlane bool) []agent.Peer {
	var controlPlanes, others []agent.Peer
	known := map[netip.Addr]bool{}
	add := func(inst string, at netip.Addr, isControlPlane bool) {
		switch p := (agent.Peer{Address: at}); { // no instance: accept any server now at that address
		case inst == self || known[at]:
		case isControlPlane:
			controlPlanes = append(controlPlanes, p)
		case controlPlane:
			others = append(others, p)
		}
		known[at] = true
	}
	for _, m := range members {
		if !m.Removed {
			add(m.Inst, m.Address, m.Role == member.ControlPlane)
		}
	}
	for _, p := range reachable {
		add(p.Inst, p.Address, p.ControlPlane)
	}
	const maxOthers = 32
	rand.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	return append(controlPlanes, others[:min(maxOthers, len(others))]...)
}
