package membership

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/joinpolicy"
	"github.com/mustermetal/muster/pkg/member"
)

// surplus tracks the servers whose role claims exceed the expected number of servers.
type surplus struct {
	mu     sync.Mutex
	claims map[string]surplusClaim // by hardware ID
}

type surplusClaim struct {
	name    string
	address netip.Addr
	at      time.Time
}

// record stores the outcome of a claim.
func (s *surplus) record(c member.Claim, err error, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.claims == nil {
		s.claims = map[string]surplusClaim{}
	}
	delete(s.claims, c.HW)
	if errors.Is(err, agent.ErrSurplus) {
		s.claims[c.HW] = surplusClaim{c.Name, c.Address, now}
	}
}

// waiting returns the surplus servers whose last claim is within RequestTTL.
func (s *surplus) waiting(now time.Time) map[string]surplusClaim {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := map[string]surplusClaim{}
	for hw, a := range s.claims {
		if now.Sub(a.at) <= joinpolicy.RequestTTL {
			out[hw] = a
		}
	}
	return out
}

// SurplusProblems returns one message for each surplus server that is waiting for approval.
func (s *RoleServer) SurplusProblems() []string {
	var out []string
	for hw, a := range s.surplus.waiting(s.Now()) {
		out = append(out, fmt.Sprintf("%s (%s, hardware %s) is waiting for approval because the cluster already has the expected number of servers: admit it with bootstrap approve %s, or power it off", a.name, a.address, hw, hw))
	}
	slices.Sort(out)
	return out
}

// ApproveServer describes the approval of a surplus server with this hardware ID, and records it if
// yes is set.
func (s *RoleServer) ApproveServer(ctx context.Context, yes bool, hw string) ([]string, error) {
	if s.Board.Read().Role == member.Worker {
		return nil, joinpolicy.ErrOnWorker
	}
	if s.policy.IsClosed(ctx) {
		return nil, fmt.Errorf("%w: cannot approve a hardware ID while the join policy is closed, because IDs can be forged; approve the fingerprint that bootstrap status shows on the waiting server", agent.ErrRefused)
	}
	rows, err := s.Directory.Members(ctx)
	if err != nil {
		return nil, err
	}
	for _, m := range rows {
		if m.HW == hw {
			return nil, fmt.Errorf("%w: %s has the hardware ID %s and is already a member", agent.ErrRefused, m.Name, hw)
		}
	}
	lines := []string{fmt.Sprintf("No server with hardware ID %s has asked to join in the last minute. The server will be admitted when it asks to join.", hw)}
	if x, ok := s.surplus.waiting(s.Now())[hw]; ok {
		lines = []string{fmt.Sprintf("%s (%s, hardware %s) will be admitted, bringing the cluster to %d members.", x.name, x.address, hw, len(rows)+1)}
	}
	lines = append(lines, "The quorum and the number of expected servers do not change.",
		"DANGER: anyone with the user-data can claim any hardware ID. Compare the ID with bootstrap status on the server that you want to admit.")
	if !yes {
		return lines, nil
	}
	s.Log.Warn("operator command", "act", "approve", "hw", hw)
	return lines, s.Directory.DB.Approve(ctx, hw)
}
