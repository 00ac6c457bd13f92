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

// WithdrawHead is the time that routers get to stop sending before the address
// goes (measured in docs/testing.md: a withdrawal is in the router's table
// within 100 ms).
const WithdrawHead = 200 * time.Millisecond

// elasticIPs holds the Elastic IPs of a control plane.
type elasticIPs struct {
	*session.Session
	network    seam.Network
	speaker    seam.Speaker
	announcer  *announcer
	health     seam.Health
	pods       seam.StaticPods
	differs    func(context.Context) bool // its etcd has other data than the majority
	aside      atomic.Bool                // they are withdrawn for upkeep, healthy or not
	announcers sync.WaitGroup             // what holds them, and what announces on this server
}

// Go runs something that holds or announces addresses.
func (e *elasticIPs) Go(run func()) { e.announcers.Go(run) }

// Wait returns when everything that holds or announces addresses has ended.
func (e *elasticIPs) Wait() { e.announcers.Wait() }

// Run keeps the EIP rule: the address is on lo only while this server's own API server is
// healthy. Healthy: address, then announce. Unhealthy: withdraw, a moment, delete, destroy
// sockets bound to it.
func (e *elasticIPs) Run(ctx context.Context) {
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
		e.Log.Info("API server", "healthy", healthy)
		if !healthy {
			healthy, watched = e.insistOnDrop(ctx, prefixes, health)
			continue
		}
		if e.differs(ctx) {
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

// insistOnDrop takes the Elastic IPs away, again where that failed, until it hears of
// the API server's health anew, and returns what it heard.
func (e *elasticIPs) insistOnDrop(ctx context.Context, prefixes []netip.Prefix, health <-chan bool) (healthy, watched bool) {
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
		failed = fmt.Errorf("API server unhealthy; removing the Elastic IPs failed, retrying: %w", err)
		e.Board.SetProblem(failed)
		select {
		case healthy, watched = <-health:
			return healthy, watched
		case <-time.After(pause):
		}
	}
}

// warnOfFilter says in the journal that the Elastic IPs will be held in vain,
// whenever that is news. The setting is the administrator's, so it is left alone.
func (e *elasticIPs) warnOfFilter(prefixes []netip.Prefix, said string) string {
	if !slices.ContainsFunc(prefixes, func(p netip.Prefix) bool { return p.Addr().Is4() }) {
		return said // IPv6 has no such filter
	}
	text, err := e.network.RPFilterWarning(e.Self.Node.Private)
	if err != nil {
		e.Log.Debug("reading the reverse path filter", "error", err)
		return said
	}
	if text != "" && text != said {
		e.Log.Warn("Elastic IP", "note", text)
	}
	return text
}

func (e *elasticIPs) drop(ctx context.Context, prefixes []netip.Prefix) error {
	onLo, err := e.network.Addresses()
	if err != nil {
		return fmt.Errorf("reading lo: %w", err)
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
	// The addresses are gone, which alone keeps them from being announced.
	e.withhold(ctx, prefixes, false)
	return nil
}

// withhold orders the speaker to withdraw, or ends the order. Health ends it
// too: an agent that died, or failed, between the two orders left one behind,
// and the speaker keeps to it. A speaker that does not run holds nothing back.
func (e *elasticIPs) withhold(ctx context.Context, prefixes []netip.Prefix, held bool) {
	for _, p := range prefixes {
		if err := e.speaker.Withhold(ctx, p, held || e.aside.Load()); err != nil {
			e.Log.Debug("telling the speaker", "prefix", p, "withhold", held, "error", err)
		}
	}
}

// Suspend withdraws the Elastic IPs until end is called, whenever another control plane
// announces them. Health alone would leave clients with an API server whose etcd restarts.
func (e *elasticIPs) Suspend(ctx context.Context) (end func()) {
	set := func(aside bool) {
		e.aside.Store(aside)
		e.withhold(ctx, plan.ControlPlaneIPs(e.Cluster.Spec), false)
	}
	set(e.announcedElsewhere(ctx))
	_ = session.Sleep(ctx, WithdrawHead)
	while, cancel := context.WithCancel(ctx)
	var watch sync.WaitGroup
	watch.Go(func() {
		for session.Sleep(while, session.MaxRetryDelay) == nil {
			set(e.announcedElsewhere(ctx))
		}
	})
	return func() { cancel(); watch.Wait(); set(false) }
}

func (e *elasticIPs) announcedElsewhere(ctx context.Context) bool {
	planes := slices.DeleteFunc(slices.Clone(e.Fabric.Gossip.Peers()), func(p seam.Peer) bool { return !p.ControlPlane || p.Inst == e.Self.Inst })
	return slices.ContainsFunc(e.Query(ctx, planes), func(a session.Reply) bool {
		n := a.Status.Network
		return len(n.ElasticIPs) > 0 && slices.ContainsFunc(n.Peers, func(p member.PeerStatus) bool { return p.State == "established" })
	})
}

// startKubeVIP gives the kubelet the pod that announces in the speaker's place. It
// waits for the API server of this server: before, the file would fail kubeadm's
// checks, and kube-vip, which puts the Elastic IP on lo itself, would make a server
// that joins talk to itself.
func (e *elasticIPs) startKubeVIP(ctx context.Context, routerID netip.Addr) {
	_ = e.Board.Retry(ctx, func(ctx context.Context) error {
		if err := e.layKubeVIP(ctx, routerID); err != nil {
			return fmt.Errorf("kube-vip: %w", err)
		}
		return nil
	}) // it ends with ctx alone
}

func (e *elasticIPs) layKubeVIP(ctx context.Context, routerID netip.Addr) error {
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

// Withdraw ends what is announced, then takes addresses, routes and rules away.
func (e *elasticIPs) Withdraw(ctx context.Context) error {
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
