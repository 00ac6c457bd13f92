package elasticip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/routing"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/pkg/speakers"
)

// Holder manages the Elastic IPs of a control plane.
type Holder struct {
	*session.Session
	network      seam.Network
	speaker      seam.Speaker
	stopSpeaker  func(context.Context) error
	stopLink     func(context.Context) error
	health       seam.Health
	pods         seam.StaticPods
	etcdDiverged func(context.Context) bool // the local etcd data differs from the majority's
	suspended    atomic.Bool                // withdrawn for upkeep, regardless of health
	announcers   sync.WaitGroup             // the tasks that hold or announce addresses
}

// Go starts a task that holds or announces addresses.
func (h *Holder) Go(run func()) { h.announcers.Go(run) }

// Wait blocks until all tasks that were started with Go have returned.
func (h *Holder) Wait() { h.announcers.Wait() }

// Run keeps the Elastic IPs on lo only while the local API server is healthy or merely slow. When it becomes healthy,
// Run adds the addresses and then announces them. When it becomes unhealthy, Run withdraws them, waits
// briefly, removes them, and destroys the sockets that are bound to them.
func (h *Holder) Run(ctx context.Context) {
	prefixes := plan.ControlPlaneIPs(h.Cluster.Spec)
	announcement := plan.AnnouncementFor(h.Cluster.Spec, h.Self.Device, h.Self.Inst)
	if len(prefixes) == 0 {
		if h.Cluster.Spec.Kubernetes.Endpoint.Local {
			h.guardLocalEndpoint(ctx, announcement)
		}
		return
	}
	onceHealthy := func() {}
	if h.Cluster.Spec.Network.BGP.ControlPlane == cluster.SpeakerKubeVIP {
		onceHealthy = sync.OnceFunc(func() {
			h.announcers.Go(func() { h.startKubeVIP(ctx, announcement.RouterID) })
		})
	}
	warned := ""
	health := h.health.Watch(ctx, announcement.HealthURL, announcement.HealthCA)
	healthy, watched := <-health
	for watched {
		h.Log.Info("API server health changed", "healthy", healthy)
		if !healthy {
			healthy, watched = h.dropUntilHealthChanges(ctx, prefixes, health)
			continue
		}
		if h.etcdDiverged(ctx) {
			select {
			case healthy, watched = <-health:
			case <-time.After(session.MaxRetryDelay):
			}
			continue
		}
		warned = h.warnOfFilter(prefixes, warned)
		h.network.Set(plan.NetworkFor(h.Self.Device, prefixes, true))
		h.withhold(ctx, prefixes, false)
		onceHealthy()
		healthy, watched = <-health
	}
}

// guardLocalEndpoint compares etcd with the majority's whenever the API server becomes healthy. There is
// no address to withhold, and the workers' balancers see only /readyz, but a comparison that finds
// another cluster's data starts the repair, which stops the API server.
func (h *Holder) guardLocalEndpoint(ctx context.Context, a plan.Announcement) {
	for healthy := range h.health.Watch(ctx, a.HealthURL, a.HealthCA) {
		if healthy {
			h.etcdDiverged(ctx)
		}
	}
}

// dropUntilHealthChanges removes the Elastic IPs, retrying on failure, and returns the next health
// report of the API server.
func (h *Holder) dropUntilHealthChanges(ctx context.Context, prefixes []netip.Prefix, health <-chan bool) (healthy, watched bool) {
	var failed error
	defer func() {
		if failed != nil {
			h.Board.ClearProblem(failed)
		}
	}()
	for pause := session.MinRetryDelay; ; pause = min(pause*2, session.MaxRetryDelay) {
		err := h.drop(ctx, prefixes, h.whyUnhealthy())
		if failed != nil && err == nil {
			h.Board.ClearProblem(failed)
		}
		if failed = err; failed == nil {
			healthy, watched = <-health
			return healthy, watched
		}
		failed = fmt.Errorf("the API server is unhealthy, and removing the Elastic IPs failed (will retry): %w", err)
		h.Board.SetProblem(failed)
		select {
		case healthy, watched = <-health:
			return healthy, watched
		case <-time.After(pause):
		}
	}
}

// warnOfFilter logs a warning if the reverse path filter would drop traffic to the Elastic IPs, unless
// the same warning was already logged. The setting belongs to the administrator, so it is not changed.
func (h *Holder) warnOfFilter(prefixes []netip.Prefix, lastWarning string) string {
	if !slices.ContainsFunc(prefixes, func(p netip.Prefix) bool { return p.Addr().Is4() }) {
		return lastWarning // IPv6 has no reverse path filter sysctl
	}
	text, err := h.network.RPFilterWarning(h.Self.Node.Private)
	if err != nil {
		h.Log.Debug("cannot read the reverse path filter setting", "error", err)
		return lastWarning
	}
	if text != "" && text != lastWarning {
		h.Log.Warn("Elastic IP", "note", text)
	}
	return text
}

// whyUnhealthy returns the result of the last probe. Why, ClosedConnections and WithholdUnhealthy are
// optional, because other programs implement the interfaces.
func (h *Holder) whyUnhealthy() string {
	if probes, ok := h.health.(interface{ Why() string }); ok && probes.Why() != "" {
		return probes.Why()
	}
	return "the API server is unhealthy"
}

func (h *Holder) closedConnections() int {
	if counter, ok := h.network.(interface{ ClosedConnections() int }); ok {
		return counter.ClosedConnections()
	}
	return 0
}

