package status

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// Discovery returns the state of peer discovery, including the server that gossip sees at each
// discovered address.
func (r *Reporter) Discovery(ctx context.Context) (member.Discovery, error) {
	if !r.Connected.Load() {
		return member.Discovery{}, fmt.Errorf("discovery has not started yet: this server is in phase %s: %w", r.Board.Read().Phase, agent.ErrNotReady)
	}
	return withServers(r.Fabric.Search.Report(), r.Fabric.Gossip.Peers(), r.Servers(ctx), r.Self.Inst, r.Now()), nil
}

// withServers adds the identity of the server at each discovered address, and appends the members that
// are known only through gossip.
func withServers(d member.Discovery, reachable []seam.Peer, servers []member.Status, self string, now time.Time) member.Discovery {
	names := map[string]string{}
	for _, s := range servers {
		names[s.Inst] = s.Name
	}
	at := map[netip.Addr]int{}
	for i, f := range d.Found {
		at[f.Address] = i
	}
	for _, p := range reachable {
		if p.Inst == self {
			continue
		}
		i, found := at[p.Address]
		if !found {
			i = len(d.Found)
			at[p.Address] = i
			d.Found = append(d.Found, member.Found{Address: p.Address, By: []string{member.ByGossip}, Asked: now})
		}
		f := &d.Found[i]
		f.Inst, f.HW, f.Name, f.Answered = p.Inst, p.HW, names[p.Inst], true
	}
	slices.SortFunc(d.Found, func(a, b member.Found) int { return a.Address.Compare(b.Address) })
	return d
}

// discoveryProblems lists the discovery methods that are failing while the cluster forms.
func (r *Reporter) discoveryProblems() []string {
	if r.Board.Read().Decree.State == string(election.PhaseSealed) {
		return nil
	}
	var out []string
	for _, w := range r.Fabric.Search.Report().Ways {
		if w.IsFailing() && !w.IsPaused() {
			out = append(out, fmt.Sprintf("discovery by %s: %s", w.Name, w.Problem))
		}
	}
	return out
}
