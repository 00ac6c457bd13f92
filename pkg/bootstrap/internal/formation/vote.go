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

// Voter represents this server in the election. It reports gossip peers to the fence, delivers the
// fence's messages, and publishes its decisions.
type Voter struct {
	*session.Session
	cas     seam.ClusterCAs
	fitness *FitnessWatcher
	reached milestone // last logged; accessed only by the fence's goroutine
}

// Start runs the election core with its persisted state and this server's identity.
func (v *Voter) Start(ctx context.Context, work *errgroup.Group, s seam.Settled) {
	cfg := election.FromSpec(v.Cluster.Spec)
	self := election.Self{Name: s.Node.Name, Address: s.Node.Private, Eligible: s.Eligible}
	f := session.NewFence(v.Board, election.New(cfg, self, s.State), session.FenceEffects{
		Save: v.Fabric.State.Save, Send: v.send, Changed: v.decreeChanged,
		Note: func(text string) { v.Log.Info("fence", "note", text) },
	})
	v.Fence = f
	work.Go(func() error { return f.Run(ctx) })

	if s.Evidence != "" { // must precede Start: it determines whether this server votes
		f.Post(ctx, election.Evidence{What: s.Evidence})
	}
	f.Post(ctx, election.Start{Boot: s.Boot, Run: rand.Text(), GoConfirmed: s.Stands})
	if s.Eligible && !v.Joining() && !s.State.Superseded() {
		work.Go(func() error { return v.nominate(ctx, s.State.VoidCAs()) })
	}
}

// nominate makes this server a candidate. It runs concurrently with the roll call, because generating
// keys is slow and a full disk must not prevent voting.
func (v *Voter) nominate(ctx context.Context, void []string) error {
	return v.Board.Retry(ctx, func(context.Context) error {
		candidate, err := v.candidate(void)
		if err == nil {
			v.Fence.Post(ctx, election.Candidate{Leader: candidate})
		}
		return err
	})
}

// candidate generates the CAs that this server would use as leader, and returns their hashes with its
// identity.
func (v *Voter) candidate(void []string) (election.Leader, error) {
	caHash, err := v.cas.EnsureAuthorities(void)
	if err != nil {
		return election.Leader{}, fmt.Errorf("cannot pre-generate the cluster CAs: %w", err)
	}
	agentCAHash, err := v.Fabric.Trust.EnsureAgentCA()
	if err != nil {
		return election.Leader{}, fmt.Errorf("cannot pre-generate the agent CA: %w", err)
	}
	return election.Leader{
		HW: v.Self.HW, Inst: v.Self.Inst, Name: v.Self.Node.Name, Address: v.Self.Node.Private,
		CAHash: caHash, AgentCAHash: agentCAHash,
	}, nil
}

// send delivers a message to an instance at its gossip address.
func (v *Voter) send(ctx context.Context, to string, m election.Message) ([]election.Received, error) {
	p, ok := v.Peer(to)
	if !ok {
		return nil, fmt.Errorf("instance %s is unreachable", to)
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
			return nil, fmt.Errorf("invalid reply from %s: %w", p.Address, err)
		}
		if v.JoinPolicyClosed() && !acknowledges(answer, m) {
			continue
		}
		answer.Name = member.NameOf(from.Inst, answer.Name)
		out = append(out, election.Received{From: election.Sender{Inst: from.Inst, HW: from.HW}, Message: answer})
	}
	return out, nil
}

// WatchPeers reports changes in the gossip peers to the election core.
func (v *Voter) WatchPeers(ctx context.Context) error {
	for {
		var view election.View
		peers := v.Fabric.Gossip.Peers()
		v.Absences.Observe(peers, v.Now())
		for _, p := range peers {
			// Include this instance if it appears at another address, so that the core can detect a
			// cloned disk.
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

// milestone is the part of a decree whose changes are logged.
type milestone struct {
	phase  election.Phase
	epoch  uint64
	leader string
	quorum bool // enough votes are present
}

// logDecree logs each decision, and each time quorum is reached or lost, so that the sequence of
// events can be reconstructed from the log.
func (v *Voter) logDecree(d election.Decree) {
	now := milestone{phase: d.Phase, epoch: d.Epoch, leader: d.Leader.Name, quorum: d.Votes >= d.Quorum}
	if d.Phase == election.PhaseGo || d.Phase == election.PhaseSealed {
		now.quorum = false // votes no longer matter
	}
	if now == v.reached {
		return
	}
	v.reached = now
	v.Log.Info("decree", "phase", d.Phase, "epoch", d.Epoch, "leader", d.Leader.Name, "votes", d.Votes, "quorum", d.Quorum, "expect", d.Expect)
}

// decreeChanged publishes the decree in the status, the log and the gossip flags.
func (v *Voter) decreeChanged(d election.Decree) {
	v.logDecree(d)
	v.Board.Update(func(s *member.Status) {
		if s.Decree.Votes != d.Votes || s.Decree.Leader != d.Leader.Inst {
			v.fitness.Recheck()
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

// WatchEpoch returns ErrSuperseded when a later epoch supersedes the given one.
func (v *Voter) WatchEpoch(ctx context.Context, epoch uint64) error {
	d, err := v.Fence.Await(ctx, func(d election.Decree, _ string) bool { return d.Epoch > epoch })
	if err != nil {
		return nil
	}
	v.Log.Warn("superseded", "epoch", epoch, "by", d.Epoch, "leader", d.Leader.Name)
	return ErrSuperseded
}
