package status

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/probes"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
	"github.com/mustermetal/muster/pkg/diagnosis"
	"github.com/mustermetal/muster/pkg/member"
)

// Monitor diagnoses problems and records the timeline.
type Monitor struct {
	*session.Session
	status  *Reporter
	doctor  seam.Doctor
	upkeep  *turns.Service
	speaker speakerControl
	probes  *probes.Prober

	earlier atomic.Pointer[[]member.Mark] // from earlier runs of the agent
	causes  atomic.Pointer[[]diagnosis.Cause]
}

func (m *Monitor) failedChecks(ctx context.Context, how seam.Asked) []member.Check {
	if !m.Connected.Load() {
		return nil
	}
	own := m.Board.Read()
	p := seam.Patient{Self: m.Self, Speaks: len(own.Network.Peers) > 0}
	if m.HasNode() && own.Phase != member.Leaving && own.Phase != member.Left {
		p.Role = own.Role
	}
	return slices.Concat(m.doctor.Failed(ctx, p, how), m.status.systemPods())
}

// checkedStatus returns this server's status, including its failed checks.
func (m *Monitor) checkedStatus(ctx context.Context, interactive bool) member.Status {
	failed := make(chan []member.Check, 1)
	go func() { failed <- m.failedChecks(ctx, seam.Asked{Hurry: true, Person: interactive}) }()
	if n := m.Board.Read().Network; len(n.Peers) > 0 || n.Link != nil {
		brief, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		defer cancel()
		m.speaker.Refresh(brief)
	}
	own := m.status.Status(ctx)
	if found := <-failed; own.Health != nil {
		own.Health.Failed, own.Health.Addresses = found, m.doctor.Addresses()
		own.Health.Probes = m.probes.Report(ctx, interactive)
	}
	return own
}

// Look serves another member's request for this server's status and diagnostics.
func (m *Monitor) Look(ctx context.Context, from agent.Caller, r agent.LookRequest) (reply agent.LookReply, err error) {
	if r.Support {
		if !slices.ContainsFunc(m.Fabric.Restore.Members(), func(rec member.Record) bool { return rec.Inst == from.Inst && rec.Role == member.ControlPlane }) {
			return reply, fmt.Errorf("only control planes may collect journals from other servers: %w", agent.ErrRefused)
		}
		reply.Support, err = m.doctor.Support(ctx)
	}
	if r.Marks {
		reply.Marks = m.marks()
	}
	if len(r.Reach) > 0 {
		reply.Unreached = m.doctor.Unreached(ctx, from.Address, r.Reach[:min(len(r.Reach), 10)])
	}
	var swept *member.Probes
	if r.Sweep {
		swept = m.probes.Sweep(ctx)
	}
	if reply.Status = m.checkedStatus(ctx, r.Person); swept != nil && reply.Status.Health != nil {
		reply.Status.Health.Probes = swept
	}
	return reply, err
}

// allPeers returns the reachable servers and the members that gossip does not see, whose agents may
// still respond.
func (m *Monitor) allPeers() (all []session.Reply) {
	if !m.Connected.Load() {
		return nil
	}
	reachable, unseen := m.reachability()
	all = make([]session.Reply, 0, len(reachable)+len(unseen))
	seen := map[string]bool{m.Self.Inst: true}
	for _, p := range reachable {
		if !seen[p.Inst] {
			all = append(all, session.Reply{Peer: p})
		}
		seen[p.Inst] = true
	}
	for _, p := range unseen {
		all = append(all, session.Reply{Peer: p, Unreachable: true})
	}
	return all
}

// reachability returns the servers that gossip sees, and the other members that it does not see.
func (m *Monitor) reachability() (reachable, unseen []seam.Peer) {
	reachable = m.Fabric.Gossip.Peers()
	seen := make(map[string]bool, len(reachable)+1)
	seen[m.Self.Inst] = true
	for _, p := range reachable {
		seen[p.Inst] = true
	}
	for _, rec := range m.Fabric.Restore.Members() {
		if !seen[rec.Inst] && !rec.Removed && rec.HW != member.UnknownHW {
			unseen = append(unseen, seam.Peer{Inst: rec.Inst, HW: rec.HW, Address: rec.Address})
		}
	}
	return reachable, unseen
}

