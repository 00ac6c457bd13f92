package formation

import (
	"context"
	"crypto/rand"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// voter takes part in the election for this server: it tells the fence whom gossip sees,
// carries its messages, and shows what it decides.
type voter struct {
	*session.Session
	cas     seam.ClusterCAs
	fitness *fitnessWatch
	reached milestone // as the journal was last told; of the fence alone
}

// Start gives the core its state and what this server brings.
func (v *voter) Start(ctx context.Context, work *errgroup.Group, s seam.Settled) {
	cfg := election.FromSpec(v.Cluster.Spec)
	self := election.Self{Name: s.Node.Name, Address: s.Node.Private, Eligible: s.Eligible}
	f := session.NewFence(v.Board, election.New(cfg, self, s.State), session.FenceEffects{
		Save: v.Fabric.State.Save, Send: v.send, Changed: v.decreeChanged,
		Note: func(text string) { v.Log.Info("fence", "note", text) },
	})
	v.Fence = f
	work.Go(func() error { return f.Run(ctx) })

	if s.Evidence != "" { // before Start: it decides whether this server votes
		f.Post(ctx, election.Evidence{What: s.Evidence})
	}
	f.Post(ctx, election.Start{Boot: s.Boot, Run: rand.Text(), GoConfirmed: s.Stands})
	if s.Eligible && !v.Joining() && !s.State.Superseded() {
		work.Go(func() error { return v.nominate(ctx, s.State.VoidCAs()) })
	}
}

// nominate makes this server one that may be proposed. It runs beside the roll
// call: keys take their time, and a full disk is no reason not to vote.
func (v *voter) nominate(ctx context.Context, void []string) error {
	return v.Board.Retry(ctx, func(context.Context) error {
		candidate, err := v.candidate(void)
		if err == nil {
			v.Fence.Post(ctx, election.Candidate{Leader: candidate})
		}
		return err
	})
}

// candidate makes the CAs that this server would lead with, and pins them.
func (v *voter) candidate(void []string) (election.Leader, error) {
	caHash, err := v.cas.EnsureAuthorities(void)
	if err != nil {
		return election.Leader{}, fmt.Errorf("making the cluster's CAs beforehand: %w", err)
	}
	agentCAHash, err := v.Fabric.Trust.EnsureAgentCA()
	if err != nil {
		return election.Leader{}, fmt.Errorf("making the agent CA beforehand: %w", err)
	}
	return election.Leader{
		HW: v.Self.HW, Inst: v.Self.Inst, Name: v.Self.Node.Name, Address: v.Self.Node.Private,
		CAHash: caHash, AgentCAHash: agentCAHash,
	}, nil
}

// send delivers a message to an instance at the address gossip knows.
func (v *voter) send(ctx context.Context, to string, m election.Message) ([]election.Received, error) {
	p, ok := v.Peer(to)
	if !ok {
		return nil, fmt.Errorf("instance %s is not visible", to)
	}
	data, err := election.EncodeMessage(m)
	if err != nil {
		return nil, err
	}
	replies, from, err := v.Fabric.Calls.Fence(ctx, p, data)
	if err != nil {
		return nil, err
	}
	var out []election.Received
	for _, r := range replies {
		answer, err := election.DecodeMessage(r)
		if err != nil {
			return nil, fmt.Errorf("answer of %s: %w", p.Address, err)
		}
		if v.JoinPolicyClosed() && !acknowledges(answer, m) {
			continue
		}
		answer.Name = member.NameOf(from.Inst, answer.Name)
		out = append(out, election.Received{From: election.Sender{Inst: from.Inst, HW: from.HW}, Message: answer})
	}
	return out, nil
}

// WatchPeers tells the core whom gossip sees.
func (v *voter) WatchPeers(ctx context.Context) error {
	for {
		var view election.View
		peers := v.Fabric.Gossip.Peers()
		v.Absences.Observe(peers, v.Now())
		for _, p := range peers {
			// This instance at another address is for the core to judge: a copied disk.
			if p.Inst != v.Self.Inst || p.Address != v.Self.Node.Private {
				view.Peers = append(view.Peers, election.Peer{Inst: p.Inst, HW: p.HW, Address: p.Address, Eligible: p.Eligible, Joining: p.Joining})
			}
		}
		v.Fence.Post(ctx, view)
		select {
		case <-ctx.Done():
			return nil
		case <-v.Fabric.Gossip.Changes():
		}
	}
}

// milestone is what the journal is told of a decree.
type milestone struct {
	phase  election.Phase
	epoch  uint64
	leader string
	quorum bool // enough votes are here
}

// logDecree writes a line when something is decided, and when enough votes are
// here for the first time or no longer: what came when is read from the journal.
func (v *voter) logDecree(d election.Decree) {
	now := milestone{phase: d.Phase, epoch: d.Epoch, leader: d.Leader.Name, quorum: d.Votes >= d.Quorum}
	if d.Phase == election.PhaseGo || d.Phase == election.PhaseSealed {
		now.quorum = false // nothing is waiting for votes
	}
	if now == v.reached {
		return
	}
	v.reached = now
	v.Log.Info("decree", "phase", d.Phase, "epoch", d.Epoch, "leader", d.Leader.Name, "votes", d.Votes, "quorum", d.Quorum, "expect", d.Expect)
}

// decreeChanged shows the decree in status, in the journal and in the gossip flags.
func (v *voter) decreeChanged(d election.Decree) {
	v.logDecree(d)
	v.Board.Update(func(s *member.Status) {
		if s.Decree.Votes != d.Votes || s.Decree.Leader != d.Leader.Inst {
			v.fitness.lookAgain()
		}
		s.Decree = member.Decree{
			State: string(d.Phase), Epoch: d.Epoch, Leader: d.Leader.Inst, LeaderName: d.Leader.Name,
			CAHash: d.Leader.CAHash, Votes: d.Votes, Quorum: d.Quorum, Expect: d.Expect,
		}
	})
	v.SetFlags(func(f *seam.Flags) {
		f.Decided = d.Phase == election.PhaseGo || d.Phase == election.PhaseSealed
		f.Sealed = d.Phase == election.PhaseSealed
	})
}

// WatchEpoch ends the run when the decree that it acts by is superseded.
func (v *voter) WatchEpoch(ctx context.Context, epoch uint64) error {
	d, err := v.Fence.Await(ctx, func(d election.Decree, _ string) bool { return d.Epoch > epoch })
	if err != nil {
		return nil
	}
	v.Log.Warn("superseded", "epoch", epoch, "by", d.Epoch, "leader", d.Leader.Name)
	return ErrSuperseded
}
