package bootstrap

import (
	"fmt"
	"slices"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// Life describes this server's role in the cluster as recorded on its disk, which a reset would erase.
type Life struct {
	State   *election.State // nil if missing or corrupt
	Config  election.Config // from the cluster file
	Role    member.Role     // from the journal
	Made    bool            // the journal records that kubeadm created a node
	CAHash  string          // hash of /etc/kubernetes/pki/ca.crt, or "" if it is missing
	Removed bool            // the cluster has removed this instance
	Left    bool            // this instance has left the cluster
	Etcd    bool            // etcd data exists, so the member may be a voter even if the join is incomplete
}

// isActiveNode reports whether the cluster relies on this server's node. A missing or unreadable cluster
// file has no ID, and is not treated as that of a different cluster.
func (l Life) isActiveNode() bool {
	s := l.State
	if s == nil || s.SpecID != l.Config.SpecID && l.Config.SpecID != "" {
		return false
	}
	made := l.Made || l.Etcd && l.CAHash == s.Sealed.CAHash
	return s.IsSealed() && made && !l.Removed && !l.Left && !slices.Contains(s.VoidCAs(), l.CAHash)
}

// WeighReset returns a warning for each risk of resetting this server. If the reset requires force, the
// error wraps agent.ErrRefused and gives the reason.
func WeighReset(l Life, force bool) (danger []string, err error) {
	s := l.State
	switch {
	case l.isActiveNode() && l.Role != member.Worker:
		err = fmt.Errorf("%w: this server is a control plane node, and the cluster needs its etcd member: remove it with bootstrap leave; if it has already been removed, or you are destroying the cluster, run bootstrap reset --force", agent.ErrRefused)
		danger = append(danger, "DANGER: this server's etcd member is removed only if its API server is still responding. Otherwise the member stays in the etcd member list, and losing one more server may stop the cluster.",
			"DANGER: if this is the only control plane, the cluster is permanently lost, unless you restore it from an etcd snapshot on another server or in S3. A restore requires the age identity for one of spec.upkeep.snapshots.recipients, and discards all changes made since the snapshot (see docs/restore.md).")
	case l.isActiveNode():
		err = fmt.Errorf("%w: this server is a worker node in the cluster: remove it with bootstrap leave; if it has already been removed, or to skip the removal, run bootstrap reset --force", agent.ErrRefused)
		danger = append(danger, "DANGER: this server's pods are killed without warning, and its Node object remains in Kubernetes until you delete it.")
	case s != nil && !s.IsSealed() && !s.Superseded() && s.HoldsGo():
		err = fmt.Errorf("%w: this server was elected to create the first control plane, and no other server may do so; to elect another, run bootstrap reset --force on this server, then bootstrap supersede on another server", agent.ErrRefused)
		danger = append(danger, "DANGER: after the reset, the cluster cannot form until you supersede this server.")
	}
	if err != nil && force {
		err = nil
	}
	if s != nil && s.IsSealed() && s.SpecID != l.Config.SpecID && l.Config.SpecID != "" && (l.Made || l.Etcd) && !l.Removed && !l.Left {
		danger = append(danger, fmt.Sprintf("DANGER: this server was a node in another cluster (%s). If that cluster is still running, remove this server from it first.", s.SpecID))
	}
	if s != nil && !s.IsSealed() && len(s.Slots) > 0 {
		c := l.Config
		danger = append(danger, fmt.Sprintf("DANGER: this server's votes are lost, and it will vote again as a new instance. With %d servers and a quorum of %d, resetting, reinstalling or adding more than %d servers could create two clusters.", c.N, c.Q, max(2*c.Q-c.N-1, 0)))
	}
	return danger, err
}
