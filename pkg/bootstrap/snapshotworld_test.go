package bootstrap

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
)

// largeDatabase gives the snapshots of all servers a size and a latency.
type largeDatabase struct {
	size                int64
	step                time.Duration // that a save or a copy takes
	saving, most, saved atomic.Int32
	upload              func(context.Context) error
}

func (d *largeDatabase) use(w *keptCluster) {
	for _, s := range w.servers {
		w.on(s.name, func(u *upkept) { u.large = d })
	}
}

// sizedSnapshots are plain fakeSnapshots until a test uses a largeDatabase.
type sizedSnapshots struct{ fakeSnapshots }

func (s sizedSnapshots) DatabaseSize() int64 {
	if d := s.get().large; d != nil {
		return d.size
	}
	return 0
}

func (s sizedSnapshots) Save(ctx context.Context, by string, restored time.Time) (member.Snapshot, error) {
	d := s.get().large
	if d == nil {
		return s.fakeSnapshots.Save(ctx, by, restored)
	}
	if n := d.saving.Add(1); n > 1 {
		d.most.Store(n)
	}
	defer d.saving.Add(-1)
	one := member.Snapshot{Time: s.s.now(), By: by, SHA256: by + time.Now().String(), Restored: restored, Size: d.size}
	if err := session.Sleep(ctx, d.step); err != nil {
		return one, err
	}
	d.saved.Add(1)
	return one, s.add("save", one)
}

func (s sizedSnapshots) Fetch(ctx context.Context, from agent.Peer, one member.Snapshot) error {
	if d := s.get().large; d != nil && session.Sleep(ctx, d.step) != nil {
		return ctx.Err()
	}
	return s.fakeSnapshots.Fetch(ctx, from, one)
}

func (s sizedSnapshots) Upload(ctx context.Context, by string) error {
	if d := s.get().large; d != nil && d.upload != nil {
		return d.upload(ctx)
	}
	return s.fakeSnapshots.Upload(ctx, by)
}
