package formation

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/election"
)

// Intervals and timeouts of the join turn.
const (
	turnPollInterval      = 500 * time.Millisecond
	promotionPollInterval = 500 * time.Millisecond
	releaseTimeout        = 3 * time.Minute // after this, another server can take over the turn
)

// joinTurn is the lock that makes control planes join one at a time.
type joinTurn struct {
	*session.Session
	etcd     etcdVoter
	held     atomic.Pointer[agent.JoinTurn]
	reported bool // acquire has already reported the current holder
}

// acquire acquires the join turn, or returns an error that names its holder. After the first such
// error it polls at a short interval, because the caller's backoff grows to 5 s, while a turn lasts
// only about 3 s.
func (t *joinTurn) acquire(ctx context.Context, d election.Decree) error {
	for until := t.Now().Add(session.MaxRetryDelay); ; {
		turn, err := t.Registration.AcquireJoin(ctx, d)
		if err == nil {
			t.held.Store(&turn)
			return nil
		}
		if !t.reported || !t.Now().Before(until) {
			t.reported = true
			return err
		}
		if err := session.Sleep(ctx, turnPollInterval); err != nil {
			return err
		}
	}
}

// hold renews the join turn until this server's etcd member is promoted to a voter, and then releases
// it. The rest of kubeadm join (the kubelet certificate, labels, waiting for components) took 11 of 15
// s on a test server, and need not block other servers. If the turn cannot be released, the next
// server takes it over after three minutes.
func (t *joinTurn) hold(ctx context.Context, d election.Decree, joined <-chan struct{}) error {
	poll, renew := time.NewTicker(promotionPollInterval), time.NewTicker(session.RenewJoinEvery)
	defer poll.Stop()
	defer renew.Stop()
	for done := false; !done; {
		select {
		case <-ctx.Done():
			return nil
		case <-joined:
			done = true
		case <-renew.C:
			err := t.CallControlPlane(ctx, d, func(ctx context.Context, p agent.Peer) error {
				return t.Fabric.Calls.RenewJoin(ctx, p, *t.held.Load())
			})
			if err != nil && ctx.Err() == nil {
				t.Log.Warn("cannot renew the join turn", "error", err)
			}
		case <-poll.C:
			if votes, err := t.etcd.Votes(ctx); err != nil {
				t.Log.Debug("cannot check whether the local etcd member is a voter", "error", err)
			} else if votes {
				done = true
				t.Fence.Post(ctx, election.Closed{})
			}
		}
	}
	return t.release(ctx, d)
}

// confirm verifies before each attempt that this server still holds the turn, and reacquires it if
// not. During a failed attempt, another server may have taken it over, or the directory that granted
// it may have been lost.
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
	ctx, cancel := context.WithTimeout(ctx, releaseTimeout)
	defer cancel()
	_ = session.Retry(ctx, func(ctx context.Context) error {
		return t.CallControlPlane(ctx, d, func(ctx context.Context, p agent.Peer) error {
			return t.Fabric.Calls.ReleaseJoin(ctx, p, turn)
		})
	}, func(err error) { t.Log.Warn("cannot release the join turn", "error", err) })
	return nil
}
