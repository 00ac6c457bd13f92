package membership

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/drain"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// Remover removes members that are leaving the cluster or have failed permanently.
type Remover struct {
	*session.Session
	etcd  seam.Etcd
	nodes memberNodes
}

// departure describes what must be removed together with a member.
type departure struct {
	removal member.Removal
	etcd    plan.EtcdMember
	voters  int  // remaining etcd voters
	votes   bool // the server has an etcd member
}

// departureOf plans the removal of a member, given by name or instance. An error that wraps
// agent.ErrRefused means that etcd or the directory cannot afford to lose the member.
func (rm *Remover) departureOf(ctx context.Context, db seam.Directory, who string) (departure, error) {
	var d departure
	var err error
	if d.removal, err = db.Remove(ctx, who, false); err != nil || d.removal.Role != member.ControlPlane {
		return d, err
	}
	members, err := rm.etcd.EtcdMembers(ctx)
	if err != nil {
		return d, fmt.Errorf("cannot list etcd members: %w: %w", err, agent.ErrNotReady)
	}
	d.etcd, d.voters, d.votes, err = etcdWithout(members, d.removal.Member.Name, d.removal.Member.Address)
	if errors.Is(err, errEtcdQuorum) {
		err = fmt.Errorf("%w: %w", agent.ErrRefused, err)
	}
	return d, err
}

// leaveEndTimeout allows for a membership change in the directory, including a leader election.
const leaveEndTimeout = 2 * time.Minute

// confirmGone uses a quorum read to confirm that a server has no etcd member. The local member list
// may be stale, in which case the leaving server would wipe the data of a voter.
func (rm *Remover) confirmGone(ctx context.Context, d departure) error {
	if d.votes || d.removal.Role != member.ControlPlane {
		return nil
	}
	m := d.removal.Member
	has, err := rm.etcd.EtcdHas(ctx, m.Name, m.Address)
	if err != nil {
		return fmt.Errorf("cannot list etcd members: %w: %w", err, agent.ErrNotReady)
	}
	if has {
		return fmt.Errorf("the local etcd member list is stale and does not include %s yet: %w", m.Name, agent.ErrNotReady)
	}
	return nil
}

// removeEtcd removes the server's etcd member and verifies the removal.
func (rm *Remover) removeEtcd(ctx context.Context, d departure) error {
	if !d.votes {
		return nil
	}
	k := rm.etcd
	err := k.RemoveEtcdMember(ctx, d.etcd.ID)
	if err == nil {
		var members []plan.EtcdMember
		members, err = k.EtcdMembers(ctx)
		for _, m := range members {
			if m.ID == d.etcd.ID {
				err = fmt.Errorf("etcd still lists the member: %w", agent.ErrNotReady)
			}
		}
	}
	if err != nil {
		return fmt.Errorf("removing the etcd member of %s: %w", d.removal.Member.Name, err)
	}
	return nil
}

// removeNode deletes the member's Node, and then its row and certificate, so that the name becomes
// available only when nothing else remains.
func (rm *Remover) removeNode(ctx context.Context, db seam.Directory, d departure) error {
	if d.removal.Role != member.NoRole { // if already removed, the Node may belong to a replacement
		if err := rm.nodes.DeleteNode(ctx, d.removal.Member.Name); err != nil {
			return err
		}
	}
	_, err := db.Remove(ctx, d.removal.Member.Inst, true) // by instance: a replacement may have the name by now
	return err
}

// describeVoters describes the effect on the quorums of etcd and the directory.
func (d departure) describeVoters() []string {
	var lines []string
	if d.votes {
		lines = append(lines, fmt.Sprintf("The server's etcd member will be removed (remaining voters: %d).", d.voters))
		if d.voters < 3 {
			lines = append(lines, "DANGER: with fewer than three voters, etcd cannot tolerate a member failure until a new server has joined.")
		}
	}
	if d.removal.Node != "" {
		lines = append(lines, fmt.Sprintf("The server's directory replica (%s) will be removed.", d.removal.Node))
		if strings.Contains(d.removal.Node, "voter") && d.removal.Voters < 3 {
			lines = append(lines, fmt.Sprintf("DANGER: the number of directory voters will drop to %d.", d.removal.Voters))
		}
	}
	return lines
}

