package restore

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

// Server is the one that a Voter runs on.
type Server interface {
	Notary() Notary
	InSight() []agent.Peer
	Look(ctx context.Context) View
	// Stop returns when its etcd and API server, if it has any, have ended.
	Stop(ctx context.Context) error
	// Open unpacks a snapshot: a file, or one that some servers have. key may be nil on a
	// control plane. It stays until Discard, which spares one that is being restored.
	Open(ctx context.Context, from Source, key []byte) (Unpacked, error)
	Discard() error
	// Changed counts the objects that its etcd has of later revisions.
	Changed(ctx context.Context, since int64) (int, error)
}

// Checker is a Server that can tell before the order why a restore cannot work on it.
type Checker interface {
	CheckRestore(life election.Life) error
}

// Voter is a server's part in the vote. Those without a vote answer too.
type Voter struct {
	Files
	Server Server
	Call   Call
	Self   member.Record
	Spec   cluster.Spec
	Now    func() time.Time
	Log    *slog.Logger

	mu       sync.Mutex // from reading the state until what follows from it is done
	ordering sync.Mutex
}

// founders is N on a founding server, else 0.
func (v *Voter) founders() int {
	if c := election.FromSpec(v.Spec); c.Votes(v.Self.HW) {
		return c.N
	}
	return 0
}

// Answer is for a request of another server.
func (v *Voter) Answer(ctx context.Context, body []byte) ([]byte, error) {
	return v.answer(ctx, v.Server.Notary(), body)
}

func (v *Voter) answer(ctx context.Context, n Notary, body []byte) ([]byte, error) {
	var r request
	var own vote
	if err := cmp.Or(json.Unmarshal(body, &r), v.read(layout.RestoreVote, &own)); err != nil {
		return nil, err
	}
	m, out := r.Message, reply{}
	a := answer{Name: v.Self.Name, Founder: v.founders(), State: own.State}
	switch m.Kind {
	case election.MsgAsk:
		if m.Slot.Less(own.State.Slot()) || m.Value != own.State.Life {
			out.Decision = own.Decision
		}
		return encode(out), nil
	case msgLook:
		a.View = v.Server.Look(ctx)
	default:
		err := r.verify(n, a.Founder)
		if err == nil && m.Kind != election.MsgDecided && !m.Keeps() {
			a.Leader = v.Server.Look(ctx).Leader
		}
		if err == nil {
			a.State, a.Agrees, err = v.step(ctx, r, a.Leader != "", false)
		}
		if err != nil {
			return nil, err
		}
	}
	if a.Agrees && a.Founder > 0 {
		out.Vote = n.Sign(voteFor(m, m.Kind))
	}
	out.Answer = encode(a)
	out.Signature = n.Sign(append(encode(m), out.Answer...))
	return encode(out), nil
}

// step takes a verified request in; deciding says that it is the end of this server's own order.
func (v *Voter) step(ctx context.Context, r request, leader, deciding bool) (s election.RestoreState, agrees bool, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	var own vote
	m := r.Message
	if err := v.read(layout.RestoreVote, &own); err != nil || deciding && !own.State.MayDecide(m) {
		return own.State, false, err
	}
	if own.State, agrees = own.State.Step(m, leader); !agrees {
		return own.State, false, nil
	}
	if m.Kind == election.MsgDecided {
		own.Decision = &r
	}
	if err = v.write(layout.RestoreVote, own); err == nil && m.Kind == election.MsgStop {
		err = v.Server.Stop(ctx)
	}
	v.Log.Warn("voted on a restore request", "round", m.Kind, "keep", m.Keeps(), "restore", m.Value.Number, "by", m.Value.Name, "forced", m.Forced, "error", err)
	return own.State, err == nil, err
}

// Learn asks some servers what was decided.
func (v *Voter) Learn(ctx context.Context, peers []agent.Peer) error {
	return v.learn(ctx, v.Server.Notary(), peers)
}

func (v *Voter) learn(ctx context.Context, n Notary, peers []agent.Peer) error {
	s, err := v.State()
	if err != nil {
		return err
	}
	for _, d := range news(ctx, v.Call, n, peers, s) {
		if s, _, err = v.step(ctx, d, false, false); err != nil {
			return err
		}
		if other := d.Message.Value; other.Number == s.Life.Number && other != s.Life {
			return fmt.Errorf("both %s and %s have restored etcd, so there are two clusters; see docs/restore.md, \"Two clusters\"", s.Life.Name, other.Name)
		}
	}
	return nil
}

// call reaches this server without the network, and with the keys of an order: a new server has
// none of its own yet.
func (v *Voter) call(n Notary) Call {
	return func(ctx context.Context, to agent.Peer, body []byte) ([]byte, error) {
		if to.Inst == v.Self.Inst {
			return v.answer(ctx, n, body)
		}
		return v.Call(ctx, to, body)
	}
}
