package kubeadm

import (
	"context"
	"fmt"
	"time"

	"github.com/mustermetal/muster/pkg/internal/etcdsize"
)

// EtcdDefragmenter defragments the database of this server's etcd.
type EtcdDefragmenter struct {
	Kubeadm    *Kubeadm
	Containers Containers
}

const (
	// apiServerGrace covers the API server's shutdown delay and its requests in flight. It would
	// wait a minute for watches.
	apiServerGrace = 10 * time.Second
	apiServerExit  = 45 * time.Second
	apiServerLook  = 250 * time.Millisecond
)

// Defragment returns when the member is done. The member serves no request meanwhile, and fails
// writes after 7 s. So unless that is quick, the local API server, which uses no other member,
// is shut down first: its clients move to the other API servers. The kubelet starts a new one,
// which is not ready until etcd answers. Nothing needs undoing if the agent stops half way.
//
// A leader stays the leader. It keeps replicating while it defragments, whereas a transfer of
// the leadership drops the writes that are in flight in the whole cluster.
func (d EtcdDefragmenter) Defragment(ctx context.Context) error {
	unlock, err := lockEtcdFile(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	g, s, err := EtcdData{d.Kubeadm}.status(ctx)
	if err != nil {
		return err
	}
	defer g.Close()
	if !etcdsize.QuickDefrag(s.DBSizeInUse) {
		if err := shutDownAPIServer(ctx, d.Containers); err != nil {
			return fmt.Errorf("shutting down the API server: %w", err)
		}
	}
	return g.Defragment(ctx, etcdsize.Timeout(time.Minute, s.DBSize))
}

// shutDownAPIServer returns when the running API server has exited. The first SIGTERM makes it
// leave the kubernetes Service and close its connections gracefully; a second makes it exit at once.
func shutDownAPIServer(ctx context.Context, containers Containers) error {
	const name = "kube-apiserver"
	ctx, cancel := context.WithTimeoutCause(ctx, apiServerExit, fmt.Errorf("still running after %s", apiServerExit))
	defer cancel()
	began, err := containers.Began(ctx, name)
	if err != nil || began.IsZero() {
		return err
	}
	if err := containers.End(ctx, name); err != nil {
		return err
	}
	look := time.NewTicker(apiServerLook)
	defer look.Stop()
	for again := time.Now().Add(apiServerGrace); ; {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-look.C:
		}
		// Both calls fail if the container goes away under them; the next look shows that.
		switch running, err := containers.Began(ctx, name); {
		case err != nil:
		case !running.Equal(began):
			return nil
		case time.Now().After(again):
			_ = containers.End(ctx, name)
		}
	}
}
