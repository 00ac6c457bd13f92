package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// rebuilder does a restore on the server that was decided, a survivor or a new one.
type rebuilder struct {
	*session.Session
	hands          seam.Restorer
	journal        seam.Journal
	kubernetes     restoreAPI
	revisions      seam.Revisions
	installVersion func(ctx context.Context, version string, controlPlane bool) error
}

var ErrAdopted = errors.New("this server has taken keys and spec from a snapshot: the agent starts again, as a control plane")

// adopt gives a new server what it would have got from a control plane.
func (r *rebuilder) adopt(ctx context.Context, life election.Life) error {
	saved, err := r.hands.Saved(life)
	if err != nil {
		return err
	}
	step := fmt.Sprintf("life-%d-keys", life.Number)
	if r.journal.Done(step) {
		r.Fence.Post(ctx, election.Recovered{State: saved.Fence})
		return nil
	}
	leader, epoch, _ := saved.Fence.Leader()
	t := r.Fabric.Trust
	if err := errors.Join(r.journal.Enter(epoch), r.journal.Finish(session.StepControlPlane), r.journal.Finish(StepRebuild), t.AdoptAgentCA(saved.AgentCA, leader.AgentCAHash)); err != nil {
		return err
	}
	if saved.Keys != nil {
		err = r.Fabric.Keys.Import(saved.Keys)
	}
	if err == nil && saved.Spec != nil {
		_, err = r.revisions.Keep(*saved.Spec)
	}
	// It signs for itself, as the first control plane did.
	if err := errors.Join(err, r.Fabric.Restore.KeepMembers(saved.Members), r.Registration.Enrol(ctx, election.Decree{Mine: true, Leader: leader})); err != nil {
		return err
	}
	return cmp.Or(r.journal.Finish(step), ErrAdopted)
}

// Pending is the life that this server begins, while it is no node yet.
func (r *rebuilder) Pending() (election.Life, bool) {
	s, err := r.Fabric.Restore.State()
	return s.Life, err == nil && s.Life.Inst == r.Self.Inst && !r.HasNode()
}

// Build takes the place of kubeadm join on such a server, and does nothing on others.
func (r *rebuilder) Build(ctx context.Context) error {
	return r.Board.WaitFor(ctx, "a control plane around the restored etcd; journalctl -u kubeadm-restore shows how far it is", func(ctx context.Context) error {
		life, pending := r.Pending()
		if !pending {
			return nil
		}
		r.Board.Enter(member.Joining)
		saved, err := r.hands.Saved(life)
		if err = cmp.Or(err, r.Preparation.Await(ctx)); err != nil {
			return err
		}
		if err := r.installVersion(ctx, saved.Kubernetes, true); err != nil {
			return err
		}
		if err := r.restoreData(ctx, life); err != nil {
			return err
		}
		return r.hands.Rebuild(ctx, r.Self.Node, life)
	})
}

func (r *rebuilder) restoreData(ctx context.Context, life election.Life) error {
	if r.journal.Done(StepLife(life)) {
		return nil
	}
	if err := r.hands.Restore(ctx, life, asideFor(life)); err != nil {
		return err
	}
	return r.journal.Finish(StepLife(life))
}

// HandOver tells Kubernetes who joined and who was removed after its data was saved, and takes
// the right to make the directory from that.
func (r *rebuilder) HandOver(ctx context.Context, life election.Life) error {
	d := r.Fence.Decree()
	if d.Leader.CAHash == "" { // a Lease without it would count as another cluster's permanently
		return errors.New("the agent has only just started, and has not read the cluster's CA yet")
	}
	authority := r.Directory.Authority
	lease, _, err := authority.Lease(ctx)
	if err != nil || lease.Generation >= life.Generation() {
		return err
	}
	kept, err := authority.Mirrored(ctx)
	key, unknown := r.Registration.KeyHash()
	if err = errors.Join(err, unknown); err != nil {
		return err
	}
	own := member.Record{Inst: r.Self.Inst, HW: r.Self.HW, Name: r.Self.Node.Name, Address: r.Self.Node.Private, Role: member.ControlPlane, Key: key, Extra: r.Joining()}
	records := RestoredRecords(slices.Concat(kept, r.Fabric.Restore.Members()), own, life.Replaces)
	for _, m := range records {
		if m.Inst == life.Replaces && m.Name != own.Name {
			err = r.kubernetes.DeleteNode(ctx, m.Name)
		}
	}
	if err = errors.Join(err, authority.Mirror(ctx, records)); err != nil {
		return err
	}
	_, err = authority.WriteLease(ctx, plan.Lease{CAHash: d.Leader.CAHash, Epoch: d.Epoch, Generation: life.Generation(), Holder: r.Self.Inst, Version: lease.Version})
	r.Directory.Recheck()
	return err
}

// RestoredRecords has one record for each instance. Whoever any of them calls removed stays so.
func RestoredRecords(known []member.Record, own member.Record, replaced string) []member.Record {
	all := map[string]member.Record{own.Inst: own}
	for _, m := range known {
		if m.Inst == replaced || m.Inst != own.Inst && m.Name == own.Name {
			m.Removed, m.Role, m.Key = true, member.NoRole, ""
		}
		if !all[m.Inst].Removed && m.HW != member.UnknownHW {
			all[m.Inst] = m
		}
	}
	return slices.SortedFunc(maps.Values(all), func(a, b member.Record) int { return cmp.Compare(a.Inst, b.Inst) })
}
