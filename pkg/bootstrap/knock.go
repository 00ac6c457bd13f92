package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/invitation"
	"github.com/mustermetal/muster/pkg/member"
)

// knocks are the servers that wait for approval: one for each address, which is what a caller
// cannot make up, and in memory only.
type knocks struct {
	mu     sync.Mutex
	from   map[netip.Addr]member.Knock
	last   map[netip.Addr]time.Time
	logged time.Time
}

// mostKnocks are listed. An approval works for the others, too.
const mostKnocks = 64

// note says whether the knock is worth a line in the journal, which gets one a second at most.
func (k *knocks) note(one member.Knock, now time.Time) (news bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.expire(now)
	was, there := k.from[one.Address]
	if !there && len(k.from) >= mostKnocks {
		return false
	}
	if one.Since = was.Since; was.Fingerprint != one.Fingerprint {
		one.Since = now
	}
	k.from[one.Address], k.last[one.Address] = one, now
	if news = !there && now.Sub(k.logged).Abs() >= time.Second; news {
		k.logged = now
	}
	return news
}

func (k *knocks) expire(now time.Time) {
	if k.from == nil {
		k.from, k.last = map[netip.Addr]member.Knock{}, map[netip.Addr]time.Time{}
	}
	maps.DeleteFunc(k.last, func(_ netip.Addr, at time.Time) bool { return now.Sub(at) > askedLately })
	maps.DeleteFunc(k.from, func(a netip.Addr, _ member.Knock) bool { return k.last[a].IsZero() })
}

func (k *knocks) end(from netip.Addr) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.last, from)
}

func (k *knocks) list(now time.Time) []member.Knock {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.expire(now)
	return slices.SortedFunc(maps.Values(k.from), func(a, b member.Knock) int { return a.Address.Compare(b.Address) })
}

// knocker asks control planes for this server's certificate, with all that it can show.
type knocker struct {
	*session
	tpm TPM

	mu    sync.Mutex
	asked bool // the TPM is, once a closed door has use for it
	own   *agent.Endorsement
}

// endorsement is nil without a TPM that works, and, unless ask is set, until it was asked.
func (k *knocker) endorsement(ctx context.Context, ask bool) *agent.Endorsement {
	k.mu.Lock()
	defer k.mu.Unlock()
	if ask && !k.asked {
		var err error
		if k.own, err = k.tpm.Endorsement(ctx); err != nil {
			k.log.Warn("this server goes on without its TPM", "error", err)
		}
		k.asked = true
	}
	return k.own
}

// enrol asks until one signs.
func (k *knocker) enrol(ctx context.Context, planes []agent.Peer, csr []byte) (e agent.Enrolment, err error) {
	key, err := k.fabric.Trust.KeyOf(csr)
	if err != nil {
		return e, err
	}
	request := agent.EnrolRequest{CSR: csr, Knock: agent.Knock{
		Name: k.self.Node.Name, Joining: k.joining(), Invitation: invitation.Show(k.cluster.Spec.Join.Invitation.Reveal(), key), TPM: k.endorsement(ctx, false),
	}}
	var signer agent.Peer
	ask := func(ctx context.Context, p agent.Peer) (err error) {
		signer = p
		e, err = k.fabric.Calls.Enrol(ctx, p, request)
		return err
	}
	err = askOne(ctx, planes, ask)
	if errors.Is(err, agent.ErrUnapproved) && request.Knock.TPM == nil && k.endorsement(ctx, true) != nil {
		return k.enrol(ctx, planes, csr)
	}
	if err != nil || e.Challenge == nil {
		return e, err
	}
	if request.Knock.Answer, err = k.tpm.Answer(ctx, e.Challenge, key); err == nil {
		err = askOne(ctx, []agent.Peer{signer}, ask)
	}
	if err == nil && e.Challenge != nil {
		err = fmt.Errorf("%s did not accept the answer of this server's TPM; it is asked again", signer.Address)
	}
	return e, err
}

// behindDoor says that this server has nothing more to learn from those who only have the secret.
func (s *session) behindDoor() bool {
	return s.fabric.Keys.State().Closed && s.fence.read().Phase == election.PhaseSealed
}

// fenceQuestion is what a member makes of a message to its fence once the door is closed. Anybody
// with the secret may have sent it, so it is answered, and nothing in it is believed.
func fenceQuestion(m election.Message) (election.Sender, election.Message) {
	return election.Sender{Inst: member.UnknownInst(""), HW: member.UnknownHW},
		election.Message{Version: m.Version, Kind: election.MsgAsk, SpecID: m.SpecID, Joining: true}
}

// acknowledges is the same for an answer: it counts if it tells no more than was sent.
func acknowledges(answer, sent election.Message) bool {
	return answer.Kind == election.MsgTell && answer.Sealed == sent.Sealed && len(answer.Decided) <= len(sent.Decided) && answer.Lowered == sent.Lowered
}