// drop withdraws and removes the addresses. unhealthy is the failure of the API server, or "" if the
// withdrawal is planned.
func (h *Holder) drop(ctx context.Context, prefixes []netip.Prefix, unhealthy string) error {
	onLo, err := h.network.Addresses()
	if err != nil {
		return fmt.Errorf("listing the addresses on lo: %w", err)
	}
	if len(onLo) > 0 {
		h.withholdFor(ctx, prefixes, unhealthy)
		if session.Sleep(ctx, routing.WithdrawHead) != nil {
			return nil
		}
	}
	closed := h.closedConnections()
	h.network.Set(plan.NetworkFor(h.Self.Device, prefixes, false))
	for _, p := range onLo {
		if err := h.network.RemoveAddress(ctx, p); err != nil {
			return fmt.Errorf("removing the Elastic IP %s from lo: %w", p, err)
		}
	}
	if len(onLo) > 0 {
		cause := cmp.Or(unhealthy, "this server is stopping its announcements")
		h.Log.Info("Elastic IPs withdrawn and removed from lo", "addresses", onLo, "cause", cause, "connections_closed", h.closedConnections()-closed)
	}
	// The addresses are no longer on lo, which is enough to keep them from being announced.
	h.withhold(ctx, prefixes, false)
	return nil
}

// withholdFor also tells the speaker the failure, which its own probe may not have found yet.
func (h *Holder) withholdFor(ctx context.Context, prefixes []netip.Prefix, unhealthy string) {
	speaker, ok := h.speaker.(interface {
		WithholdUnhealthy(context.Context, netip.Prefix, string) error
	})
	if !ok || unhealthy == "" {
		h.withhold(ctx, prefixes, true)
		return
	}
	for _, p := range prefixes {
		if err := speaker.WithholdUnhealthy(ctx, p, unhealthy); err != nil {
			h.Log.Debug("cannot update the BGP speaker", "prefix", p, "withhold", true, "error", err)
		}
	}
}

// withhold tells the speaker to withdraw the prefixes, or lifts that hold. The hold is also lifted
// whenever the API server becomes healthy, because the speaker keeps a hold that a crashed or failed
// agent left behind. Errors are only logged, because a speaker that is not running has no holds.
func (h *Holder) withhold(ctx context.Context, prefixes []netip.Prefix, held bool) {
	for _, p := range prefixes {
		if err := h.speaker.Withhold(ctx, p, held || h.suspended.Load()); err != nil {
			h.Log.Debug("cannot update the BGP speaker", "prefix", p, "withhold", held, "error", err)
		}
	}
}

// Suspend withdraws the Elastic IPs until end is called, but only while another control plane is
// announcing them. Health checks alone would leave clients connected to an API server whose etcd is
// restarting.
func (h *Holder) Suspend(ctx context.Context) (end func()) {
	if len(plan.ControlPlaneIPs(h.Cluster.Spec)) == 0 {
		return func() {}
	}
	set := func(suspended bool) {
		h.suspended.Store(suspended)
		h.withhold(ctx, plan.ControlPlaneIPs(h.Cluster.Spec), false)
	}
	set(h.announcedElsewhere(ctx))
	_ = session.Sleep(ctx, routing.WithdrawHead)
	watchCtx, cancel := context.WithCancel(ctx)
	var watch sync.WaitGroup
	watch.Go(func() {
		for session.Sleep(watchCtx, session.MaxRetryDelay) == nil {
			set(h.announcedElsewhere(ctx))
		}
	})
	return func() { cancel(); watch.Wait(); set(false) }
}

func (h *Holder) announcedElsewhere(ctx context.Context) bool {
	planes := slices.DeleteFunc(slices.Clone(h.Fabric.Gossip.Peers()), func(p seam.Peer) bool { return !p.ControlPlane || p.Inst == h.Self.Inst })
	routed := func(p netip.Prefix) bool { return slices.Contains(plan.ControlPlaneIPs(h.Cluster.Spec), p) }
	return slices.ContainsFunc(h.Query(ctx, planes), func(a session.Reply) bool {
		n := a.Status.Network
		return slices.ContainsFunc(n.ElasticIPs, routed) && slices.ContainsFunc(n.Peers, func(p member.PeerStatus) bool { return p.State == "established" })
	})
}

// startKubeVIP installs the kube-vip static pod, which replaces the built-in speaker. It must be
// called only after the local API server is healthy. Any earlier, the manifest would fail kubeadm's
// preflight checks, and a joining server would connect to itself, because kube-vip adds the Elastic IP
// to lo.
func (h *Holder) startKubeVIP(ctx context.Context, routerID netip.Addr) {
	_ = h.Board.Retry(ctx, func(ctx context.Context) error {
		if err := h.writeKubeVIP(ctx, routerID); err != nil {
			return fmt.Errorf("kube-vip: %w", err)
		}
		return nil
	}) // fails only when ctx is cancelled
}

func (h *Holder) writeKubeVIP(ctx context.Context, routerID netip.Addr) error {
	pod, err := speakers.KubeVIP(h.Cluster.Spec, h.Self.Device, routerID)
	if err != nil {
		return err
	}
	manifest, err := speakers.Marshal([]speakers.Document{pod})
	if err != nil {
		return err
	}
	if err := h.speaker.Stop(ctx); err != nil {
		return err
	}
	return h.pods.SetStaticPod(layout.KubeVIP, manifest)
}

// Withdraw stops all announcements and hands over the addresses on the link. It then removes the
// addresses, routes and rules.
func (h *Holder) Withdraw(ctx context.Context) error {
	if err := h.drop(ctx, plan.ControlPlaneIPs(h.Cluster.Spec), ""); err != nil {
		return err
	}
	if err := errors.Join(h.stopSpeaker(ctx), h.stopLink(ctx), h.pods.EndKubeVIP(ctx)); err != nil {
		return err
	}
	h.network.Reject(nil)
	h.network.Set(plan.Network{})
	return h.network.Apply(ctx, plan.Network{})
}
