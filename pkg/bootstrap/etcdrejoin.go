package bootstrap

import (
	"context"
	"fmt"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

// etcdRepair has a control plane whose etcd has lost its data, or has other data than the
// majority, join etcd anew.
type etcdRepair struct {
	*session
	etcd    EtcdData
	hands   Restorer
	held    func() bool // by a restore
	suspect atomic.Bool
}

// How often the data is compared with that of the others: whose it is, and the hash of its keys.
const (
	etcdLookEvery    = 30 * time.Second
	etcdCompareEvery = time.Hour
)

// watch runs beside the start of the node, whose kubelet waits for it.
func (r *etcdRepair) watch(ctx context.Context, d election.Decree) error {
	looked, compared := time.Now(), time.Time{}
	for sleep(ctx, 2*time.Second) == nil {
		if !r.hasNode() || r.held() {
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
			err = r.planeTurn.take(ctx, errand{kind: "etcd", text: "it does so", do: func(ctx context.Context) error { return r.rejoin(ctx, d) }})
		}
		r.tell(err)
	}
	return nil
}

func (r *etcdRepair) differs(ctx context.Context, deep bool) string {
	var others []netip.Addr
	for _, p := range Informants(r.fabric.Restore.Members(), nil, r.self.Inst, false) {
		others = append(others, p.Address)
	}
	return r.etcd.Differs(ctx, r.self.Node.Private, others, deep)
}

// differsNow is asked before the Elastic IP is announced. It only checks whose data the member
// has: the hashes change with a compaction, not with the API server's health.
func (r *etcdRepair) differsNow(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, askEach)
	defer cancel()
	differs := r.connected.Load() && r.hasNode() && r.differs(ctx, false) != ""
	if differs {
		r.suspect.Store(true)
	}
	return differs
}

// discard moves data aside that is found twice to be of no use. An upgrade has its own way back.
func (r *etcdRepair) discard(ctx context.Context, deep bool) error {
	why := r.differs(ctx, deep)
	u := r.board.read().Upkeep
	upgrading := u.State == member.UpkeepRunning && u.Task == member.TaskUpgrade
	if why == "" || upgrading || r.differs(ctx, deep) == "" {
		return nil
	}
	name := "discarded-" + r.now().UTC().Format("20060102T150405Z")
	r.tell(fmt.Errorf("%s; it is moved to %s/%s", why, layout.EtcdData, name))
	return retry(ctx, func(ctx context.Context) error {
		if r.held() {
			return nil
		}
		return r.hands.SetAside(ctx, name)
	}, r.tell)
}

// rejoin keeps the turn while it catches up: who joins next would remove a learner.
func (r *etcdRepair) rejoin(ctx context.Context, d election.Decree) error {
	return retry(ctx, func(ctx context.Context) error {
		if !r.etcd.Lost() || r.held() { // it is restored
			return nil
		}
		return r.askControlPlane(ctx, d, func(ctx context.Context, p agent.Peer) error { return r.etcd.Rejoin(ctx, r.self.Node, p.Address) })
	}, r.tell)
}

func (r *etcdRepair) tell(err error) {
	text := ""
	if err != nil {
		text = fmt.Sprintf("its etcd has no usable data, and joins the others anew: %s; see docs/runbook.md, \"etcd has lost its data\"", err)
	}
	if sameButTimes(text, r.board.read().Etcd) {
		return
	}
	r.board.change(func(s *member.Status) { s.Etcd = text })
	if err != nil {
		r.log.Warn("etcd has lost its data", "state", err)
	}
}