// identity names a member precisely enough to distinguish it from other instances of the same server.
func (d departure) identity() string {
	m := d.removal.Member
	return fmt.Sprintf("%s (%s, hardware %s, instance %s)", m.Name, m.Address, m.HW, m.Inst)
}

// Leave runs one step for a member that is leaving. The caller is identified by its certificate, so it
// can only remove itself.
func (rm *Remover) Leave(ctx context.Context, from agent.Caller, r agent.LeaveRequest) (agent.LeaveReply, error) {
	var reply agent.LeaveReply
	db, err := rm.Directory.Open()
	if err != nil {
		return reply, err
	}
	d, err := rm.departureOf(ctx, db, from.Inst)
	if err != nil {
		return reply, err
	}
	if d.removal.Member.HW == member.UnknownHW {
		return reply, fmt.Errorf("%w: instance ID %s is a placeholder: the real instance ID of %s is unknown", agent.ErrRefused, from.Inst, d.removal.Member.Name)
	}
	name := d.removal.Member.Name
	rm.Log.Info("member is leaving", "name", name, "inst", from.Inst, "step", r.Step)
	switch r.Step {
	case agent.LeaveWeigh:
		pods, err := drain.Protecting(rm.nodes, rm.Cluster.Spec.Upkeep.Drain).Pods(ctx, name)
		if err != nil {
			return reply, err
		}
		reply.Told = describeLeave(d, pods)
		return reply, nil
	case agent.LeaveDrain:
		if err = rm.nodes.Cordon(ctx, name); err == nil {
			reply.Pods, err = drain.EvictAll(ctx, drain.Protecting(rm.nodes, rm.Cluster.Spec.Upkeep.Drain), name)
		}
		return reply, err
	case agent.LeaveEvict:
		if err = rm.nodes.Cordon(ctx, name); err == nil {
			reply.Drain, err = drain.EvictListed(ctx, drain.Protecting(rm.nodes, rm.Cluster.Spec.Upkeep.Drain), name, r.Drain)
		}
		return reply, err
	case agent.LeaveEtcd:
		if err := rm.confirmGone(ctx, d); err != nil {
			return reply, err
		}
		return reply, rm.removeEtcd(ctx, d)
	case agent.LeaveEnd:
		if d.votes {
			return reply, fmt.Errorf("%w: %s is still an etcd member and must leave etcd first", agent.ErrRefused, name)
		}
		if err := rm.confirmGone(ctx, d); err != nil {
			return reply, err
		}
		// Ignore cancellation: after a partial removal the caller could no longer retry.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveEndTimeout)
		defer cancel()
		return reply, rm.removeNode(ctx, db, d)
	}
	return reply, fmt.Errorf("step %q %s: run the same bootstrap version on all servers", r.Step, unknownLeaveStep)
}

// unknownLeaveStep is part of the error that every release returns for an unknown step. Callers match
// this text because the error has no status code of its own, so it must not change.
const unknownLeaveStep = "of a leave is unknown here"

// describeLeave lists the steps and risks of leaving, in order.
func describeLeave(d departure, pods []plan.Pod) []string {
	lines := []string{fmt.Sprintf("%s, a %s, will leave the cluster.", d.identity(), d.removal.Role)}
	lines = append(lines, drain.DescribeDrain(d.removal.Member.Name, pods)...)
	if d.removal.Role == member.ControlPlane {
		lines = append(lines, "The server's Elastic IPs will be withdrawn and removed from the loopback interface.")
	}
	lines = append(lines, d.describeVoters()...)
	lines = append(lines, "kubeadm reset will stop all remaining containers on this server.",
		"The server's Node and directory entry will be deleted, and its certificate revoked. The server cannot rejoin until you run bootstrap reset --yes and reboot.")
	if d.removal.Role == member.ControlPlane {
		lines = append(lines, "DANGER: all CA keys remain on the server's disk until you run bootstrap reset.")
	}
	return lines
}

// Standing reports whether the caller has been removed.
func (rm *Remover) Standing(ctx context.Context, from agent.Caller) (agent.Standing, error) {
	var out agent.Standing
	db, err := rm.Directory.Open()
	if err != nil {
		return out, err
	}
	records, err := db.Records(ctx)
	for _, r := range records {
		if r.Inst == from.Inst && r.Removed {
			out.Removed = true
		}
	}
	return out, err
}
