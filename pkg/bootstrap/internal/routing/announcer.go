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

// announcer owns the BGP speaker of this server and its plan. Routers take one session
// from a server, so Elastic IPs and Services share the speaker.
type announcer struct {
	*session.Session
	speaker seam.Speaker
	pods    seam.StaticPods
	servers func(context.Context) []member.Status // as status has them
	heard   turns.LastSeen
	wake    chan struct{} // holds one

	mu       sync.Mutex
	services []plan.ServiceAddress // nil until they are known
	over     bool                  // the cluster took this server out
}

const (
	// speakerLook is how often the speaker is asked for its sessions.
	speakerLook = 2 * time.Second
	// speakerPatience is how long it may take to answer.
	speakerPatience = 5 * time.Second
	// speakerTurn is how often the other servers are asked whose turn it is.
	speakerTurn = 5 * time.Second
	// speakerBack is how long they wait at most for the sessions of one that started anew.
	speakerBack = 30 * time.Second
)

// Run has the speaker run by the plan of this server until ctx ends.
func (a *announcer) Run(ctx context.Context, controlPlane bool) {
	elasticIPs, services := plan.Announces(a.Cluster.Spec, a.Self.Device, controlPlane)
	former, planned, err := a.speaker.Planned()
	if err != nil {
		a.Log.Warn("the former plan of the BGP speaker", "error", err)
	}
	if !elasticIPs && !services {
		spec := a.Cluster.Spec
		// kube-vip may not be able to take over, or not yet: elasticIPs ends the speaker then.
		heir := controlPlane && spec.Network.BGP.ControlPlane == cluster.SpeakerKubeVIP && len(plan.ControlPlaneIPs(spec)) > 0
		if planned && !heir { // by a former cluster file
			a.insist(ctx, a.speaker.Stop)
		}
		return
	}
	a.mu.Lock()
	if a.services == nil { // what this agent has not read yet stays announced
		a.services = former
	}
	a.mu.Unlock()
	old, news := false, true
	for !a.isOver() {
		switch {
		case old && a.isTurn(ctx):
			before := a.sessions()
			old = !a.insist(ctx, func(ctx context.Context) error { return a.speaker.Renew(ctx, a.plan(elasticIPs, services)) })
			a.awaitSessions(ctx, before)
		case !old && news:
			a.insist(ctx, func(ctx context.Context) (err error) {
				old, err = a.start(ctx, a.plan(elasticIPs, services))
				return err
			})
		}
		a.tellOld(old)
		pause := speakerLook
		if old {
			pause = speakerTurn
		} else if s := a.Board.Read(); !news && s.Phase == member.Ready && !slices.ContainsFunc(s.Network.Peers, func(p member.PeerStatus) bool { return p.State != "established" }) {
			pause = session.MaxRetryDelay // nothing is expected
		}
		select {
		case <-ctx.Done():
			return
		case <-a.wake:
			news = true
		case <-time.After(pause):
			news = false
		}
		a.Refresh(ctx)
	}
	a.silence(ctx) // it may have been started after end
}

// Disable stops the speaker for good. It does not depend on keep, which a server that was taken
// out may never come to.
func (a *announcer) Disable(ctx context.Context) {
	a.mu.Lock()
	first := !a.over
	a.over = true
	a.mu.Unlock()
	if !first {
		return
	}
	a.Log.Warn("this server was removed from the cluster, and announces nothing any more")
	a.silence(ctx)
	a.nudge()
}

func (a *announcer) silence(ctx context.Context) {
	a.insist(ctx, a.speaker.Stop)
	a.Refresh(ctx) // what it announced is in status
	a.Board.Update(func(s *member.Status) { s.Network.Peers = nil })
}

func (a *announcer) isOver() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.over
}

