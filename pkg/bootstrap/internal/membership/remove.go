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

// Remover take members out of the cluster: those that leave, and those that are gone.
type Remover struct {
	*session.Session
	etcd  seam.Etcd
	nodes memberNodes
}

// departure is what is left of a member in the cluster when it goes, gone or leaving.
type departure struct {
	gone   member.Removal
	etcd   plan.EtcdMember
	voters int  // of etcd, without it
	votes  bool // it is a member of etcd
}

// departureOf looks at what goes with a member, by name or instance. The error, of
// the kind agent.ErrRefused, says that etcd or the directory cannot spare it.
func (rm *Remover) departureOf(ctx context.Context, db seam.Directory, who string) (departure, error) {
	var d departure
	var err error
	if d.gone, err = db.Remove(ctx, who, false); err != nil || d.gone.Role != member.ControlPlane {
		return d, err
	}
	members, err := rm.etcd.EtcdMembers(ctx)
	if err != nil {
		return d, fmt.Errorf("the members of etcd are not known here: %w: %w", err, agent.ErrNotReady)
	}
	d.etcd, d.voters, d.votes, err = etcdWithout(members, d.gone.Member.Name, d.gone.Member.Address)
	if errors.Is(err, errEtcdQuorum) {
		err = fmt.Errorf("%w: %w", agent.ErrRefused, err)
	}
	return d, err
}

// leaveEndDeadline is above what a change of the directory's nodes takes, with an election.
const leaveEndDeadline = 2 * time.Minute

// confirmGone asks etcd's majority where the etcd here does not know of the member: it
// may only not have heard of it yet, and the member would wipe the data of a voter.
func (rm *Remover) confirmGone(ctx context.Context, d departure) error {
	if d.votes || d.gone.Role != member.ControlPlane {
		return nil
	}
	m := d.gone.Member
	has, err := rm.etcd.EtcdHas(ctx, m.Name, m.Address)
	if err != nil {
		return fmt.Errorf("the members of etcd are not known here: %w: %w", err, agent.ErrNotReady)
	}
	if has {
		return fmt.Errorf("the etcd of this server does not know yet that %s is a member: %w", m.Name, agent.ErrNotReady)
	}
	return nil
}

// removeEtcd takes its etcd out, and looks whether it is.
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
				err = fmt.Errorf("it is still a member: %w", agent.ErrNotReady)
			}
		}
	}
	if err != nil {
		return fmt.Errorf("removing the etcd member of %s: %w", d.gone.Member.Name, err)
	}
	return nil
}

// removeNode takes its node out, and last its row and its certificate, so that the
// name is free only when nothing of it is left.
func (rm *Remover) removeNode(ctx context.Context, db seam.Directory, d departure) error {
	if d.gone.Role != member.NoRole { // else it went before, and the node may be its successor's
		if err := rm.nodes.DeleteNode(ctx, d.gone.Member.Name); err != nil {
			return err
		}
	}
	_, err := db.Remove(ctx, d.gone.Member.Inst, true) // by now the name may be its successor's
	return err
}

// told says what goes of its votes and what that risks.
func (d departure) told() []string {
	var told []string
	if d.votes {
		told = append(told, fmt.Sprintf("Its etcd member is removed, and %d voters are left.", d.voters))
		if d.voters < 3 {
			told = append(told, "DANGER: with fewer than three voters, etcd stops if one more is off, until a new server has joined.")
		}
	}
	if d.gone.Node != "" {
		told = append(told, fmt.Sprintf("Its copy of the directory, a %s, is removed.", d.gone.Node))
		if strings.Contains(d.gone.Node, "voter") && d.gone.Voters < 3 {
			told = append(told, fmt.Sprintf("DANGER: the directory is left with %d voters.", d.gone.Voters))
		}
	}
	return told
}

// who names a member with all that tells it from another life of the same server.
func (d departure) who() string {
	m := d.gone.Member
	return fmt.Sprintf("%s (%s, hardware %s, instance %s)", m.Name, m.Address, m.HW, m.Inst)
}

// Leave does one step for a member that leaves by its own operator's order. What the
// caller may lose is its own: who it is stands in its certificate.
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
	if d.gone.Member.HW == member.UnknownHW {
		return reply, fmt.Errorf("%w: the instance %s is a placeholder for %s, whose own is unknown; no server has it", agent.ErrRefused, from.Inst, d.gone.Member.Name)
	}
	name := d.gone.Member.Name
	rm.Log.Info("a member leaves", "name", name, "inst", from.Inst, "step", r.Step)
	switch r.Step {
	case agent.LeaveWeigh:
		pods, err := drain.Protecting(rm.nodes, rm.Cluster.Spec.Upkeep.Drain).Pods(ctx, name)
		if err != nil {
			return reply, err
		}
		reply.Told = leaveTold(d, pods)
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
			return reply, fmt.Errorf("%w: %s is still a member of etcd, which it must leave first", agent.ErrRefused, name)
		}
		if err := rm.confirmGone(ctx, d); err != nil {
			return reply, err
		}
		// Half of it would bar the caller from asking again.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveEndDeadline)
		defer cancel()
		return reply, rm.removeNode(ctx, db, d)
	}
	return reply, fmt.Errorf("the step %q %s: run the same bootstrap on all servers", r.Step, unknownLeaveStep)
}

// unknownLeaveStep is in the error of every release for a step that it does not know. Callers
// recognise that error by its text, because it has no status code of its own.
const unknownLeaveStep = "of a leave is unknown here"

// leaveTold says what a leave does, in its order, and what it risks.
func leaveTold(d departure, pods []plan.Pod) []string {
	told := []string{fmt.Sprintf("%s, a %s, leaves the cluster.", d.who(), d.gone.Role)}
	told = append(told, drain.DescribeDrain(d.gone.Member.Name, pods)...)
	if d.gone.Role == member.ControlPlane {
		told = append(told, "Its Elastic IPs are withdrawn and removed from lo.")
	}
	told = append(told, d.told()...)
	told = append(told, "kubeadm reset stops everything that still runs here.",
		"Its node in Kubernetes, its place in the directory and its certificate are deleted. It stays out until bootstrap reset --yes and a reboot.")
	if d.gone.Role == member.ControlPlane {
		told = append(told, "DANGER: its disk has the keys of all CAs until that reset.")
	}
	return told
}

// Standing tells a caller whether it was removed.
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
