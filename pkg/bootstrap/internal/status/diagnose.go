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
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
	"github.com/mustermetal/muster/pkg/diagnosis"
	"github.com/mustermetal/muster/pkg/member"
)

// Monitor answers people: what is wrong, and what happened when.
type Monitor struct {
	*session.Session
	status  *Reporter
	doctor  seam.Doctor
	upkeep  *turns.Service
	speaker speakerControl

	earlier atomic.Pointer[[]member.Mark] // of former runs of the agent
	causes  atomic.Pointer[[]diagnosis.Cause]
}

func (l *Monitor) failed(ctx context.Context, how seam.Asked) []member.Check {
	if !l.Connected.Load() {
		return nil
	}
	own := l.Board.Read()
	p := seam.Patient{Self: l.Self, Speaks: len(own.Network.Peers) > 0}
	if l.HasNode() && own.Phase != member.Leaving && own.Phase != member.Left {
		p.Role = own.Role
	}
	return l.doctor.Failed(ctx, p, how)
}

// checked is this server's status, with what its checks found.
func (l *Monitor) checked(ctx context.Context, person bool) member.Status {
	failed := make(chan []member.Check, 1)
	go func() { failed <- l.failed(ctx, seam.Asked{Hurry: true, Person: person}) }()
	if len(l.Board.Read().Network.Peers) > 0 {
		brief, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		defer cancel()
		l.speaker.Refresh(brief)
	}
	own := l.status.Status(ctx)
	if found := <-failed; own.Health != nil {
		own.Health.Failed, own.Health.Addresses = found, l.doctor.Addresses()
	}
	return own
}

// Look answers another member.
func (l *Monitor) Look(ctx context.Context, from agent.Caller, r agent.LookRequest) (reply agent.LookReply, err error) {
	if r.Support {
		if !slices.ContainsFunc(l.Fabric.Restore.Members(), func(m member.Record) bool { return m.Inst == from.Inst && m.Role == member.ControlPlane }) {
			return reply, fmt.Errorf("only control planes get the journals of others: %w", agent.ErrRefused)
		}
		reply.Support, err = l.doctor.Support(ctx)
	}
	if r.Marks {
		reply.Marks = l.marks()
	}
	if len(r.Reach) > 0 {
		reply.Unreached = l.doctor.Unreached(ctx, from.Address, r.Reach[:min(len(r.Reach), 10)])
	}
	reply.Status = l.checked(ctx, r.Person)
	return reply, err
}

