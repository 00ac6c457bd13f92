package routing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// WithdrawHead is the withdrawal delay: the time that routers get to stop sending traffic before an
// address is removed. In measurements, a withdrawal reaches the router's table within 100 ms.
const WithdrawHead = 200 * time.Millisecond

// Announcer manages this server's BGP speaker and its plan. Routers accept only one session per
// server, so Elastic IPs and Services share the speaker.
type Announcer struct {
	*session.Session
	speaker  seam.Speaker
	pods     seam.StaticPods
	servers  func(context.Context) []member.Status // the status of all servers
	lastSeen turns.LastSeen
	wake     chan struct{} // capacity 1

	mu       sync.Mutex
	services []plan.ServiceAddress // nil until known
	disabled bool                  // this server was removed from the cluster
}

const (
	// speakerPollInterval is how often the speaker's sessions are queried.
	speakerPollInterval = 2 * time.Second
	// speakerTimeout limits one query to the speaker.
	speakerTimeout = 5 * time.Second
	// turnPollInterval is how often an outdated speaker's server checks whether it may restart it.
	turnPollInterval = 5 * time.Second
	// sessionRecoveryTimeout is how long other servers wait for a restarted speaker's sessions.
	sessionRecoveryTimeout = 30 * time.Second
)

// Run keeps the speaker in sync with this server's plan until ctx is cancelled.
func (a *Announcer) Run(ctx context.Context, controlPlane bool) {
	elasticIPs, services := plan.Announces(a.Cluster.Spec, a.Self.Device, controlPlane)
	former, planned, err := a.speaker.Planned()
	if err != nil {
		a.Log.Warn("cannot read the BGP speaker's previous configuration", "error", err)
	}
	if !elasticIPs && !services {
		spec := a.Cluster.Spec
		// kube-vip may not be able to take over yet, or at all, so ElasticIPs stops the speaker
		// instead.
		handsOver := controlPlane && spec.Network.BGP.ControlPlane == cluster.SpeakerKubeVIP && len(plan.ControlPlaneIPs(spec)) > 0
		if planned && !handsOver { // left over from a previous cluster file
			a.retry(ctx, a.speaker.Stop)
		}
		return
	}
	a.mu.Lock()
	if a.services == nil { // keep announcing the previous addresses until Services are read
		a.services = plan.ServicesVia(a.Cluster.Spec, cluster.ViaBGP, former)
	}
	a.mu.Unlock()
	outdated, changed := false, true
	for !a.isDisabled() {
		switch {
		case outdated && a.mayRestart(ctx):
			before := a.sessions()
			outdated = !a.retry(ctx, func(ctx context.Context) error { return a.speaker.Renew(ctx, a.plan(elasticIPs, services)) })
			a.awaitSessions(ctx, before)
		case changed: // an outdated speaker gets the part of the plan that it can read
			a.retry(ctx, func(ctx context.Context) (err error) {
				outdated, err = a.start(ctx, a.plan(elasticIPs, services))
				return err
			})
		}
		a.setOutdated(outdated)
		pause := speakerPollInterval
		if outdated {
			pause = turnPollInterval
		} else if s := a.Board.Read(); !changed && s.Phase == member.Ready && !slices.ContainsFunc(s.Network.Peers, func(p member.PeerStatus) bool { return p.State != "established" }) {
			pause = session.MaxRetryDelay // no change is expected
		}
		select {
		case <-ctx.Done():
			return
		case <-a.wake:
			changed = true
		case <-time.After(pause):
			changed = false
		}
		a.Refresh(ctx)
	}
	a.stopSpeaker(ctx) // the speaker may have been started after Disable
}

// Disable stops the speaker permanently. It does not rely on Run, which a removed server may never
// reach.
func (a *Announcer) Disable(ctx context.Context) {
	a.mu.Lock()
	first := !a.disabled
	a.disabled = true
	a.mu.Unlock()
	if !first {
		return
	}
	a.Log.Warn("this server was removed from the cluster; withdrawing all BGP announcements")
	a.stopSpeaker(ctx)
	a.wakeUp()
}

func (a *Announcer) stopSpeaker(ctx context.Context) {
	a.retry(ctx, a.speaker.Stop)
	a.Refresh(ctx) // clear the announced addresses from the status
	a.Board.Update(func(s *member.Status) { s.Network.Peers, s.Network.Withdrawals = nil, nil })
}

func (a *Announcer) isDisabled() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.disabled
}

// plan returns the speaker's desired configuration.
func (a *Announcer) plan(elasticIPs, services bool) plan.Announcement {
	p := plan.AnnouncementFor(a.Cluster.Spec, a.Self.Device, a.Self.Inst)
	if !elasticIPs {
		p = p.ForServices()
	}
	if services {
		a.mu.Lock()
		defer a.mu.Unlock()
		p = p.WithServices(a.Cluster.Spec, a.Self.Device, a.services)
	}
	return p
}

// announce sets the Service addresses that this server may announce.
func (a *Announcer) announce(list []plan.ServiceAddress) {
	a.mu.Lock()
	same := a.services != nil && slices.Equal(a.services, list)
	a.services = list
	a.mu.Unlock()
	if !same {
		a.wakeUp()
	}
}

