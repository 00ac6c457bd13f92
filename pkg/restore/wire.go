// Package restore decides on one restore of etcd: it shows an operator what there is, and
// carries the vote of pkg/election between servers, signed and on disk. docs/fence.md has the
// argument, docs/formats.md messages and files.
//
// Floor 2, for muster's own programs.
package restore

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// Notary signs as a member and, on control planes, as the agent CA, and checks both.
type Notary interface {
	Sign(body []byte) []byte
	Signer(body, signature []byte) (inst, hw string, err error)
	Endorse(body []byte) []byte
	Endorsed(body, signature []byte) bool
	// Stands is for the decision that was the last when the agent CA was replaced.
	Stands(body []byte) bool
}

// Call sends a request to another server. Neither side trusts the connection.
type Call func(ctx context.Context, to agent.Peer, request []byte) ([]byte, error)

// msgLook asks what a server sees. Like election.MsgAsk it changes nothing, and anybody may send it.
const msgLook election.MessageKind = "look"

type request struct {
	Message election.RestoreMessage `json:"message"`
	// Endorsement shows that the sender has the agent CA. It has counted founding servers only.
	Endorsement []byte `json:"endorsement,omitempty"`
	// Votes are the promises that permit a stop, and the acceptances that make a decision.
	Votes [][]byte `json:"votes,omitempty"`
}

type reply struct {
	Decision  *request        `json:"decision,omitempty"` // the last, if the caller is behind
	Answer    json.RawMessage `json:"answer,omitempty"`
	Signature []byte          `json:"signature,omitempty"` // of message and answer
	Vote      []byte          `json:"vote,omitempty"`
}

type answer struct {
	Name    string                `json:"name"`
	Founder int                   `json:"founder,omitempty"` // one of so many; 0: it has no vote
	Agrees  bool                  `json:"agrees,omitempty"`
	State   election.RestoreState `json:"state"`
	View
}

// View is what a server sees of the cluster.
type View struct {
	Leader    string            `json:"leader,omitempty"` // where an etcd with a leader answers
	Role      member.Role       `json:"role,omitempty"`
	Node      bool              `json:"node,omitempty"`      // it has joined Kubernetes
	Data      bool              `json:"data,omitempty"`      // it has a database of etcd
	Restoring bool              `json:"restoring,omitempty"` // the last decision, and is not done
	Etcd      member.EtcdStatus `json:"etcd,omitzero"`
	Planes    []member.Record   `json:"planes,omitempty"` // the control planes that it knows of
	Seen      []string          `json:"seen,omitempty"`   // instances among them whose agent or etcd is up
	Snapshots []member.Snapshot `json:"snapshots,omitempty"`
}

func encode(v any) []byte {
	data, err := json.Marshal(v)
	if err != nil {
		panic(err) // words and numbers
	}
	return data
}

// voteFor is what a voter signs in a round. A promise is for any value.
func voteFor(m election.RestoreMessage, round election.MessageKind) []byte {
	if m.Kind = round; round == election.MsgPrepare {
		m.Value = election.Life{}
	}
	return encode(m)
}

// verify refuses a request that lacks its signatures. founders is N, where this server knows it.
func (r request) verify(n Notary, founders int) error {
	m := r.Message
	if n.Stands(encode(m)) {
		return nil
	}
	if !n.Endorsed(encode(m), r.Endorsement) {
		return fmt.Errorf("%w: the restore request is not signed by the agent CA", agent.ErrRefused)
	}
	round, needed := map[election.MessageKind]election.MessageKind{election.MsgStop: election.MsgPrepare, election.MsgDecided: election.MsgAccept}[m.Kind]
	voters := map[string]bool{}
	for _, vote := range r.Votes {
		if _, hw, err := n.Signer(voteFor(m, round), vote); err == nil {
			voters[hw] = true
		}
	}
	if m.Founders = max(m.Founders, founders); needed && len(voters) < m.Quorum() {
		return fmt.Errorf("%w: the restore request has %d signed votes (%d required)", agent.ErrRefused, len(voters), m.Quorum())
	}
	return nil
}

// heard is one server's reply.
type heard struct {
	agent.Peer
	answer
	reply reply
	hw    string // empty unless that instance has signed the answer
	err   error
}

// ask sends a request to all at once.
func ask(ctx context.Context, call Call, n Notary, peers []agent.Peer, r request, timeout time.Duration) []heard {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	all, body := make([]heard, len(peers)), encode(r)
	var calls sync.WaitGroup
	for i, p := range peers {
		calls.Go(func() {
			h := &all[i]
			data, err := call(ctx, p, body)
			if h.Peer, h.err = p, cmp.Or(err, json.Unmarshal(data, &h.reply)); h.err != nil || h.reply.Answer == nil {
				return
			}
			h.err = json.Unmarshal(h.reply.Answer, &h.answer)
			h.Name = member.NameOf(p.Inst, h.Name)
			if inst, hw, err := n.Signer(append(encode(r.Message), h.reply.Answer...), h.reply.Signature); err == nil && inst == p.Inst {
				h.hw = hw
			}
		})
	}
	calls.Wait()
	return all
}

// newsTimeout is how long a control plane that boots waits for word of a restore.
const newsTimeout = 5 * time.Second

// news are the decisions that some servers know and a state does not.
func news(ctx context.Context, call Call, n Notary, peers []agent.Peer, s election.RestoreState) (all []request) {
	question := request{Message: election.RestoreMessage{Kind: election.MsgAsk, Slot: s.Slot(), Value: s.Life}}
	for _, h := range ask(ctx, call, n, peers, question, newsTimeout) {
		if d := h.reply.Decision; d != nil && d.Message.Kind == election.MsgDecided && d.verify(n, 0) == nil {
			all = append(all, *d)
		}
	}
	return all
}

// Latest is a state with what some servers know to be decided since. It stores nothing.
func Latest(ctx context.Context, call Call, n Notary, peers []agent.Peer, s election.RestoreState) election.RestoreState {
	for _, d := range news(ctx, call, n, peers, s) {
		s, _ = s.Step(d.Message, false)
	}
	return s
}
