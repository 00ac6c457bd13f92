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
	"github.com/mustermetal/muster/pkg/member"
)

// RequestTTL is how long a server that waits for an approval is named after it
// last asked; it asks every few seconds.
const RequestTTL = time.Minute

// surplus is the servers that asked this one for a role and are one too many.
type surplus struct {
	mu    sync.Mutex
	asked map[string]asker // by hardware
}

type asker struct {
	name    string
	address netip.Addr
	at      time.Time
}

// note takes the outcome of a claim.
func (s *surplus) note(c member.Claim, err error, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.asked == nil {
		s.asked = map[string]asker{}
	}
	delete(s.asked, c.HW)
	if errors.Is(err, agent.ErrSurplus) {
		s.asked[c.HW] = asker{c.Name, c.Address, now}
	}
}

// waiting are those that asked lately.
func (s *surplus) waiting(now time.Time) map[string]asker {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := map[string]asker{}
	for hw, a := range s.asked {
		if now.Sub(a.at) <= RequestTTL {
			out[hw] = a
		}
	}
	return out
}

// SurplusProblems has one entry for each server that is waiting for approval.
func (s *roleServer) SurplusProblems() []string {
	var out []string
	for hw, a := range s.surplus.waiting(s.Now()) {
		out = append(out, fmt.Sprintf("%s (%s, hardware %s) is waiting, because the cluster already has the servers that it expects: admit it with bootstrap approve %s, or power it off", a.name, a.address, hw, hw))
	}
	slices.Sort(out)
	return out
}

// ApproveServer weighs an operator's order to let servers of this hardware in
// beside those that are expected, and carries it out with yes.
func (s *roleServer) ApproveServer(ctx context.Context, yes bool, hw string) ([]string, error) {
	if s.Board.Read().Role == member.Worker {
		return nil, ErrOnWorker
	}
	if v, err := s.door.view(ctx, MaxViewAge); err == nil && v.closed {
		return nil, fmt.Errorf("%w: the door is closed, and anybody can claim a hardware ID: approve the fingerprint that bootstrap status shows on the server that waits", agent.ErrRefused)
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
	told := []string{fmt.Sprintf("No server with the hardware ID %s has asked to join within the last minute; it is admitted when it asks.", hw)}
	if x, ok := s.surplus.waiting(s.Now())[hw]; ok {
		told = []string{fmt.Sprintf("%s (%s, hardware %s) is admitted; the cluster then has %d members.", x.name, x.address, hw, len(rows)+1)}
	}
	told = append(told, "The quorum and the number of expected servers do not change.",
		"DANGER: anyone with the user-data can claim any hardware ID. Compare it with bootstrap status on the server that you mean.")
	if !yes {
		return told, nil
	}
	s.Log.Warn("an operator's act", "act", "approve", "hw", hw)
	return told, s.Directory.DB.Approve(ctx, hw)
}