// wakeUp makes Run reconcile immediately.
func (a *Announcer) wakeUp() {
	select {
	case a.wake <- struct{}{}:
	default: // a wake-up is already pending
	}
}

// start applies a plan to the speaker, and reports whether the speaker is too old for all of it.
// It first removes any kube-vip pod left over from a previous cluster file.
func (a *Announcer) start(ctx context.Context, p plan.Announcement) (outdated bool, err error) {
	if err := a.pods.SetStaticPod(layout.KubeVIP, nil); err != nil {
		return false, err
	}
	if err = a.speaker.Start(ctx, p); errors.Is(err, plan.ErrOldSpeaker) {
		return true, nil
	}
	return false, err
}

func (a *Announcer) retry(ctx context.Context, do func(context.Context) error) bool {
	return a.Board.Retry(ctx, func(ctx context.Context) error {
		if err := do(ctx); err != nil {
			return fmt.Errorf("BGP speaker: %w", err)
		}
		return nil
	}) == nil
}

// queryState queries the speaker, with a timeout that a healthy speaker always meets.
func (a *Announcer) queryState(ctx context.Context) (seam.SpeakerState, error) {
	ctx, end := context.WithTimeout(ctx, speakerTimeout)
	defer end()
	return a.speaker.State(ctx)
}

// Refresh copies the speaker's state to the status. If the speaker does not respond, its sessions are
// reported as unknown; usually they are down.
func (a *Announcer) Refresh(ctx context.Context) {
	state, err := a.queryState(ctx)
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		const unknown = "unknown"
		was := a.Board.Read().Network
		state = seam.SpeakerState{Peers: was.Peers, Withdrawals: was.Withdrawals}
		for i, p := range state.Peers {
			if p.State != unknown {
				state.Peers[i] = member.PeerStatus{Address: p.Address, State: unknown, Since: a.Now(), Reason: err.Error()}
			}
		}
	}
	a.Board.Update(func(s *member.Status) {
		s.Network.Peers, s.Network.Withdrawals = state.Peers, state.Withdrawals
		if s.Network.Services != nil {
			now := *s.Network.Services
			now.Announced = state.Services
			s.Network.Services = &now
		}
	})
}

// sessions returns the number of established BGP sessions.
func (a *Announcer) sessions() (up int) {
	for _, p := range a.Board.Read().Network.Peers {
		if p.State == "established" {
			up++
		}
	}
	return up
}

// awaitSessions waits until as many sessions are established as before the restart. This server keeps
// its turn until then: if the next server's sessions went down too, the Elastic IP could be left
// without a route.
func (a *Announcer) awaitSessions(ctx context.Context, before int) {
	for began := a.Now(); a.Now().Sub(began) < sessionRecoveryTimeout && session.Sleep(ctx, time.Second) == nil; {
		if a.Refresh(ctx); a.sessions() >= before {
			return
		}
	}
}

// setOutdated records in the status whether the speaker is outdated.
func (a *Announcer) setOutdated(outdated bool) {
	if outdated != a.Board.Read().Network.OldSpeaker {
		a.Board.Update(func(s *member.Status) { s.Network.OldSpeaker = outdated })
	}
}

// mayRestart reports whether an outdated speaker may be restarted now. A restart briefly withdraws
// this server's routes, so servers restart their speakers one at a time.
func (a *Announcer) mayRestart(ctx context.Context) bool {
	if a.Board.Read().Agent.State == member.AgentTrial {
		return false // after a rollback, the previous agent could not read the new speaker's plan
	}
	step, why := a.turn(a.servers(ctx))
	if step == turns.AgentFirst {
		a.Log.Info("the BGP speaker is older than the agent; restarting it")
	} else {
		a.Log.Debug("the BGP speaker is older than the agent; waiting to restart it", "waits_for", why)
	}
	return step == turns.AgentFirst
}

// turn applies the order and rules of agent upgrades: each server waits until all servers before it
// are Ready and have an up-to-date speaker.
func (a *Announcer) turn(servers []member.Status) (step turns.AgentStep, why string) {
	const former, current = "former", "current"
	others := a.lastSeen.Others(servers, a.Self.Inst, a.Now(), func(s member.Status) member.AgentStatus {
		if s.Network.OldSpeaker {
			return member.AgentStatus{SHA256: former}
		}
		return member.AgentStatus{SHA256: current}
	})
	own := a.Board.Read()
	self := turns.AgentPeer{Inst: a.Self.Inst, Name: a.Self.Node.Name, Role: own.Role, Ready: own.Phase == member.Ready, Agent: member.AgentStatus{SHA256: former}}
	step, why, _ = turns.AgentTurn(self, current, others)
	return step, why
}

// Stop withdraws all announcements. If this server was announcing Services, it then gives the routers
// time to converge.
func (a *Announcer) Stop(ctx context.Context) error {
	state, err := a.queryState(ctx)
	serves := err == nil && state.Services > 0
	if err := a.speaker.Stop(ctx); err != nil {
		return err
	}
	if serves {
		return session.Sleep(ctx, WithdrawHead)
	}
	return nil
}