// queryPeers sends r to all the given servers concurrently.
func (m *Monitor) queryPeers(ctx context.Context, all []session.Reply, timeout time.Duration, r agent.LookRequest) []session.Reply {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var wg sync.WaitGroup
	for i := range all {
		wg.Go(func() {
			peer := &all[i]
			peer.Sent = m.Now()
			peer.Details, peer.Err = m.Fabric.Calls.Look(ctx, agent.Peer{Inst: peer.Peer.Inst, Address: peer.Peer.Address}, r)
			peer.Status, peer.Took = peer.Details.Status, m.Now().Sub(peer.Sent)
		})
	}
	wg.Wait()
	return all
}

// Diagnose returns the status of all servers and the causes of any problems. Without etcd no server is
// ready, regardless of its last Node status.
func (m *Monitor) Diagnose(ctx context.Context) ([]member.Status, []diagnosis.Cause) {
	return m.diagnose(ctx, true)
}

func (m *Monitor) diagnose(ctx context.Context, interactive bool) ([]member.Status, []diagnosis.Cause) {
	others := make(chan []session.Reply, 1)
	go func() {
		others <- m.queryPatiently(ctx, m.allPeers(), agent.LookRequest{Person: interactive})
	}()
	own := m.checkedStatus(ctx, interactive)
	all, listed := m.status.list(ctx, own, func(context.Context) []session.Reply { return <-others })
	if !m.status.Settled() && !own.States().Restoring {
		return all, nil // while the cluster forms, each wait explains itself
	}
	causes := diagnosis.Of(all, listed || own.Role == member.NoRole || m.listsAgain(ctx, all))
	down := slices.ContainsFunc(causes, func(c diagnosis.Cause) bool {
		return c.Kind == diagnosis.NoMajority || c.Kind == diagnosis.NoControlPlane && !m.reachesAPI(ctx)
	})
	for i, peer := range all {
		if peer.Phase == member.Ready && !peer.Time.IsZero() && (down || peer.States().Restoring) {
			all[i].Phase, all[i].Since = member.Waiting, time.Time{}
		}
		if down && peer.States().NodeUnreadable {
			all[i].Problem, all[i].Reported.NodeUnreadable = "", false // only a symptom of the outage
		}
		if cause, found := diagnosis.ProbeFault(causes, peer.Name); found && peer.Health != nil {
			peer.Health.Failed = append(peer.Health.Failed, cause)
		}
		if peer.States().NodeNotReady && (down || diagnosis.Explains(causes, peer.Name)) {
			all[i].Waiting = "this node to become Ready once the problem above is fixed"
		}
	}
	return all, causes
}

// reachesAPI distinguishes control planes that are down from those where only the agent is down.
func (m *Monitor) reachesAPI(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, session.StatusTimeout/4)
	defer cancel()
	_, err := m.status.kubernetes.NodeState(ctx, m.Board.Read().Name)
	return err == nil
}

// CallBack asks some other servers to connect to this server's ports, and returns the unreachable
// ports by server name.
func (m *Monitor) CallBack(ctx context.Context, ports []uint16) map[string][]uint16 {
	some := slices.DeleteFunc(m.allPeers(), func(a session.Reply) bool { return a.Unreachable })
	slices.SortStableFunc(some, func(a, b session.Reply) int {
		return strings.Compare(fmt.Sprint(b.Peer.ControlPlane), fmt.Sprint(a.Peer.ControlPlane))
	})
	unreached := map[string][]uint16{}
	for _, peer := range m.queryPeers(ctx, some[:min(len(some), 8)], session.StatusTimeout+time.Second/4, agent.LookRequest{Reach: ports}) {
		if peer.Err == nil && peer.Status.Health != nil && peer.Status.Health.Addresses != nil { // agents of earlier releases do not probe
			unreached[peer.Status.Name] = peer.Details.Unreached
		}
	}
	return unreached
}

// Archive is one server's support archive, or the error from collecting it.
type Archive struct {
	Name  string `json:"name"`
	Data  []byte `json:"data,omitempty"`
	Error string `json:"error,omitempty"`
}

// Archives collects the support archives of all other servers.
func (m *Monitor) Archives(ctx context.Context) (all []Archive, err error) {
	if !m.IsControlPlane() {
		return nil, fmt.Errorf("%w: only control planes may collect journals from other servers", agent.ErrRefused)
	}
	for some := range slices.Chunk(m.allPeers(), 50) {
		for _, peer := range m.queryPeers(ctx, some, 30*time.Second, agent.LookRequest{Support: true}) {
			a := Archive{Name: peer.Peer.Address.String(), Data: peer.Details.Support}
			if peer.Err != nil {
				a.Error = peer.Err.Error()
			} else {
				a.Name = member.NameOf(peer.Peer.Inst, peer.Status.Name)
			}
			all = append(all, a)
		}
	}
	return all, nil
}
