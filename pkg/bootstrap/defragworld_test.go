package bootstrap

import (
	"context"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
)

// fakeDatabase is that of one etcd member. Like etcd, it answers nobody while it defragments, and
// continues when its caller goes away.
type fakeDatabase struct {
	mu          sync.Mutex
	size, inUse int64
	broken      error
	until       time.Time // it defragments
	attempts    int
	hashes      int // comparisons
}

const defragTakes = 90 * time.Second

func (d *fakeDatabase) with(do func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	do()
}

func (d *fakeDatabase) status() (s member.EtcdStatus) {
	d.with(func() {
		if d.size > 0 && !time.Now().Before(d.until) {
			s = member.EtcdStatus{Leader: true, Size: d.size, SizeInUse: d.inUse, Voters: make([]member.EtcdVoter, 3)}
		}
	})
	return s
}

func (d *fakeDatabase) Defragment(ctx context.Context) (err error) {
	d.with(func() {
		d.attempts++
		if err = d.broken; err == nil {
			d.size, d.until = d.inUse, time.Now().Add(defragTakes)
		}
	})
	if err != nil {
		return err
	}
	return session.Sleep(ctx, defragTakes)
}
