package status

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
)

const (
	// slowTimeout replaces StatusTimeout for a server whose kernel accepts connections. The status
	// command waits for 10 s, which must also cover a second request to the directory.
	slowTimeout = 6 * time.Second
	// dialAfter leaves the connection attempt time to finish within StatusTimeout.
	dialAfter = session.StatusTimeout / 4
)

var errSlow = fmt.Errorf("no response within %s: %w", slowTimeout, context.DeadlineExceeded)

// queryPatiently is like queryPeers with StatusTimeout, but waits longer for servers that are only slow.
func (m *Monitor) queryPatiently(ctx context.Context, all []session.Reply, r agent.LookRequest) []session.Reply {
	var wg sync.WaitGroup
	for i := range all {
		wg.Go(func() {
			ctx, cancel := context.WithCancelCause(ctx)
			defer cancel(nil)
			address := all[i].Peer.Address
			giveUp := time.AfterFunc(session.StatusTimeout, func() { cancel(context.DeadlineExceeded) })
			defer giveUp.Stop()
			var accepts atomic.Bool
			dial := time.AfterFunc(dialAfter, func() {
				if len(m.doctor.Unreached(ctx, address, []uint16{m.Cluster.Spec.Ports.Agents})) == 0 {
					accepts.Store(giveUp.Stop())
				}
			})
			defer dial.Stop()
			if m.queryPeers(ctx, all[i:i+1], slowTimeout, r); all[i].Err != nil && ctx.Err() != nil {
				all[i].Err = context.Cause(ctx)
			} else if errors.Is(all[i].Err, context.DeadlineExceeded) && accepts.Load() {
				all[i].Err = errSlow
			}
		})
	}
	wg.Wait()
	return all
}

// listsAgain repeats a failed request for the member list if all control planes report a working
// directory, because the first request then probably timed out under load.
func (m *Monitor) listsAgain(ctx context.Context, all []member.Status) bool {
	planes := slices.DeleteFunc(slices.Clone(all), func(s member.Status) bool { return s.Role != member.ControlPlane })
	down := func(s member.Status) bool { return s.Health == nil || !s.Health.Directory }
	return len(planes) > 0 && !slices.ContainsFunc(planes, down) && len(m.ListMembers(ctx)) > 0
}
