package endpoint

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/internal/localendpoint"
	"github.com/mustermetal/muster/pkg/member"
)

// checkInterval is how often the list is compared with gossip and with /etc/hosts. Neither causes traffic.
const checkInterval = 5 * time.Second

// Follower keeps the cluster-local name pointing at the cluster's control planes.
type Follower struct {
	*session.Session
	host    seam.LocalEndpoint
	enabled bool

	balance       bool
	controlPlanes []netip.Addr
	applied       bool // the host has controlPlanes
	problem       error
}

// Start follows the control planes in the background until ctx is done. On a server that is not a node
// yet, it first makes the name resolve, because kubeadm needs it. It never waits for the directory,
// which is unavailable during a restore.
func (f *Follower) Start(ctx context.Context, work *errgroup.Group, controlPlane bool) error {
	if !f.enabled {
		return nil
	}
	f.balance = !controlPlane
	if f.HasNode() { // otherwise the stored list may be from a superseded cluster
		f.controlPlanes = f.host.Stored()
	} else {
		f.refresh(ctx)
		if err := f.Board.WaitFor(ctx, "the local endpoint to be set up (see journalctl -u muster-hosts -u muster-balancer)", f.apply); err != nil {
			return err
		}
	}
	work.Go(func() error {
		f.follow(ctx)
		return nil
	})
	return nil
}

// Remove removes the name and the balancer from a server that has left the cluster.
func (f *Follower) Remove(ctx context.Context) error {
	if !f.enabled {
		return nil
	}
	return f.Board.WaitFor(ctx, "the local endpoint to be removed (see journalctl -u muster-hosts)", f.host.Remove)
}

// follow reads the directory when gossip suggests that the list is out of date, and rarely otherwise.
// Each read returns all members, so the intervals grow with the cluster.
func (f *Follower) follow(ctx context.Context) {
	var pace pacer
	for running := true; running; running = session.Sleep(ctx, checkInterval) == nil {
		peers := f.Fabric.Gossip.Peers()
		if pace.due(time.Now(), advertised(peers), f.controlPlanes, len(peers), rand.N[time.Duration]) && f.refresh(ctx) {
			pace.succeeded()
		}
		if f.applied && f.host.Resolves(f.plan()) {
			continue
		}
		err := f.apply(ctx)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			f.Board.SetProblem(err)
		} else if f.problem != nil {
			f.Board.ClearProblem(f.problem)
		}
		f.problem = err
	}
}

// refresh reads the list from the directory, and reports whether it could. Otherwise it keeps the list.
func (f *Follower) refresh(ctx context.Context) bool {
	listed := addresses(f.ListMembers(ctx), f.Fence.Decree().Leader.Address)
	if len(listed) > 0 && !slices.Equal(listed, f.controlPlanes) {
		f.Log.Info("local endpoint", "controlPlanes", listed)
		f.controlPlanes, f.applied = listed, false
	}
	return len(listed) > 0
}

func (f *Follower) plan() localendpoint.Plan {
	name, _, _ := f.Cluster.Spec.Kubernetes.Endpoint.HostPort()
	return localendpoint.NewPlan(name, f.Self.Node.Private, f.controlPlanes)
}

func (f *Follower) apply(ctx context.Context) error {
	err := f.host.Apply(ctx, f.plan(), f.balance)
	if f.applied = err == nil; err != nil {
		return fmt.Errorf("updating the local endpoint: %w", err)
	}
	return nil
}

// addresses returns the addresses of the control planes. The one that created the cluster is first,
// because it is the only one with a working API server while the others join.
func addresses(rows []member.Member, first netip.Addr) (out []netip.Addr) {
	for _, m := range session.ControlPlanes(rows) {
		if localendpoint.Usable(m.Address) {
			out = append(out, m.Address)
		}
	}
	out = sorted(out)
	if i := slices.Index(out, first); i > 0 {
		out = slices.Insert(slices.Delete(out, i, i+1), 0, first)
	}
	return out[:min(len(out), localendpoint.MaxControlPlanes)]
}

// advertised returns the addresses of the peers that claim to be control planes. They are only hints.
func advertised(peers []seam.Peer) (out []netip.Addr) {
	for _, p := range peers {
		if p.ControlPlane {
			out = append(out, p.Address)
		}
	}
	return out
}

func sorted(addresses []netip.Addr) []netip.Addr {
	return slices.Compact(slices.SortedFunc(slices.Values(addresses), netip.Addr.Compare))
}
