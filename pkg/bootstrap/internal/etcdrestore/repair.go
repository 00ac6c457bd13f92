package etcdrestore

import (
	"context"
	"fmt"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

// EtcdRepair rejoins this control plane's etcd member if its data is lost or has diverged from the
// majority.
type EtcdRepair struct {
	*session.Session
	etcd     seam.EtcdData
	restorer seam.Restorer
	paused   func() bool // reports whether a restore blocks repairs
	suspect  atomic.Bool
}

// How often the member's data is compared with that of the others.
const (
	clusterIDCheckInterval = 30 * time.Second // the etcd cluster ID
	hashCheckInterval      = time.Hour        // the hash of the keys
)

// Run repairs the member until ctx is cancelled. It runs concurrently with node startup, because the
// kubelet waits for it.
func (r *EtcdRepair) Run(ctx context.Context, d election.Decree) error {
	checkedAt, compared := time.Now(), time.Time{}
	for session.Sleep(ctx, 2*time.Second) == nil {
		if !r.HasNode() || r.paused() {
			r.setStatus(nil)
			continue
		}
		if !r.etcd.Lost() {
			var err error
			if r.suspect.Swap(false) || time.Since(checkedAt) >= clusterIDCheckInterval {
				deep := time.Since(compared) >= hashCheckInterval
				if checkedAt = time.Now(); deep {
					compared = checkedAt
				}
				err = r.discard(ctx, deep)
			}
			r.setStatus(err)
			continue
		}
		err := r.etcd.Hold()
		if err == nil {
			err = r.ControlPlaneLock.Do(ctx, session.LockedTask{Kind: "etcd", Text: "the etcd member will rejoin", Do: func(ctx context.Context) error { return r.rejoin(ctx, d) }})
		}
		r.setStatus(err)
	}
	return nil
}

func (r *EtcdRepair) differs(ctx context.Context, deep bool) string {
	var others []netip.Addr
	for _, p := range Informants(r.Fabric.Restore.Members(), nil, r.Self.Inst, false) {
		others = append(others, p.Address)
	}
	return r.etcd.Differs(ctx, r.Self.Node.Private, others, deep)
}

// Diverged is called before the Elastic IP is announced. It only checks which etcd cluster the data
// belongs to: the hashes change with a compaction, not with the API server's health.
func (r *EtcdRepair) Diverged(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, session.StatusTimeout)
	defer cancel()
	differs := r.Connected.Load() && r.HasNode() && r.differs(ctx, false) != ""
	if differs {
		r.suspect.Store(true)
	}
	return differs
}

// discard moves the data aside if two checks in a row find that it has diverged. It does nothing
// during an upgrade, which has its own rollback.
func (r *EtcdRepair) discard(ctx context.Context, deep bool) error {
	why := r.differs(ctx, deep)
	u := r.Board.Read().Upkeep
	upgrading := u.State == member.UpkeepRunning && u.Task.IsRollout()
	if why == "" || upgrading || r.differs(ctx, deep) == "" {
		return nil
	}
	name := "discarded-" + r.Now().UTC().Format("20060102T150405Z")
	r.setStatus(fmt.Errorf("%s; moving the data to %s/%s", why, layout.EtcdData, name))
	return session.Retry(ctx, func(ctx context.Context) error {
		if r.paused() {
			return nil
		}
		return r.restorer.SetAside(ctx, name)
	}, r.setStatus)
}

// rejoin holds the turn while the member catches up, because the next server to join would remove a
// learner.
func (r *EtcdRepair) rejoin(ctx context.Context, d election.Decree) error {
	return session.Retry(ctx, func(ctx context.Context) error {
		if !r.etcd.Lost() || r.paused() { // repaired, or a restore has taken over
			return nil
		}
		return r.CallControlPlane(ctx, d, func(ctx context.Context, p agent.Peer) error { return r.etcd.Rejoin(ctx, r.Self.Node, p.Address) })
	}, r.setStatus)
}

func (r *EtcdRepair) setStatus(err error) {
	text := ""
	if err != nil {
		text = fmt.Sprintf("this server's etcd member has no usable data and is rejoining the cluster: %s; see docs/runbook.md, \"etcd has lost its data\"", err)
	}
	if session.EqualIgnoringTimes(text, r.Board.Read().Etcd) {
		return
	}
	r.Board.Update(func(s *member.Status) { s.Reported.EtcdRejoining, s.Etcd = err != nil, text })
	if err != nil {
		r.Log.Warn("etcd member has no usable data", "state", err)
	}
}
