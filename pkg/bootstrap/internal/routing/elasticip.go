package routing

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/pkg/speakers"
)

// WithdrawHead is the withdrawal delay: the time that routers get to stop sending traffic before an
// address is removed. In measurements, a withdrawal reaches the router's table within 100 ms.
const WithdrawHead = 200 * time.Millisecond

// ElasticIPs manages the Elastic IPs of a control plane.
type ElasticIPs struct {
	*session.Session
	network      seam.Network
	speaker      seam.Speaker
	announcer    *Announcer
	health       seam.Health
	pods         seam.StaticPods
	etcdDiverged func(context.Context) bool // the local etcd data differs from the majority's
	suspended    atomic.Bool                // withdrawn for upkeep, regardless of health
	announcers   sync.WaitGroup             // the tasks that hold or announce addresses
}

// Go starts a task that holds or announces addresses.
func (e *ElasticIPs) Go(run func()) { e.announcers.Go(run) }

// Wait blocks until all tasks that were started with Go have returned.
func (e *ElasticIPs) Wait() { e.announcers.Wait() }

// Run keeps the Elastic IPs on lo only while the local API server is healthy. When it becomes healthy,
// Run adds the addresses and then announces them. When it becomes unhealthy, Run withdraws them, waits
// briefly, removes them, and destroys the sockets that are bound to them.
func (e *ElasticIPs) Run(ctx context.Context) {
	prefixes := plan.ControlPlaneIPs(e.Cluster.Spec)
	if len(prefixes) == 0 {
		return
	}
	announcement := plan.AnnouncementFor(e.Cluster.Spec, e.Self.Device, e.Self.Inst)
	onceHealthy := func() {}
	if e.Cluster.Spec.Network.BGP.ControlPlane == cluster.SpeakerKubeVIP {
		onceHealthy = sync.OnceFunc(func() {
			e.announcers.Go(func() { e.startKubeVIP(ctx, announcement.RouterID) })
		})
	}
	warned := ""
	health := e.health.Watch(ctx, announcement.HealthURL, announcement.HealthCA)
	healthy, watched := <-health
	for watched {
		e.Log.Info("API server health changed", "healthy", healthy)
		if !healthy {
			healthy, watched = e.dropUntilHealthChanges(ctx, prefixes, health)
			continue
		}
		if e.etcdDiverged(ctx) {
			select {
			case healthy, watched = <-health:
			case <-time.After(session.MaxRetryDelay):
			}
			continue
		}
		warned = e.warnOfFilter(prefixes, warned)
		e.network.Set(plan.NetworkFor(e.Self.Device, prefixes, true))
		e.withhold(ctx, prefixes, false)
		onceHealthy()
		healthy, watched = <-health
	}
}

// dropUntilHealthChanges removes the Elastic IPs, retrying on failure, and returns the next health
// report of the API server.
func (e *ElasticIPs) dropUntilHealthChanges(ctx context.Context, prefixes []netip.Prefix, health <-chan bool) (healthy, watched bool) {
	var failed error
	defer func() {
		if failed != nil {
			e.Board.ClearProblem(failed)
		}
	}()
	for pause := session.MinRetryDelay; ; pause = min(pause*2, session.MaxRetryDelay) {
		err := e.drop(ctx, prefixes)
		if failed != nil && err == nil {
			e.Board.ClearProblem(failed)
		}
		if failed = err; failed == nil {
			healthy, watched = <-health
			return healthy, watched
		}
		failed = fmt.Errorf("the API server is unhealthy, and removing the Elastic IPs failed (will retry): %w", err)
		e.Board.SetProblem(failed)
		select {
		case healthy, watched = <-health:
			return healthy, watched
		case <-time.After(pause):
		}
	}
}

// warnOfFilter logs a warning if the reverse path filter would drop traffic to the Elastic IPs, unless
// the same warning was already logged. The setting belongs to the administrator, so it is not changed.
func (e *ElasticIPs) warnOfFilter(prefixes []netip.Prefix, lastWarning string) string {
	if !slices.ContainsFunc(prefixes, func(p netip.Prefix) bool { return p.Addr().Is4() }) {
		return lastWarning // IPv6 has no reverse path filter sysctl
	}
	text, err := e.network.RPFilterWarning(e.Self.Node.Private)
	if err != nil {
		e.Log.Debug("cannot read the reverse path filter setting", "error", err)
		return lastWarning
	}
	if text != "" && text != lastWarning {
		e.Log.Warn("Elastic IP", "note", text)
	}
	return text
}

