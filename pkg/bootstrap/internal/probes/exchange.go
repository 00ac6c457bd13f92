package probes

import (
	"context"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/member"
)

// flightTime is how long a packet may take to arrive before its target is asked about it.
const flightTime = 300 * time.Millisecond

// exchange sends the attempts to one subject.
type exchange struct {
	*Prober
	own      *pod
	peer     seam.Peer
	why      purpose
	complain bool // tell the peer that the path is failing
	unheard  bool // the peer answers echoes, but did not answer the previous call
}

// attempt sends the next packets of all tracks. If they say nothing about the path, skip is the reason.
func (e *exchange) attempt(ctx context.Context, tracks []*probe.Track) (attempts []probe.Attempt, skip string) {
	all := probe.Attempt{Start: e.Now()}
	var counts []int
	for _, t := range tracks {
		packets := t.Packets()
		all.Packets, counts = append(all.Packets, packets...), append(counts, len(packets))
	}
	if e.peer.Inst == "" {
		all.Replies, skip = e.toService(ctx, tracks[0], all.Packets)
	} else {
		skip = e.toPod(ctx, tracks, &all)
	}
	if skip != "" {
		return nil, skip
	}
	all.End = e.Now()
	for _, n := range counts {
		one := all
		one.Packets, one.Replies, all.Packets, all.Replies = all.Packets[:n], all.Replies[:n], all.Packets[n:], all.Replies[n:]
		attempts = append(attempts, one)
	}
	return attempts, ""
}

func (e *exchange) toService(ctx context.Context, t *probe.Track, packets []probe.Packet) (replies []probe.Reply, skip string) {
	if e.deps.Unproxied(t.Address.Addr()) { // the packets would leave the cluster by the default route
		const noRules = "kube-proxy has no rules on this server"
		if n := e.Cluster.Spec.Network.PodNetwork; n != cluster.PodNetworkFlannel && n != cluster.PodNetworkCalico {
			return nil, noRules + ", and the CNI plugin may have replaced it"
		}
		return slices.Repeat([]probe.Reply{{Outcome: probe.Unreachable, Detail: noRules}}, len(packets)), ""
	}
	done, stop := e.send(ctx, packets, &replies)
	if !await(done, t.Wait(e.deps.Pressure())) {
		if waited, _ := e.awaitQueue(ctx, done, queueTimeout); waited {
			await(done, replyTime)
		}
	}
	stop()
	return replies, ""
}

// send listens until all packets are answered, or stop is called. replies is set when done is closed,
// which stop waits for.
func (e *exchange) send(ctx context.Context, packets []probe.Packet, replies *[]probe.Reply) (done chan struct{}, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done = make(chan struct{})
	go func() {
		defer close(done)
		*replies = e.own.Probe(ctx, packets)
	}()
	return done, func() { cancel(); <-done }
}

// toPod keeps listening while it asks the peer which echoes have arrived. The peer answers all waiting
// echoes before it responds, so an echo that is still missing afterwards is lost, however slow either
// agent is. The same holds for the NetworkPolicy enforcers on both servers.
func (e *exchange) toPod(ctx context.Context, tracks []*probe.Track, a *probe.Attempt) (skip string) {
	request := agent.ProbeRequest{Echoes: setIDs(a.Packets), Once: e.why == sweeping}
	if e.complain {
		request.Failing = member.PathPod
	}
	done, stop := e.send(ctx, a.Packets, &a.Replies)
	defer stop()
	answered := await(done, flightTime)
	if !answered {
		if waited, _ := e.awaitQueue(ctx, done, queueTimeout); waited {
			answered = await(done, flightTime)
		}
	}
	if answered && probe.AllAnswered(a.Replies) {
		return ""
	}

	calling, asked := ctx, e.Now()
	if e.unheard {
		var cancel context.CancelFunc
		calling, cancel = context.WithTimeout(ctx, flightTime)
		defer cancel()
	}
	k, reply := e.ask(calling, e.own, e.peer, request, e.why == confirming)
	for start := asked; k.skip == "" && reply.Backlog && e.Now().Sub(start) < queueTimeout && !await(done, time.Second); {
		asked = e.Now()
		k, reply = e.ask(ctx, e.own, e.peer, request, e.why == confirming)
	}
	if !k.silent {
		await(done, probe.Patient(flightTime, e.deps.Pressure())+min(e.Now().Sub(asked), time.Second))
	}
	stop()
	// A link that drops large packets also stalls the call.
	if e.unheard = k.silent && probe.Responsive(a.Packets, a.Replies); e.unheard || ctx.Err() != nil {
		return ""
	}
	if k = e.remember(e.peer, k); k.skip != "" {
		return k.skip
	}
	targets := k.targets(e.own)
	if !slices.EqualFunc(targets, tracks, func(t probe.Target, was *probe.Track) bool { return t.Address == was.Address && t.Size >= was.Size }) {
		return "its probe pod has changed"
	}
	if reply.Crowded {
		return crowded
	}
	a.Asked, a.Arrived = true, reply.Arrived
	return ""
}

// await reports whether done was closed in time.
func await(done <-chan struct{}, timeout time.Duration) bool {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-done:
		return true
	case <-timer.C:
		return false
	}
}
