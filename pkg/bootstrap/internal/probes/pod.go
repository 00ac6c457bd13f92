package probes

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/member"
)

// Sockets returns the sockets inside the probe pod, for probing Services. It returns nil while there is no
// pod, or kube-proxy has no rules.
func (p *Prober) Sockets() probe.Sockets {
	if own, _ := p.current(); own != nil && !p.unproxied() {
		return own.Sockets
	}
	return nil
}

func (p *Prober) unproxied() bool {
	return len(p.services) > 0 && p.deps.Unproxied(p.services[0].Address.Addr())
}

func (p *Prober) current() (*pod, probe.PodState) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.pod, p.state
}

// excuse returns why the pod is not expected to work, or "".
func (p *Prober) excuse(s member.Status) string {
	switch {
	case s.Phase != member.Ready:
		return "the node is not Ready"
	case s.States().Restoring:
		return "etcd is being restored"
	case session.InUpkeep(s) && !p.verifying.Load():
		return "the server is in upkeep"
	}
	return ""
}

// refreshPod opens the pod if necessary, and updates its state.
func (p *Prober) refreshPod(ctx context.Context) (*pod, probe.PodState) {
	own, was := p.current()
	if own != nil {
		if addresses, mtu, err := own.Interface(); err != nil || !slices.Equal(addresses, own.addresses) || mtu != own.mtu {
			p.closePod()
			own, was = p.current()
		}
	}
	status := p.Board.Read()
	if !session.InUpkeep(status) {
		p.verifying.Store(false)
	}
	detail := p.excuse(status)
	expected := detail == ""
	var err error
	// A node is Ready only once it has a CNI plugin. Waiting for that also keeps the pod out of formation.
	if own == nil && status.Phase == member.Ready {
		if own, err = p.openPod(ctx); err != nil && expected {
			detail, expected = session.Sanitise(err.Error(), maxDetail), !errors.Is(err, probe.ErrNodeFull)
		}
	}
	state, pressure := was, 0.0
	if own == nil {
		pressure = p.deps.Pressure()
	}
	state.Observe(p.Now(), expected, own != nil, pressure)
	if state.State == member.ProbesRunning && !p.hasRun {
		// A restart of the agent must not renew the grace period, which would hide an existing fault.
		if started := own.Started(); started.Before(state.Since) {
			state.Since = started
		}
		p.hasRun = true
	}
	switch {
	case state.State == member.ProbesNoPod && was.State != member.ProbesNoPod:
		p.Log.Warn("probe pod is not running", "error", detail)
	case state.State == member.ProbesRunning && was.State == member.ProbesNoPod:
		p.Log.Info("probe pod is running again")
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.active, p.pod, p.state, p.detail, p.full = true, own, state, detail, errors.Is(err, probe.ErrNodeFull)
	return own, state
}

func (p *Prober) openPod(ctx context.Context) (*pod, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	sockets, err := p.deps.Pod.Open(ctx)
	if err != nil {
		return nil, err
	}
	addresses, mtu, err := sockets.Interface()
	if err != nil {
		return nil, errors.Join(err, sockets.Close())
	}
	return &pod{sockets, addresses, mtu}, nil
}

// closePod closes the sockets, and forgets what was learned through them.
func (p *Prober) closePod() {
	p.endVisits()
	p.mu.Lock()
	own := p.pod
	if p.pod = nil; p.state.State == member.ProbesRunning {
		p.state.Since = p.Now() // a new pod has its own grace period
	}
	clear(p.peers)
	clear(p.worked)
	p.mu.Unlock()
	if own != nil {
		if err := own.Close(); err != nil {
			p.Log.Debug("closing the probe sockets", "error", err)
		}
	}
}

// removePod retries until the pod is deleted or ctx ends.
func (p *Prober) removePod(ctx context.Context) {
	for logged := false; ; logged = true {
		err := p.deps.Pod.Remove(ctx)
		if err != nil && !logged {
			p.Log.Warn("cannot delete the probe pod", "error", err)
		}
		if err == nil || session.Sleep(ctx, time.Minute) != nil {
			return
		}
	}
}

// alive reports whether a pod still has its network. If not, the loop reopens it at once.
func (p *Prober) alive(own *pod) bool {
	_, _, err := own.Interface()
	if err != nil {
		session.Wake(p.wake)
	}
	return err == nil
}
