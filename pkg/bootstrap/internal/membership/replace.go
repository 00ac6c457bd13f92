package membership

import (
	"context"
	"fmt"
	"strings"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/member"
)

// Replace describes the removal of a failed member in favour of a new server with the same name, and
// performs it if yes is set. It removes the etcd member, then the Node, and finally the row and
// certificate, so that the name becomes available only when nothing of the old server remains. Every
// step is idempotent, so repeating the command resumes an interrupted run.
func (rm *Remover) Replace(ctx context.Context, yes bool, name string) ([]string, error) {
	db, err := rm.Directory.Open()
	if err != nil {
		return nil, err
	}
	d, err := rm.departureOf(ctx, db, name)
	m := d.removal.Member
	for _, p := range rm.Fabric.Gossip.Peers() {
		if m.Inst != "" && p.Inst == m.Inst {
			return nil, fmt.Errorf("%w: %s (%s, instance %s) is still reachable: power it off first, and wait until bootstrap status shows it as unreachable", agent.ErrRefused, m.Name, m.Address, m.Inst)
		}
	}
	if d.etcd.Healthy { // a network partition may affect only gossip
		return nil, fmt.Errorf("%w: etcd on %s (%s) is still responding: power off that server first", agent.ErrRefused, m.Name, m.Address)
	}
	if err != nil {
		return nil, err
	}
	lines := describeReplacement(d)
	if !yes {
		return lines, nil
	}
	rm.Log.Warn("operator command", "act", "replace", "name", m.Name, "inst", m.Inst)
	return lines, rm.replaceInTurn(ctx, db, m.Inst)
}

// describeReplacement lists the effects and risks of a replacement.
func describeReplacement(d departure) []string {
	if d.removal.Role == member.NoRole {
		return []string{d.identity() + " was already removed. Its directory replica will be removed if it still exists. Its Node will not be changed."}
	}
	lines := []string{fmt.Sprintf("%s, a %s, will be removed: its Node and directory entry will be deleted, and its certificate revoked. A new server with the same name will then replace it automatically.", d.identity(), d.removal.Role)}
	lines = append(lines, d.describeVoters()...)
	return append(lines, fmt.Sprintf("DANGER: if the old %s is still running, its pods will keep running alongside their replacements. Make sure that it is powered off.", d.removal.Member.Name),
		"DANGER: the old disk still contains the server's data, including all CA keys if it was a control plane. Wipe the disk.")
}

// Remove describes the permanent removal of a member from the directory and the revocation of its
// certificate, and performs both if yes is set. It does not change Kubernetes, so a voting etcd member
// must be removed from etcd first.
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
		if err := rm.checkLeftEtcd(ctx, plan.Member.Name); err != nil {
			return nil, err
		}
	}
	lines := DescribeRemoval(plan)
	if !yes {
		return lines, nil
	}
	rm.Log.Warn("operator command", "act", "remove", "name", plan.Member.Name, "inst", plan.Member.Inst)
	_, err = db.Remove(ctx, plan.Member.Inst, true) // by instance: another server may have the name by now
	return lines, err
}

// etcdctl is the command prefix for managing members. It works on any control plane whose etcd is
// running.
const etcdctl = "kubectl -n kube-system exec etcd-%s -- etcdctl --cacert /etc/kubernetes/pki/etcd/ca.crt " +
	"--cert /etc/kubernetes/pki/etcd/healthcheck-client.crt --key /etc/kubernetes/pki/etcd/healthcheck-client.key member"

// checkLeftEtcd refuses to remove a voting etcd member. Its etcd certificates are issued by the
// Kubernetes CAs and would remain valid.
func (rm *Remover) checkLeftEtcd(ctx context.Context, name string) error {
	votes, err := rm.etcd.Promoted(ctx, name)
	if err != nil {
		return fmt.Errorf("cannot check whether %s is a voting etcd member: %w: %w", name, err, agent.ErrNotReady)
	}
	if votes {
		list := fmt.Sprintf(etcdctl, rm.Self.Node.Name)
		return fmt.Errorf("%w: %s is still a voting etcd member; look up its ID and remove it from etcd first: %s list; %s remove ID", agent.ErrRefused, name, list, list)
	}
	return nil
}

// DescribeRemoval lists the effects and risks of a removal.
func DescribeRemoval(plan member.Removal) []string {
	m := plan.Member
	var lines []string
	who := departure{removal: plan}.identity()
	if plan.Role == member.NoRole {
		lines = append(lines, who+" was already removed.")
	} else {
		lines = append(lines, fmt.Sprintf("%s, a %s, will be removed from the directory, and its certificate revoked. All running control planes will reject it within 5 seconds.", who, plan.Role))
	}
	if plan.Node != "" {
		lines = append(lines, fmt.Sprintf("The server's directory replica (%s) will be removed.", plan.Node))
	}
	lines = append(lines, fmt.Sprintf("Kubernetes will not be changed. To remove the Node, run: kubectl drain %s --ignore-daemonsets --delete-emptydir-data; kubectl delete node %s", m.Name, m.Name))
	if m.HW == member.UnknownHW {
		lines = append(lines, "DANGER: the server's directory entry was rebuilt from its Node and has no instance ID, so its certificate remains valid.")
	}
	if strings.Contains(plan.Node, "voter") && plan.Voters < 3 {
		lines = append(lines, fmt.Sprintf("DANGER: the number of directory voters will drop to %d. With fewer than three, the directory cannot tolerate a failure until another control plane joins.", plan.Voters))
	}
	if plan.Role == member.ControlPlane {
		lines = append(lines, "DANGER: the server's disk still contains all CA keys. Wipe the disk.")
	}
	if plan.Role != member.NoRole {
		lines = append(lines, "DANGER: this instance can never rejoin. To use the server again, reinstall it.")
	}
	return lines
}
