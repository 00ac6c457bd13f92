package bootstrap

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/diagnosis"
	"github.com/mustermetal/muster/pkg/member"
)

// Doctor checks this server, and tells those who are at it.
type Doctor interface {
	// Failed runs the checks that are due, and says which fail.
	Failed(ctx context.Context, p Patient, how Asked) []member.Check
	Addresses() []netip.Addr
	// Unreached tries ports of another server.
	Unreached(ctx context.Context, at netip.Addr, ports []uint16) []uint16
	// Notice puts a line on the console and into the message of the day.
	Notice(ctx context.Context, line string) error
	// Support packs journals, states and plans, without secrets.
	Support(ctx context.Context) ([]byte, error)
	Marks() []member.Mark
	KeepMarks(all []member.Mark) error
}

// Asked says who wants the checks.
type Asked struct {
	Hurry  bool // slow ones tell what they found last
	Person bool // also those that bother others run now
}

// Patient is what the checks need to know of this server.
type Patient struct {
	Self
	Role   member.Role // once it is a node
	Speaks bool        // by BGP
}

// lookout answers people: what is wrong, and what happened when.
type lookout struct {
	*session
	status  *statusServer
	doctor  Doctor
	upkeep  *upkeepServer
	speaker speakerControl

	earlier atomic.Pointer[[]member.Mark] // of former runs of the agent
	causes  atomic.Pointer[[]diagnosis.Cause]
}

func (l *lookout) failed(ctx context.Context, how Asked) []member.Check {
	if !l.connected.Load() {
		return nil
	}
	own := l.board.read()
	p := Patient{Self: l.self, Speaks: len(own.Network.Peers) > 0}
	if l.hasNode() && own.Phase != member.Leaving && own.Phase != member.Left {
		p.Role = own.Role
	}
	return l.doctor.Failed(ctx, p, how)
}

// checked is this server's status, with what its checks found.
func (l *lookout) checked(ctx context.Context, person bool) member.Status {
	failed := make(chan []member.Check, 1)
	go func() { failed <- l.failed(ctx, Asked{Hurry: true, Person: person}) }()
	if len(l.board.read().Network.Peers) > 0 {
		brief, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		defer cancel()
		l.speaker.look(brief)
	}
	own := l.status.Status(ctx)
	if found := <-failed; own.Health != nil {
		own.Health.Failed, own.Health.Addresses = found, l.doctor.Addresses()
	}
	return own
}

// Look answers another member.
func (l *lookout) Look(ctx context.Context, from agent.Caller, r agent.LookRequest) (reply agent.LookReply, err error) {
	if r.Support {
		if !slices.ContainsFunc(l.fabric.Restore.Members(), func(m member.Record) bool { return m.Inst == from.Inst && m.Role == member.ControlPlane }) {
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
func (l *lookout) everybody() (all []answer) {
	if !l.connected.Load() {
		return nil
	}
	inSight, unseen := l.sight()
	all = make([]answer, 0, len(inSight)+len(unseen))
	seen := map[string]bool{l.self.Inst: true}
	for _, p := range inSight {
		if !seen[p.Inst] {
			all = append(all, answer{peer: p})
		}
		seen[p.Inst] = true
	}
	for _, p := range unseen {
		all = append(all, answer{peer: p, unseen: true})
	}
	return all
}

// sight returns the servers that gossip sees, and the other members that it does not see.
func (l *lookout) sight() (inSight, unseen []Peer) {
	inSight = l.fabric.Gossip.Peers()
	seen := make(map[string]bool, len(inSight)+1)
	seen[l.self.Inst] = true
	for _, p := range inSight {
		seen[p.Inst] = true
	}
	for _, m := range l.fabric.Restore.Members() {
		if !seen[m.Inst] && !m.Removed && m.HW != member.UnknownHW {
			unseen = append(unseen, Peer{Inst: m.Inst, HW: m.HW, Address: m.Address})
		}
	}
	return inSight, unseen
}

// lookAt asks them at once.
func (l *lookout) lookAt(ctx context.Context, all []answer, patience time.Duration, r agent.LookRequest) []answer {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var asking sync.WaitGroup
	for i := range all {
		asking.Go(func() {
			one := &all[i]
			one.asked = l.now()
			one.more, one.err = l.fabric.Calls.Look(ctx, agent.Peer{Inst: one.peer.Inst, Address: one.peer.Address}, r)
			one.status, one.took = one.more.Status, l.now().Sub(one.asked)
		})
	}
	asking.Wait()
	return all
}

// Diagnose is the status of all servers, and what is wrong. Without etcd no server is ready,
// whatever Kubernetes told it last.
func (l *lookout) Diagnose(ctx context.Context) ([]member.Status, []diagnosis.Cause) {
	return l.diagnose(ctx, true)
}

func (l *lookout) diagnose(ctx context.Context, person bool) ([]member.Status, []diagnosis.Cause) {
	others := make(chan []answer, 1)
	go func() { others <- l.lookAt(ctx, l.everybody(), askEach, agent.LookRequest{Person: person}) }()
	own := l.checked(ctx, person)
	all, listed := l.status.list(ctx, own, func(context.Context) []answer { return <-others })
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
func (l *lookout) reachesAPI(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, askEach/4)
	defer cancel()
	_, err := l.status.kubernetes.NodeState(ctx, l.board.read().Name)
	return err == nil
}

// CallBack has some other servers try ports of this one, and returns by name which did not answer.
func (l *lookout) CallBack(ctx context.Context, ports []uint16) map[string][]uint16 {
	some := slices.DeleteFunc(l.everybody(), func(a answer) bool { return a.unseen })
	slices.SortStableFunc(some, func(a, b answer) int {
		return strings.Compare(fmt.Sprint(b.peer.ControlPlane), fmt.Sprint(a.peer.ControlPlane))
	})
	unreached := map[string][]uint16{}
	for _, one := range l.lookAt(ctx, some[:min(len(some), 8)], askEach+time.Second/4, agent.LookRequest{Reach: ports}) {
		if one.err == nil && one.status.Health != nil && one.status.Health.Addresses != nil { // else its agent is an earlier one
			unreached[one.status.Name] = one.more.Unreached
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
func (l *lookout) Archives(ctx context.Context) (all []Archive, err error) {
	if !l.isControlPlane() {
		return nil, fmt.Errorf("%w: only a control plane gets the journals of other servers", agent.ErrRefused)
	}
	for some := range slices.Chunk(l.everybody(), 50) {
		for _, one := range l.lookAt(ctx, some, 30*time.Second, agent.LookRequest{Support: true}) {
			a := Archive{Name: one.peer.Address.String(), Data: one.more.Support}
			if one.err != nil {
				a.Error = one.err.Error()
			} else {
				a.Name = member.NameOf(one.peer.Inst, one.status.Name)
			}
			all = append(all, a)
		}
	}
	return all, nil
}
