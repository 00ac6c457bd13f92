package etcdrestore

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

// Rebuilder performs a restore on the chosen server, which is a surviving control plane or a new
// server.
type Rebuilder struct {
	*session.Session
	restorer       seam.Restorer
	journal        seam.Journal
	kubernetes     kubernetesAPI
	revisions      seam.Revisions
	installVersion func(ctx context.Context, version string, controlPlane bool) error
}

// ErrAdopted ends the agent's run after a new server has taken the cluster's keys and spec from a
// snapshot. systemd restarts the agent.
var ErrAdopted = errors.New("loaded the cluster's keys and spec from the snapshot; restarting the agent as a control plane")

// adopt loads from the snapshot what a new server would otherwise receive from a control plane.
func (r *Rebuilder) adopt(ctx context.Context, life election.Life) error {
	saved, err := r.restorer.Saved(life)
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
	// This server signs its own certificate, as the first control plane did.
	if err := errors.Join(err, r.Fabric.Restore.KeepMembers(saved.Members), r.Registration.Enrol(ctx, election.Decree{Mine: true, Leader: leader})); err != nil {
		return err
	}
	return cmp.Or(r.journal.Finish(step), ErrAdopted)
}

// Pending returns the latest restore, and whether this server must perform it and is not a node yet.
func (r *Rebuilder) Pending() (election.Life, bool) {
	s, err := r.Fabric.Restore.State()
	return s.Life, err == nil && s.Life.Inst == r.Self.Inst && !r.HasNode()
}

// Build replaces kubeadm join on a server with a pending restore. On other servers it does nothing.
func (r *Rebuilder) Build(ctx context.Context) error {
	return r.Board.WaitFor(ctx, "the control plane to be rebuilt from the restored etcd (see journalctl -u kubeadm-restore)", func(ctx context.Context) error {
		life, pending := r.Pending()
		if !pending {
			return nil
		}
		r.Board.Enter(member.Joining)
		saved, err := r.restorer.Saved(life)
		if err = cmp.Or(err, r.Preparation.Await(ctx)); err != nil {
			return err
		}
		if err := r.installVersion(ctx, saved.Kubernetes, true); err != nil {
			return err
		}
		if err := r.restoreData(ctx, life); err != nil {
			return err
		}
		return r.restorer.Rebuild(ctx, r.Self.Node, life)
	})
}

func (r *Rebuilder) restoreData(ctx context.Context, life election.Life) error {
	if r.journal.Done(StepLife(life)) {
		return nil
	}
	if err := r.restorer.Restore(ctx, life, backupName(life)); err != nil {
		return err
	}
	return r.journal.Finish(StepLife(life))
}

// HandOver records in Kubernetes which servers joined or were removed after the snapshot was saved,
// and acquires the Lease that allows this server to rebuild the directory from those records.
func (r *Rebuilder) HandOver(ctx context.Context, life election.Life) error {
	d := r.Fence.Decree()
	if d.Leader.CAHash == "" { // a Lease without it would permanently count as another cluster's
		return errors.New("the agent has just started and has not read the cluster CA yet")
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

// RestoredRecords merges records into one per instance. An instance that any record marks as removed
// stays removed.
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
