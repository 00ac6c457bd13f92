package recovery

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

// etcdRepair has a control plane whose etcd has lost its data, or has other data than the
// majority, join etcd anew.
type etcdRepair struct {
	*session.Session
	etcd    seam.EtcdData
	hands   seam.Restorer
	held    func() bool // by a restore
	suspect atomic.Bool
}

// How often the data is compared with that of the others: whose it is, and the hash of its keys.
const (
	etcdLookEvery    = 30 * time.Second
	etcdCompareEvery = time.Hour
)

// Run runs beside the start of the node, whose kubelet waits for it.
func (r *etcdRepair) Run(ctx context.Context, d election.Decree) error {
	looked, compared := time.Now(), time.Time{}
	for session.Sleep(ctx, 2*time.Second) == nil {
		if !r.HasNode() || r.held() {
			r.tell(nil)
			continue
		}
		if !r.etcd.Lost() {
			var err error
			if r.suspect.Swap(false) || time.Since(looked) >= etcdLookEvery {
				deep := time.Since(compared) >= etcdCompareEvery
				if looked = time.Now(); deep {
					compared = looked
				}
				err = r.discard(ctx, deep)
			}
			r.tell(err)
			continue
		}
		err := r.etcd.Hold()
		if err == nil {
			err = r.ControlPlaneLock.Do(ctx, session.LockedTask{Kind: "etcd", Text: "it does so", Do: func(ctx context.Context) error { return r.rejoin(ctx, d) }})
		}
		r.tell(err)
	}
	return nil
}

func (r *etcdRepair) differs(ctx context.Context, deep bool) string {
	var others []netip.Addr
	for _, p := range Informants(r.Fabric.Restore.Members(), nil, r.Self.Inst, false) {
		others = append(others, p.Address)
	}
	return r.etcd.Differs(ctx, r.Self.Node.Private, others, deep)
}

// Diverged is asked before the Elastic IP is announced. It only checks whose data the member
// has: the hashes change with a compaction, not with the API server's health.
func (r *etcdRepair) Diverged(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, session.StatusTimeout)
	defer cancel()
	differs := r.Connected.Load() && r.HasNode() && r.differs(ctx, false) != ""
	if differs {
		r.suspect.Store(true)
	}
	return differs
}

// discard moves data aside that is found twice to be of no use. An upgrade has its own way back.
func (r *etcdRepair) discard(ctx context.Context, deep bool) error {
	why := r.differs(ctx, deep)
	u := r.Board.Read().Upkeep
	upgrading := u.State == member.UpkeepRunning && u.Task == member.TaskUpgrade
	if why == "" || upgrading || r.differs(ctx, deep) == "" {
		return nil
	}
	name := "discarded-" + r.Now().UTC().Format("20060102T150405Z")
	r.tell(fmt.Errorf("%s; it is moved to %s/%s", why, layout.EtcdData, name))
	return session.Retry(ctx, func(ctx context.Context) error {
		if r.held() {
			return nil
		}
		return r.hands.SetAside(ctx, name)
	}, r.tell)
}

// rejoin keeps the turn while it catches up: who joins next would remove a learner.
func (r *etcdRepair) rejoin(ctx context.Context, d election.Decree) error {
	return session.Retry(ctx, func(ctx context.Context) error {
		if !r.etcd.Lost() || r.held() { // it is restored
			return nil
		}
		return r.CallControlPlane(ctx, d, func(ctx context.Context, p agent.Peer) error { return r.etcd.Rejoin(ctx, r.Self.Node, p.Address) })
	}, r.tell)
}

func (r *etcdRepair) tell(err error) {
	text := ""
	if err != nil {
		text = fmt.Sprintf("its etcd has no usable data, and joins the others anew: %s; see docs/runbook.md, \"etcd has lost its data\"", err)
	}
	if session.EqualIgnoringTimes(text, r.Board.Read().Etcd) {
		return
	}
	r.Board.Update(func(s *member.Status) { s.Etcd = text })
	if err != nil {
		r.Log.Warn("etcd has lost its data", "state", err)
	}
}
