package bootstrap

import (
	"context"
	"errors"
	"fmt"

	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// metadataWait is what a server waits for without complete metadata.
const metadataWait = "the platform's metadata of this server; bootstrap metadata shows what is wrong"

// readDevice reads the platform's metadata. Identity may depend on them (identity.source:
// metadata), so they come first.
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

// settleSelf finds out this server's hardware identity, instance and name. What hinders it
// may be a disk, or what the metadata say, so both are read anew at each attempt.
func (a *Agent) settleSelf(ctx context.Context) (s Settled, err error) {
	a.session.Board.Enter(member.Identity)
	again := false
	err = a.session.Board.WaitFor(ctx, "this server's identity", func(ctx context.Context) error {
		if again {
			if d, err := a.Metadata.Device(ctx, func(error) {}); err == nil {
				a.session.Self.Device = d
			}
		}
		again = true
		s, err = a.settle()
		return err
	})
	return s, err
}

// stayDown is all that a server does whose disk carries another's node: it stops what runs
// of it, takes part in nothing, and answers on its socket.
func (a *Agent) stayDown(ctx context.Context, why string) error {
	if err := a.standDown(ctx); err != nil {
		return err
	}
	return Permanent(errors.New(why))
}

func (a *Agent) settle() (Settled, error) {
	s, err := a.Settle(a.session.Self.Device)
	if err != nil {
		return s, fmt.Errorf("settling this server's identity: %w", err)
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

// standDown stops what belongs to a void cluster or is another server's, before this
// server hears of anybody: it must not rise, alone or among others.
func (a *Agent) standDown(ctx context.Context) error {
	return a.session.Board.WaitFor(ctx, "the units of a node that must not run here to stop", func(ctx context.Context) error {
		return errors.Join(a.Speaker.Stop(ctx), a.Directory.Stop(ctx), a.Kubernetes.StandDown(ctx))
	})
}

func (a *Agent) voidText(d election.Decree) error {
	return fmt.Errorf("the node on this server has the CA %s, which was superseded by an operator's order: %s leads epoch %d with CA %s; "+
		"kubelet, kubeadm and BGP speaker do not start here; to let this server join the cluster, run bootstrap reset --yes and reboot",
		a.Kubernetes.NodeCA(), d.Leader.Name, d.Epoch, d.Leader.CAHash)
}
