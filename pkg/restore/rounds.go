package restore

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

// roundTimeout is above what a control plane takes to stop.
const roundTimeout = time.Minute

// restore has the order decided, and takes it back if that fails.
func (a *attempt) restore(ctx context.Context) error {
	m, err := a.decide(ctx, false)
	if err == nil && m.Keeps() { // an earlier order had to be ended first
		m, err = a.decide(ctx, false)
	}
	switch {
	case err != nil:
		if m.Kind != election.MsgPrepare && m.Kind != "" {
			_, _ = a.decide(context.WithoutCancel(ctx), true) // else control planes try it by themselves
		}
		return fmt.Errorf("the restore was not approved: %w; if bootstrap status shows neither a restore in progress nor a healthy etcd, run the command again", err)
	case m.Keeps():
		return errors.New("the restore request was cancelled")
	case m.Value.Token != m.Ballot.Run:
		return fmt.Errorf("an earlier restore request from %s was approved instead; if that server is lost, run the command again", m.Value.Name)
	}
	a.say("Restore approved: %s is restoring etcd (restore #%d).", m.Value.Name, m.Value.Number)
	return nil
}

// cancel ends an order that was not decided.
func (a *attempt) cancel(ctx context.Context, yes bool) ([]string, error) {
	if a.notary.Endorse(nil) == nil {
		return nil, errors.New("a restore request can only be cancelled on a control plane")
	}
	if !slices.ContainsFunc(a.answers, func(h heard) bool { return h.State.Stopped }) {
		return nil, errors.New("nothing to cancel: no etcd member is stopped for a pending restore, and an approved restore cannot be cancelled")
	}
	if !yes {
		return []string{"To cancel the pending restore, run this command again with --yes"}, nil
	}
	if _, err := a.decide(ctx, true); err != nil {
		return nil, fmt.Errorf("cannot cancel the restore request: %w", err)
	}
	return []string{"Restore cancelled: etcd will restart with its existing data."}, nil
}

// begin brings all to one slot, and makes a ballot above those that they have promised.
func (a *attempt) begin(ctx context.Context, keep bool) (m election.RestoreMessage, err error) {
	var own vote
	if err := cmp.Or(a.learn(ctx, a.notary, a.peers()), a.read(layout.RestoreVote, &own)); err != nil {
		return m, err
	}
	if own.Decision != nil {
		ask(ctx, a.call(a.notary), a.notary, a.peers(), *own.Decision, surveyTimeout)
	}
	s, surveyed := own.State, uint64(0)
	m = election.RestoreMessage{Kind: election.MsgPrepare, Slot: s.Slot(), Value: s.Life, Founders: a.expected, Forced: a.order.Forced || keep && s.Forced}
	m.Ballot = election.Ballot{Round: s.Promised.Round + 1, Inst: a.Self.Inst, Run: rand.Text()}
	for _, h := range a.answers {
		if surveyed = max(surveyed, h.State.Life.Number); a.member(h.Inst).HW != "" || m.Forced {
			m.Ballot.Round = max(m.Ballot.Round, h.State.Promised.Round+1)
		}
	}
	if keep {
		return m, nil
	}
	if s.Life.Number > surveyed {
		return m, fmt.Errorf("a restore on %s has just been approved", s.Life.Name)
	}
	m.Value = a.life
	m.Value.Number, m.Value.Token = max(s.Life.Number, a.life.Number, election.LifeOf(a.own.Etcd.Revision))+1, m.Ballot.Run
	return m, nil
}

// decide runs all rounds of one ballot, and returns the message of the last.
func (a *attempt) decide(ctx context.Context, keep bool) (election.RestoreMessage, error) {
	m, err := a.begin(ctx, keep)
	r := request{Message: m, Endorsement: a.notary.Endorse(encode(m))}
	for err == nil && r.Message.Kind != election.MsgDecided {
		r, err = a.round(ctx, r)
	}
	if err != nil {
		return r.Message, err
	}
	if _, decided, err := a.step(ctx, r, false, true); !decided {
		return r.Message, cmp.Or(err, errors.New("a newer restore request took precedence"))
	}
	ask(context.WithoutCancel(ctx), a.call(a.notary), a.notary, a.peers(), r, surveyTimeout) // who misses it asks later
	return r.Message, nil
}

// round sends a request to all, and makes the next one of their answers.
func (a *attempt) round(ctx context.Context, r request) (request, error) {
	var next request
	var replies []election.RestoreReply
	var needed, against []string
	m := r.Message
	for i, h := range ask(ctx, a.call(a.notary), a.notary, a.peers(), r, roundTimeout) {
		known := a.answers[i]
		if m.Forced || known.Role == member.ControlPlane || h.Inst == a.Self.Inst {
			needed = append(needed, h.Inst)
		}
		switch {
		case h.err != nil || h.hw != known.hw:
			against = append(against, fmt.Sprintf("%s: %v", known.Name, cmp.Or(h.err, errors.New("response is not signed"))))
		case h.Leader != "":
			return r, fmt.Errorf("%s reports that etcd has a leader again", known.Name)
		case h.State.Life.Number > m.Slot.Life:
			return r, fmt.Errorf("a restore on %s has just been approved", cluster.Visible(h.State.Life.Name))
		case !h.Agrees:
			against = append(against, known.Name+" has received a newer restore request")
		default:
			one := election.RestoreReply{Inst: h.Inst}
			if a.member(h.Inst).HW != "" || h.Inst == a.Self.Inst { // a stranger's value is never proposed
				one.Accepted, one.Value = h.State.Accepted, h.State.Value
			}
			if inst, _, err := a.notary.Signer(voteFor(m, m.Kind), h.reply.Vote); err == nil && inst == h.Inst && a.votes(h) {
				one.HW, next.Votes = h.hw, append(next.Votes, h.reply.Vote)
			}
			replies = append(replies, one)
		}
	}
	var err error
	if next.Message, err = m.Next(replies, needed); err != nil {
		return r, errors.New(strings.Join(append([]string{err.Error()}, against...), "; "))
	}
	next.Endorsement, next.Votes = a.notary.Endorse(encode(next.Message)), next.Votes[:m.Quorum()]
	return next, nil
}
