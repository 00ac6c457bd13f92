package formation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// ErrSuperseded ends a run of the flow; systemd starts the agent again, which
// begins the new epoch from what is on disk.
var ErrSuperseded = errors.New("the decree that this run acted by was superseded: the agent starts again")

// fenceServer answers for the fence: the messages of other servers, and an operator's
// orders.
type fenceServer struct {
	*session.Session
	servers func(context.Context) []member.Status // as status has them
}

// Fence hands a fence message in and returns the replies for the caller.
func (s *fenceServer) Fence(ctx context.Context, from agent.Caller, message []byte) ([][]byte, error) {
	if !s.Connected.Load() {
		return nil, fmt.Errorf("this server's fence is still starting: %w", agent.ErrNotReady)
	}
	m, err := election.DecodeMessage(message)
	if err != nil {
		return nil, err
	}
	m.Name = member.NameOf(from.Inst, m.Name)
	sender := election.Sender{Inst: from.Inst, HW: from.HW}
	if s.JoinPolicyClosed() {
		sender, m = FenceQuestion(m)
	}
	answers, err := s.Session.Fence.Receive(ctx, sender, m)
	if err != nil {
		return nil, err
	}
	var out [][]byte
	for _, answer := range answers {
		data, err := election.EncodeMessage(answer)
		if err != nil {
			return nil, err
		}
		out = append(out, data)
	}
	return out, nil
}

// LowerQuorum weighs an operator's order to decide by a majority and, with yes,
// carries it out. It returns what happens and what it risks, in sentences.
func (s *fenceServer) LowerQuorum(ctx context.Context, yes bool) ([]string, error) {
	return s.act(ctx, election.Lower{}, yes)
}

// Approve weighs an operator's order to believe the sealed cluster with this CA,
// and carries it out with yes.
func (s *fenceServer) Approve(ctx context.Context, yes bool, caHash string) ([]string, error) {
	return s.act(ctx, election.Approve{CAHash: caHash}, yes)
}

// Supersede weighs an operator's order to replace a dead holder of GO, and begins
// it with yes. In a sealed cluster lost must name the nodes that joined it, all
// of which are to be reset, or be "none".
func (s *fenceServer) Supersede(ctx context.Context, yes bool, order election.Supersede, lost string) ([]string, error) {
	if s.Connected.Load() && s.Fabric.Keys.State().Closed {
		return nil, fmt.Errorf("%w: the door is closed, so servers take no votes by the secret any more; bootstrap restore brings a lost control plane back", agent.ErrRefused)
	}
	order.LoseCluster = lost != ""
	told, err := s.act(ctx, order, false)
	if err != nil {
		return told, err
	}
	if s.Session.Fence.Decree().Phase == election.PhaseSealed {
		joined := strings.Join(s.joinedNodes(ctx), ",")
		if joined == "" {
			joined = "none"
		}
		told = append(told, "visible nodes that joined the cluster and must be reset: "+joined+"; any other such node does not start Kubernetes when it is back")
		if joined != lost {
			return told, fmt.Errorf("%w: the nodes to be reset are %s, --lose-cluster names %s: name exactly those", agent.ErrRefused, joined, lost)
		}
	}
	if !yes {
		return told, nil
	}
	_, err = s.act(ctx, order, true)
	return append(told, "The vote has started; bootstrap status shows what it lacks, and the new leader once it is decided."), err
}

// joinedNodes names the servers in sight that have a node of Kubernetes, sorted.
func (s *fenceServer) joinedNodes(ctx context.Context) []string {
	var names []string
	for _, st := range s.servers(ctx) {
		if st.NodeCA != "" {
			names = append(names, st.Name)
		}
	}
	slices.Sort(names)
	return names
}

func (s *fenceServer) act(ctx context.Context, e election.Event, yes bool) ([]string, error) {
	if !s.Connected.Load() {
		return nil, fmt.Errorf("this server's fence is still starting: %w", agent.ErrNotReady)
	}
	weighed, refused, err := s.Session.Fence.Order(ctx, e, yes)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: %w", err, agent.ErrNotReady)
	case refused != nil:
		return nil, fmt.Errorf("%w: %w", agent.ErrRefused, refused)
	}
	if yes {
		s.Log.Warn("an operator's act", "act", fmt.Sprintf("%T%+v", e, e))
	}
	told := slices.Clone(weighed.Effects)
	for _, danger := range weighed.Risks {
		told = append(told, "DANGER: "+danger)
	}
	return told, nil
}

// FenceQuestion is what a member makes of a message to its fence once the door is closed. Anybody
// with the secret may have sent it, so it is answered, and nothing in it is believed.
func FenceQuestion(m election.Message) (election.Sender, election.Message) {
	return election.Sender{Inst: member.UnknownInst(""), HW: member.UnknownHW},
		election.Message{Version: m.Version, Kind: election.MsgAsk, SpecID: m.SpecID, Joining: true}
}

// acknowledges is the same for an answer: it counts if it tells no more than was sent.
func acknowledges(answer, sent election.Message) bool {
	return answer.Kind == election.MsgTell && answer.Sealed == sent.Sealed && len(answer.Decided) <= len(sent.Decided) && answer.Lowered == sent.Lowered
}
