package kubeadm

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/mustermetal/muster/pkg/kubeadm/internal/etcd"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

// EtcdData is the database of this server's etcd.
type EtcdData struct{ Kubeadm *Kubeadm }

// DatabaseSize is the size of this server's etcd database, or 0 if it has none.
func (e EtcdData) DatabaseSize() int64 {
	info, err := os.Stat(e.Kubeadm.path(etcdDatabase))
	if err != nil {
		return 0
	}
	return info.Size()
}

func (e EtcdData) status(ctx context.Context) (g etcd.Client, s etcd.Status, err error) {
	if g, err = e.Kubeadm.localEtcdClient(); err != nil {
		return g, s, err
	}
	defer g.Close()
	s, err = g.Status(ctx)
	return g, s, err
}

// Leads says whether this member is known to be etcd's leader.
func (e EtcdData) Leads(ctx context.Context) bool {
	_, s, err := e.status(ctx)
	return err == nil && s.Leader == s.Header.Member
}

// Describe implements snapshot.Etcd.
func (e EtcdData) Describe(ctx context.Context) (member.Snapshot, error) {
	g, s, err := e.status(ctx)
	if err != nil {
		return member.Snapshot{}, err
	}
	defer g.Close()
	one := member.Snapshot{Revision: s.Header.Revision, Etcd: s.Version, Kubernetes: e.Kubeadm.apiServerVersion(), Size: s.DBSize}
	one.Compared, one.Divergent, err = g.Divergent(ctx, s.Header.Member)
	return one, err
}

// etcdFile keeps a defragmentation from running during a snapshot stream. It would wait for the
// end of the stream while it holds the locks that every read and write needs.
var etcdFile = make(chan struct{}, 1)

func lockEtcdFile(ctx context.Context) (unlock func(), err error) {
	select {
	case etcdFile <- struct{}{}:
		return func() { <-etcdFile }, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("waiting for an etcd snapshot or defragmentation to finish: %w", ctx.Err())
	}
}

// streamStall is how long a snapshot stream may deliver nothing. Its total time has no limit
// here, because that depends on the size of the database.
const streamStall = time.Minute

// Stream implements snapshot.Etcd.
func (e EtcdData) Stream(ctx context.Context, to io.Writer) error {
	return e.stream(ctx, to, streamStall)
}

func (e EtcdData) stream(ctx context.Context, to io.Writer, stall time.Duration) error {
	unlock, err := lockEtcdFile(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	g, err := e.Kubeadm.localEtcdClient()
	if err != nil {
		return err
	}
	defer g.Close()
	return g.Snapshot(ctx, to, stall)
}

// TestRestore implements snapshot.Etcd.
func (e EtcdData) TestRestore(ctx context.Context) error {
	k := e.Kubeadm
	image, err := k.imageIn(etcdManifest)
	if err != nil {
		return err
	}
	if err := k.put(layout.SnapshotWork+"/env", fmt.Appendf(nil, "IMAGE=%q\n", image), 0o600); err != nil {
		return err
	}
	return k.Units.Restart(ctx, layout.UnitTestRestore) // one may have outlived the agent
}