func (e *ElasticIPs) drop(ctx context.Context, prefixes []netip.Prefix) error {
	onLo, err := e.network.Addresses()
	if err != nil {
		return fmt.Errorf("listing the addresses on lo: %w", err)
	}
	if len(onLo) > 0 {
		e.withhold(ctx, prefixes, true)
		if session.Sleep(ctx, WithdrawHead) != nil {
			return nil
		}
	}
	e.network.Set(plan.NetworkFor(e.Self.Device, prefixes, false))
	for _, p := range onLo {
		if err := e.network.RemoveAddress(ctx, p); err != nil {
			return fmt.Errorf("removing the Elastic IP %s from lo: %w", p, err)
		}
	}
	// The addresses are no longer on lo, which is enough to keep them from being announced.
	e.withhold(ctx, prefixes, false)
	return nil
}

// withhold tells the speaker to withdraw the prefixes, or lifts that hold. The hold is also lifted
// whenever the API server becomes healthy, because the speaker keeps a hold that a crashed or failed
// agent left behind. Errors are only logged, because a speaker that is not running has no holds.
func (e *ElasticIPs) withhold(ctx context.Context, prefixes []netip.Prefix, held bool) {
	for _, p := range prefixes {
		if err := e.speaker.Withhold(ctx, p, held || e.suspended.Load()); err != nil {
			e.Log.Debug("cannot update the BGP speaker", "prefix", p, "withhold", held, "error", err)
		}
	}
}

// Suspend withdraws the Elastic IPs until end is called, but only while another control plane is
// announcing them. Health checks alone would leave clients connected to an API server whose etcd is
// restarting.
func (e *ElasticIPs) Suspend(ctx context.Context) (end func()) {
	set := func(suspended bool) {
		e.suspended.Store(suspended)
		e.withhold(ctx, plan.ControlPlaneIPs(e.Cluster.Spec), false)
	}
	set(e.announcedElsewhere(ctx))
	_ = session.Sleep(ctx, WithdrawHead)
	watchCtx, cancel := context.WithCancel(ctx)
	var watch sync.WaitGroup
	watch.Go(func() {
		for session.Sleep(watchCtx, session.MaxRetryDelay) == nil {
			set(e.announcedElsewhere(ctx))
		}
	})
	return func() { cancel(); watch.Wait(); set(false) }
}

func (e *ElasticIPs) announcedElsewhere(ctx context.Context) bool {
	planes := slices.DeleteFunc(slices.Clone(e.Fabric.Gossip.Peers()), func(p seam.Peer) bool { return !p.ControlPlane || p.Inst == e.Self.Inst })
	return slices.ContainsFunc(e.Query(ctx, planes), func(a session.Reply) bool {
		n := a.Status.Network
		return len(n.ElasticIPs) > 0 && slices.ContainsFunc(n.Peers, func(p member.PeerStatus) bool { return p.State == "established" })
	})
}

// startKubeVIP installs the kube-vip static pod, which replaces the built-in speaker. It must be
// called only after the local API server is healthy. Any earlier, the manifest would fail kubeadm's
// preflight checks, and a joining server would connect to itself, because kube-vip adds the Elastic IP
// to lo.
func (e *ElasticIPs) startKubeVIP(ctx context.Context, routerID netip.Addr) {
	_ = e.Board.Retry(ctx, func(ctx context.Context) error {
		if err := e.writeKubeVIP(ctx, routerID); err != nil {
			return fmt.Errorf("kube-vip: %w", err)
		}
		return nil
	}) // fails only when ctx is cancelled
}

func (e *ElasticIPs) writeKubeVIP(ctx context.Context, routerID netip.Addr) error {
	pod, err := speakers.KubeVIP(e.Cluster.Spec, e.Self.Device, routerID)
	if err != nil {
		return err
	}
	manifest, err := speakers.Marshal([]speakers.Document{pod})
	if err != nil {
		return err
	}
	if err := e.speaker.Stop(ctx); err != nil {
		return err
	}
	return e.pods.SetStaticPod(layout.KubeVIP, manifest)
}

// Withdraw stops all announcements, and then removes the addresses, routes and rules.
func (e *ElasticIPs) Withdraw(ctx context.Context) error {
	if err := e.drop(ctx, plan.ControlPlaneIPs(e.Cluster.Spec)); err != nil {
		return err
	}
	if err := errors.Join(e.announcer.Stop(ctx), e.pods.EndKubeVIP(ctx)); err != nil {
		return err
	}
	e.network.Reject(nil)
	e.network.Set(plan.Network{})
	return e.network.Apply(ctx, plan.Network{})
}
