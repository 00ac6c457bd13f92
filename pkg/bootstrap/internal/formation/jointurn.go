package formation

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/election"
)

// Times of a turn.
const (
	turnEvery   = 500 * time.Millisecond
	voteEvery   = 500 * time.Millisecond
	giveBackFor = 3 * time.Minute // by then another has taken the turn over
)

// joinTurn is this control plane's turn to join: they join one at a time.
type joinTurn struct {
	*session.Session
	etcd  etcdVoter
	held  atomic.Pointer[agent.JoinTurn]
	waits bool // it has said whose turn it is
}

// acquire returns when it is this server's turn, or says whose it is. Once it has said so
// it asks again and again: the pauses between attempts of the flow grow to 5 s, and a turn
// lasts for 3.
func (t *joinTurn) acquire(ctx context.Context, d election.Decree) error {
	for until := t.Now().Add(session.MaxRetryDelay); ; {
		turn, err := t.Registration.AcquireJoin(ctx, d)
		if err == nil {
			t.held.Store(&turn)
			return nil
		}
		if !t.waits || !t.Now().Before(until) {
			t.waits = true
			return err
		}
		if err := session.Sleep(ctx, turnEvery); err != nil {
			return err
		}
	}
}

// hold keeps the turn to join while this server's etcd is on its way to a
// vote, and gives it back then: what is left of kubeadm join (the kubelet's
// certificate, labels, waiting for components) was 11 of 15 s on a test server
// and hinders nobody. A turn that cannot be given back is taken over by the
// next after three minutes.
func (t *joinTurn) hold(ctx context.Context, d election.Decree, joined <-chan struct{}) error {
	look, renew := time.NewTicker(voteEvery), time.NewTicker(session.RenewJoinEvery)
	defer look.Stop()
	defer renew.Stop()
	for over := false; !over; {
		select {
		case <-ctx.Done():
			return nil
		case <-joined:
			over = true
		case <-renew.C:
			err := t.CallControlPlane(ctx, d, func(ctx context.Context, p agent.Peer) error {
				return t.Fabric.Calls.RenewJoin(ctx, p, *t.held.Load())
			})
			if err != nil && ctx.Err() == nil {
				t.Log.Warn("renewing the turn to join", "error", err)
			}
		case <-look.C:
			if votes, err := t.etcd.Votes(ctx); err != nil {
				t.Log.Debug("asking whether etcd votes", "error", err)
			} else if votes {
				over = true
				t.Fence.Post(ctx, election.Closed{})
			}
		}
	}
	return t.release(ctx, d)
}

// confirm shows before an attempt that the turn is still this server's, or
// asks for it again: while the last attempt failed, another may have taken it
// over, or the directory that gave it may have been lost.
func (t *joinTurn) confirm(ctx context.Context, d election.Decree) error {
	err := t.CallControlPlane(ctx, d, func(ctx context.Context, p agent.Peer) error {
		return t.Fabric.Calls.RenewJoin(ctx, p, *t.held.Load())
	})
	if err == nil {
		return nil
	}
	return t.acquire(ctx, d)
}

func (t *joinTurn) release(ctx context.Context, d election.Decree) error {
	turn := *t.held.Load()
	ctx, cancel := context.WithTimeout(ctx, giveBackFor)
	defer cancel()
	_ = session.Retry(ctx, func(ctx context.Context) error {
		return t.CallControlPlane(ctx, d, func(ctx context.Context, p agent.Peer) error {
			return t.Fabric.Calls.ReleaseJoin(ctx, p, turn)
		})
	}, func(err error) { t.Log.Warn("giving the turn to join back", "error", err) })
	return nil
}
