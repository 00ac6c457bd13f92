package membership

import (
	"context"
	"fmt"
	"strings"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/member"
)

// Replace weighs an operator's order to give the place of a member that is gone to
// the server that comes under its name, and carries it out with yes: its etcd
// leaves, its node is deleted, and last its row and its certificate go, so that
// the name is free only when nothing of the old server is left. Each step looks
// first, so the same order goes on where it was interrupted.
func (rm *Remover) Replace(ctx context.Context, yes bool, name string) ([]string, error) {
	db, err := rm.Directory.Open()
	if err != nil {
		return nil, err
	}
	d, err := rm.departureOf(ctx, db, name)
	m := d.gone.Member
	for _, p := range rm.Fabric.Gossip.Peers() {
		if m.Inst != "" && p.Inst == m.Inst {
			return nil, fmt.Errorf("%w: %s (%s, instance %s) is still visible: power it off first, and wait until it no longer answers in bootstrap status", agent.ErrRefused, m.Name, m.Address, m.Inst)
		}
	}
	if d.etcd.Healthy { // gossip alone may be cut
		return nil, fmt.Errorf("%w: the etcd of %s (%s) still answers: power that server off first", agent.ErrRefused, m.Name, m.Address)
	}
	if err != nil {
		return nil, err
	}
	told := replacementTold(d)
	if !yes {
		return told, nil
	}
	rm.Log.Warn("an operator's act", "act", "replace", "name", m.Name, "inst", m.Inst)
	return told, rm.replaceInTurn(ctx, db, m.Inst)
}

// replacementTold says what a replacement does and what it risks.
func replacementTold(d departure) []string {
	if d.gone.Role == member.NoRole {
		return []string{d.who() + " was already removed. Its copy of the directory is removed if it still exists; its node in Kubernetes is left alone."}
	}
	told := []string{fmt.Sprintf("%s, a %s, loses its node in Kubernetes, its place in the directory and its certificate. A new server with that name then gets the place automatically.", d.who(), d.gone.Role)}
	told = append(told, d.told()...)
	return append(told, fmt.Sprintf("DANGER: if the old %s still runs somewhere, its pods keep running beside their replacements. Make sure that it is off.", d.gone.Member.Name),
		"DANGER: the old disk still has its data, on a control plane the keys of all CAs: wipe it.")
}

// Remove weighs an operator's order to take a member out of the directory for
// ever and to revoke its certificate, and carries it out with yes. Kubernetes is
// not touched: a member whose etcd votes must leave etcd first.
func (rm *Remover) Remove(ctx context.Context, yes bool, name string) ([]string, error) {
	db, err := rm.Directory.Open()
	if err != nil {
		return nil, err
	}
	plan, err := db.Remove(ctx, name, false)
	if err != nil {
		return nil, err
	}
	if plan.Role == member.ControlPlane {
		if err := rm.leftEtcd(ctx, plan.Member.Name); err != nil {
			return nil, err
		}
	}
	told := DescribeRemoval(plan)
	if !yes {
		return told, nil
	}
	rm.Log.Warn("an operator's act", "act", "remove", "name", plan.Member.Name, "inst", plan.Member.Inst)
	_, err = db.Remove(ctx, plan.Member.Inst, true) // whom it told of, whoever has the name by now
	return told, err
}

// etcdctl runs on any control plane whose etcd is up.
const etcdctl = "kubectl -n kube-system exec etcd-%s -- etcdctl --cacert /etc/kubernetes/pki/etcd/ca.crt " +
	"--cert /etc/kubernetes/pki/etcd/healthcheck-client.crt --key /etc/kubernetes/pki/etcd/healthcheck-client.key member"

// leftEtcd refuses to remove a member whose etcd votes: its certificates for etcd
// are Kubernetes' and would go on to be good.
func (rm *Remover) leftEtcd(ctx context.Context, name string) error {
	votes, err := rm.etcd.Promoted(ctx, name)
	if err != nil {
		return fmt.Errorf("whether %s is a voting member of etcd is not known here: %w: %w", name, err, agent.ErrNotReady)
	}
	if votes {
		list := fmt.Sprintf(etcdctl, rm.Self.Node.Name)
		return fmt.Errorf("%w: %s is still a voting member of etcd; remove it from there first, with its ID from the list: %s list; %s remove ID", agent.ErrRefused, name, list, list)
	}
	return nil
}

// DescribeRemoval says what a removal does and what it risks.
func DescribeRemoval(plan member.Removal) []string {
	m := plan.Member
	var told []string
	who := departure{gone: plan}.who()
	if plan.Role == member.NoRole {
		told = append(told, who+" was already removed.")
	} else {
		told = append(told, fmt.Sprintf("%s, a %s, loses its place in the directory and its certificate. All running control planes reject it within 5 seconds.", who, plan.Role))
	}
	if plan.Node != "" {
		told = append(told, fmt.Sprintf("Its copy of the directory, a %s, is removed.", plan.Node))
	}
	told = append(told, fmt.Sprintf("Kubernetes is not touched. To remove its node there: kubectl drain %s --ignore-daemonsets --delete-emptydir-data; kubectl delete node %s", m.Name, m.Name))
	if m.HW == member.UnknownHW {
		told = append(told, "DANGER: its entry was rebuilt from its node in Kubernetes without its instance, so its certificate remains valid.")
	}
	if strings.Contains(plan.Node, "voter") && plan.Voters < 3 {
		told = append(told, fmt.Sprintf("DANGER: the directory is left with %d voters. With fewer than three, it stops when one of them is off, until another control plane joins.", plan.Voters))
	}
	if plan.Role == member.ControlPlane {
		told = append(told, "DANGER: its disk still has the keys of all the cluster's CAs: wipe it.")
	}
	if plan.Role != member.NoRole {
		told = append(told, "DANGER: this instance can never come back. To use the server again, reinstall it.")
	}
	return told
}
