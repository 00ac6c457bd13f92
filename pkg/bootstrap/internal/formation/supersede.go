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

// ErrSuperseded ends the agent's run. systemd restarts the agent, which starts the new epoch from the
// state on disk.
var ErrSuperseded = errors.New("the current decree was superseded; restarting the agent")

// FenceServer handles fence messages from other servers, and operator commands for the fence.
type FenceServer struct {
	*session.Session
	servers func(context.Context) []member.Status // the status of all servers
}

// Fence delivers a message to the fence and returns the replies for the caller.
func (s *FenceServer) Fence(ctx context.Context, from agent.Caller, message []byte) ([][]byte, error) {
	if !s.Connected.Load() {
		return nil, fmt.Errorf("this server is not ready to vote yet: %w", agent.ErrNotReady)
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

// LowerQuorum describes the effects and risks of lowering the quorum to a majority, and lowers it if
// yes is set.
func (s *FenceServer) LowerQuorum(ctx context.Context, yes bool) ([]string, error) {
	return s.runCommand(ctx, election.Lower{}, yes)
}

// Approve describes the effects of trusting the sealed cluster with this CA, and does so if yes is
// set.
func (s *FenceServer) Approve(ctx context.Context, yes bool, caHash string) ([]string, error) {
	return s.runCommand(ctx, election.Approve{CAHash: caHash}, yes)
}

// Supersede describes the replacement of a failed GO holder, and starts the vote if yes is set. In a
// sealed cluster, lost must be "none" or list the nodes that have joined, all of which must be reset.
func (s *FenceServer) Supersede(ctx context.Context, yes bool, order election.Supersede, lost string) ([]string, error) {
	if s.Connected.Load() && s.Fabric.Keys.State().Closed {
		return nil, fmt.Errorf("%w: the join policy is closed, so servers no longer accept votes authenticated by the cluster secret; use bootstrap restore to recover a lost control plane", agent.ErrRefused)
	}
	order.LoseCluster = lost != ""
	lines, err := s.runCommand(ctx, order, false)
	if err != nil {
		return lines, err
	}
	if s.Session.Fence.Decree().Phase == election.PhaseSealed {
		joined := strings.Join(s.joinedNodes(ctx), ",")
		if joined == "" {
			joined = "none"
		}
		lines = append(lines, "reachable nodes that joined the cluster and must be reset: "+joined+"; unreachable nodes that joined will not start Kubernetes when they come back online")
		if joined != lost {
			return lines, fmt.Errorf("%w: --lose-cluster must list exactly the nodes to be reset: expected %s, got %s", agent.ErrRefused, joined, lost)
		}
	}
	if !yes {
		return lines, nil
	}
	_, err = s.runCommand(ctx, order, true)
	return append(lines, "The vote has started. Run bootstrap status to see its progress and the new leader."), err
}

// joinedNodes returns the sorted names of the reachable servers that have joined Kubernetes.
func (s *FenceServer) joinedNodes(ctx context.Context) []string {
	var names []string
	for _, st := range s.servers(ctx) {
		if st.NodeCA != "" {
			names = append(names, st.Name)
		}
	}
	slices.Sort(names)
	return names
}

func (s *FenceServer) runCommand(ctx context.Context, e election.Event, yes bool) ([]string, error) {
	if !s.Connected.Load() {
		return nil, fmt.Errorf("this server is not ready to vote yet: %w", agent.ErrNotReady)
	}
	outcome, refused, err := s.Session.Fence.Order(ctx, e, yes)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: %w", err, agent.ErrNotReady)
	case refused != nil:
		return nil, fmt.Errorf("%w: %w", agent.ErrRefused, refused)
	}
	if yes {
		s.Log.Warn("operator command", "act", fmt.Sprintf("%T%+v", e, e))
	}
	lines := slices.Clone(outcome.Effects)
	for _, danger := range outcome.Risks {
		lines = append(lines, "DANGER: "+danger)
	}
	return lines, nil
}

// FenceQuestion reduces a fence message to an anonymous query. It is used once the join policy is
// closed: anyone with the cluster secret could have sent the message, so it is answered but its
// contents are not trusted.
func FenceQuestion(m election.Message) (election.Sender, election.Message) {
	return election.Sender{Inst: member.UnknownInst(""), HW: member.UnknownHW},
		election.Message{Version: m.Version, Kind: election.MsgAsk, SpecID: m.SpecID, Joining: true}
}

// acknowledges is the counterpart of FenceQuestion for replies. It accepts a reply only if it adds
// nothing to the message that was sent.
func acknowledges(answer, sent election.Message) bool {
	return answer.Kind == election.MsgTell && answer.Sealed == sent.Sealed && len(answer.Decided) <= len(sent.Decided) && answer.Lowered == sent.Lowered
}
