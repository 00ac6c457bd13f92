package bootstrap

import (
	"context"
	"errors"
	"fmt"

	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// metadataWait is the wait reason while the metadata is incomplete.
const metadataWait = "platform metadata (run bootstrap metadata for details)"

// readDevice reads the platform metadata. It runs first because the identity may depend on it
// (identity.source: metadata).
func (a *Agent) readDevice(ctx context.Context) error {
	a.session.Board.Enter(member.Metadata)
	return a.session.Board.WaitFor(ctx, metadataWait, func(ctx context.Context) error {
		d, err := a.Metadata.Device(ctx, func(err error) {
			a.session.Board.SetWaiting(metadataWait)
			a.session.Board.SetProblem(err)
		})
		a.session.Self.Device = d
		a.Outward.Aim(d.EventsURL)
		return err
	})
}

// resolveIdentity determines this server's hardware ID, instance and name. A failure may be caused by the
// disk or by the metadata, so each attempt reads both again.
func (a *Agent) resolveIdentity(ctx context.Context) (s Settled, err error) {
	a.session.Board.Enter(member.Identity)
	again := false
	err = a.session.Board.WaitFor(ctx, "this server's identity", func(ctx context.Context) error {
		if again {
			if d, err := a.Metadata.Device(ctx, func(error) {}); err == nil {
				a.session.Self.Device = d
			}
		}
		again = true
		s, err = a.tryResolveIdentity()
		return err
	})
	return s, err
}

// refuseToStart handles a disk that contains another server's node. It stops that node's units and fails
// permanently, after which the agent only serves its local socket.
func (a *Agent) refuseToStart(ctx context.Context, why string) error {
	if err := a.stopNodeUnits(ctx); err != nil {
		return err
	}
	return Permanent(errors.New(why))
}

func (a *Agent) tryResolveIdentity() (Settled, error) {
	s, err := a.Settle(a.session.Self.Device)
	if err != nil {
		return s, fmt.Errorf("determining this server's identity: %w", err)
	}
	a.session.Self = s.Self
	a.session.Board.Update(func(st *member.Status) {
		st.Inst, st.HW, st.Name, st.Address = s.Inst, s.HW, s.Node.Name, s.Node.Private
	})
	if s.Text != "" {
		a.session.Log.Warn("identity", "note", s.Text)
		a.status.Reporter.SetOrigin(s.Text)
	}
	if s.Origin == election.Foreign {
		return s, Permanent(errors.New(s.Text))
	}
	return s, nil
}

// stopNodeUnits stops the units of a node that was superseded or belongs to another server. It runs before
// this server contacts any peer, because that node must never come up, alone or with others.
func (a *Agent) stopNodeUnits(ctx context.Context) error {
	return a.session.Board.WaitFor(ctx, "the Kubernetes units from a previous installation to stop", func(ctx context.Context) error {
		return errors.Join(a.Speaker.Stop(ctx), a.link.Stop(ctx), a.Directory.Stop(ctx), a.Kubernetes.StandDown(ctx))
	})
}

func (a *Agent) supersededNodeError(d election.Decree) error {
	return fmt.Errorf("Kubernetes on this server uses CA %s, which was superseded by an operator: %s is the leader of epoch %d with CA %s; "+
		"the kubelet, kubeadm and the BGP speaker will not start; to join the cluster, run bootstrap reset --yes and reboot",
		a.Kubernetes.NodeCA(), d.Leader.Name, d.Epoch, d.Leader.CAHash)
}