// everybody is those in sight, and the members that are not: their agents may answer all the same.
func (l *Monitor) everybody() (all []session.Reply) {
	if !l.Connected.Load() {
		return nil
	}
	inSight, unseen := l.sight()
	all = make([]session.Reply, 0, len(inSight)+len(unseen))
	seen := map[string]bool{l.Self.Inst: true}
	for _, p := range inSight {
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

// sight returns the servers that gossip sees, and the other members that it does not see.
func (l *Monitor) sight() (inSight, unseen []seam.Peer) {
	inSight = l.Fabric.Gossip.Peers()
	seen := make(map[string]bool, len(inSight)+1)
	seen[l.Self.Inst] = true
	for _, p := range inSight {
		seen[p.Inst] = true
	}
	for _, m := range l.Fabric.Restore.Members() {
		if !seen[m.Inst] && !m.Removed && m.HW != member.UnknownHW {
			unseen = append(unseen, seam.Peer{Inst: m.Inst, HW: m.HW, Address: m.Address})
		}
	}
	return inSight, unseen
}

// lookAt asks them at once.
func (l *Monitor) lookAt(ctx context.Context, all []session.Reply, patience time.Duration, r agent.LookRequest) []session.Reply {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var asking sync.WaitGroup
	for i := range all {
		asking.Go(func() {
			one := &all[i]
			one.Sent = l.Now()
			one.Details, one.Err = l.Fabric.Calls.Look(ctx, agent.Peer{Inst: one.Peer.Inst, Address: one.Peer.Address}, r)
			one.Status, one.Took = one.Details.Status, l.Now().Sub(one.Sent)
		})
	}
	asking.Wait()
	return all
}

// Diagnose is the status of all servers, and what is wrong. Without etcd no server is ready,
// whatever Kubernetes told it last.
func (l *Monitor) Diagnose(ctx context.Context) ([]member.Status, []diagnosis.Cause) {
	return l.diagnose(ctx, true)
}

func (l *Monitor) diagnose(ctx context.Context, person bool) ([]member.Status, []diagnosis.Cause) {
	others := make(chan []session.Reply, 1)
	go func() {
		others <- l.lookAt(ctx, l.everybody(), session.StatusTimeout, agent.LookRequest{Person: person})
	}()
	own := l.checked(ctx, person)
	all, listed := l.status.list(ctx, own, func(context.Context) []session.Reply { return <-others })
	if !l.status.Settled() && own.Restore == "" {
		return all, nil // each wait has its own sentence
	}
	causes := diagnosis.Of(all, listed || own.Role == member.NoRole)
	down := slices.ContainsFunc(causes, func(c diagnosis.Cause) bool {
		return c.Kind == diagnosis.NoMajority || c.Kind == diagnosis.NoControlPlane && !l.reachesAPI(ctx)
	})
	for i, one := range all {
		if one.Phase == member.Ready && !one.Time.IsZero() && (down || one.Restore != "") {
			all[i].Phase, all[i].Since = member.Waiting, time.Time{}
		}
		if down && strings.HasPrefix(one.Problem, "reading node ") && !strings.Contains(one.Problem, "\n") {
			all[i].Problem = "" // it only follows
		}
		if strings.HasPrefix(one.Waiting, waitsForNode) && (down || diagnosis.Explains(causes, one.Name)) {
			all[i].Waiting = "Kubernetes to call this node Ready, once the problem above is solved"
		}
	}
	return all, causes
}

// reachesAPI tells control planes that are off from those whose agents are.
func (l *Monitor) reachesAPI(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, session.StatusTimeout/4)
	defer cancel()
	_, err := l.status.kubernetes.NodeState(ctx, l.Board.Read().Name)
	return err == nil
}

// CallBack has some other servers try ports of this one, and returns by name which did not answer.
func (l *Monitor) CallBack(ctx context.Context, ports []uint16) map[string][]uint16 {
	some := slices.DeleteFunc(l.everybody(), func(a session.Reply) bool { return a.Unreachable })
	slices.SortStableFunc(some, func(a, b session.Reply) int {
		return strings.Compare(fmt.Sprint(b.Peer.ControlPlane), fmt.Sprint(a.Peer.ControlPlane))
	})
	unreached := map[string][]uint16{}
	for _, one := range l.lookAt(ctx, some[:min(len(some), 8)], session.StatusTimeout+time.Second/4, agent.LookRequest{Reach: ports}) {
		if one.Err == nil && one.Status.Health != nil && one.Status.Health.Addresses != nil { // else its agent is an earlier one
			unreached[one.Status.Name] = one.Details.Unreached
		}
	}
	return unreached
}

// Archive is what one server gave for support, or why it did not.
type Archive struct {
	Name  string `json:"name"`
	Data  []byte `json:"data,omitempty"`
	Error string `json:"error,omitempty"`
}

// Archives asks all other servers for theirs.
func (l *Monitor) Archives(ctx context.Context) (all []Archive, err error) {
	if !l.IsControlPlane() {
		return nil, fmt.Errorf("%w: only a control plane gets the journals of other servers", agent.ErrRefused)
	}
	for some := range slices.Chunk(l.everybody(), 50) {
		for _, one := range l.lookAt(ctx, some, 30*time.Second, agent.LookRequest{Support: true}) {
			a := Archive{Name: one.Peer.Address.String(), Data: one.Details.Support}
			if one.Err != nil {
				a.Error = one.Err.Error()
			} else {
				a.Name = member.NameOf(one.Peer.Inst, one.Status.Name)
			}
			all = append(all, a)
		}
	}
	return all, nil
}
