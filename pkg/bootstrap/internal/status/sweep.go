package status

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/matrix"
	"github.com/mustermetal/muster/pkg/member"
)

const (
	// SweepBatch is the number of servers that sweep at once. It bounds the probe traffic, and the
	// memory for replies that have a result for every server.
	SweepBatch   = 20
	sweepTimeout = time.Minute
)

// Swept is the result of one server's sweep.
type Swept struct {
	Row matrix.Row `json:"row"`
	// Probes has a sample of the results, for the diagnosis. It is nil if the server did not respond.
	Probes *member.Probes `json:"probes,omitempty"`
}

// Sweep asks the given instances to probe every path once, and returns their results in the same
// order. columns are the names of the servers in the matrix.
func (m *Monitor) Sweep(ctx context.Context, instances, columns []string) ([]Swept, error) {
	if len(instances) > SweepBatch {
		return nil, fmt.Errorf("%w: at most %d servers can sweep at once, but %d were requested", agent.ErrRefused, SweepBatch, len(instances))
	}
	if !m.Connected.Load() {
		return nil, fmt.Errorf("this server is not connected to its peers yet; see bootstrap status: %w", agent.ErrNotReady)
	}
	ctx, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	request := agent.LookRequest{Person: true, Sweep: true}
	peers := slices.DeleteFunc(m.allPeers(), func(r session.Reply) bool { return !slices.Contains(instances, r.Peer.Inst) })
	replies := make(chan []session.Reply, 1)
	go func() { replies <- m.queryPeers(ctx, peers, sweepTimeout, request) }()
	statuses := map[string]member.Status{}
	if slices.Contains(instances, m.Self.Inst) {
		own, err := m.Look(ctx, agent.Caller{Inst: m.Self.Inst}, request)
		if err != nil {
			return nil, err
		}
		statuses[m.Self.Inst] = own.Status
	}
	for _, r := range <-replies {
		if r.Err == nil {
			statuses[r.Peer.Inst] = r.Status
		}
	}
	all := make([]Swept, len(instances))
	for i, inst := range instances {
		all[i].Row, all[i].Probes = matrix.RowOf(statuses[inst], columns)
	}
	return all, nil
}