// plan is what the speaker is to do now.
func (a *announcer) plan(elasticIPs, services bool) plan.Announcement {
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

// announce takes the addresses of Services that this server may announce.
func (a *announcer) announce(list []plan.ServiceAddress) {
	a.mu.Lock()
	same := a.services != nil && slices.Equal(a.services, list)
	a.services = list
	a.mu.Unlock()
	if !same {
		a.nudge()
	}
}

// nudge has keep look at once.
func (a *announcer) nudge() {
	select {
	case a.wake <- struct{}{}:
	default: // it is about to look anyway
	}
}

// start gives the speaker a plan, and says whether it is too old to know Services. A
// kube-vip of a former cluster file gives way.
func (a *announcer) start(ctx context.Context, p plan.Announcement) (old bool, err error) {
	if err := a.pods.SetStaticPod(layout.KubeVIP, nil); err != nil {
		return false, err
	}
	if err = a.speaker.Start(ctx, p); errors.Is(err, plan.ErrOldSpeaker) {
		return true, nil
	}
	return false, err
}

func (a *announcer) insist(ctx context.Context, do func(context.Context) error) bool {
	return a.Board.Retry(ctx, func(ctx context.Context) error {
		if err := do(ctx); err != nil {
			return fmt.Errorf("the BGP speaker: %w", err)
		}
		return nil
	}) == nil
}

// ask waits no longer for the speaker than one that works takes.
func (a *announcer) ask(ctx context.Context) (seam.SpeakerState, error) {
	ctx, end := context.WithTimeout(ctx, speakerPatience)
	defer end()
	return a.speaker.State(ctx)
}

// Refresh keeps in status what the speaker says. Of one that does not answer nothing is known:
// as a rule its sessions have ended.
func (a *announcer) Refresh(ctx context.Context) {
	state, err := a.ask(ctx)
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		const unknown = "unknown"
		state = seam.SpeakerState{Peers: a.Board.Read().Network.Peers}
		for i, p := range state.Peers {
			if p.State != unknown {
				state.Peers[i] = member.PeerStatus{Address: p.Address, State: unknown, Since: a.Now(), Reason: err.Error()}
			}
		}
	}
	a.Board.Update(func(s *member.Status) {
		s.Network.Peers = state.Peers
		if s.Network.Services != nil {
			now := *s.Network.Services
			now.Announced = state.Services
			s.Network.Services = &now
		}
	})
}

// sessions is how many are up.
func (a *announcer) sessions() (up int) {
	for _, p := range a.Board.Read().Network.Peers {
		if p.State == "established" {
			up++
		}
	}
	return up
}

// awaitSessions returns when as many are up as before. Until then this server's turn lasts:
// with those of the next one gone, too, the Elastic IP could have no route at all.
func (a *announcer) awaitSessions(ctx context.Context, before int) {
	for began := a.Now(); a.Now().Sub(began) < speakerBack && session.Sleep(ctx, time.Second) == nil; {
		if a.Refresh(ctx); a.sessions() >= before {
			return
		}
	}
}

// tellOld keeps in status whether the speaker is too old.
func (a *announcer) tellOld(old bool) {
	if old != a.Board.Read().Network.OldSpeaker {
		a.Board.Update(func(s *member.Status) { s.Network.OldSpeaker = old })
	}
}

// isTurn says whether an old speaker may start anew now. That costs the routes of this
// server for a moment, so one server does it at a time.
func (a *announcer) isTurn(ctx context.Context) bool {
	step, why := a.turn(a.servers(ctx))
	if step == turns.AgentFirst {
		a.Log.Info("the BGP speaker is older than the agent, and starts anew")
	} else {
		a.Log.Debug("the BGP speaker is older than the agent, and starts anew later", "waits_for", why)
	}
	return step == turns.AgentFirst
}

// turn is in the order in which agents are exchanged, and by the same rule: each server
// waits until all before it have a speaker that knows the plan, and are Ready.
func (a *announcer) turn(servers []member.Status) (step turns.AgentStep, why string) {
	const former, current = "former", "current"
	others := a.heard.Others(servers, a.Self.Inst, a.Now(), func(s member.Status) member.AgentStatus {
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

// Stop withdraws everything, and gives the routers the time to act on it where this server
// served.
func (a *announcer) Stop(ctx context.Context) error {
	state, err := a.ask(ctx)
	serves := err == nil && state.Services > 0
	if err := a.speaker.Stop(ctx); err != nil {
		return err
	}
	if serves {
		return session.Sleep(ctx, WithdrawHead)
	}
	return nil
}
