package membership

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/door"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// replaceReinstalled handles a failed role claim. found reports whether the name belongs to a member
// with the same hardware ID. If so, that member is removed to make way for the caller, or err explains
// what prevents this.
func (rm *Remover) replaceReinstalled(ctx context.Context, db seam.Directory, from agent.Caller, r agent.RoleRequest) (found bool, err error) {
	rows, err := db.Members(ctx)
	if err != nil {
		return false, err
	}
	var old member.Member
	for _, m := range rows {
		if m.Name == r.Name && m.HW == from.HW && m.Inst != from.Inst {
			old = m
		}
	}
	if old.Inst == "" {
		return false, nil
	}
	spec := rm.Cluster.Spec.Servers.Replace
	c := reinstalled{By: spec.By, After: spec.After, Old: old, At: r.Address, From: from.Address}
	c.Absent, c.Reachable = rm.Absences.Silence(old.Inst, rm.Now())
	if wait := c.waitsFor(); wait != "" { // check first without querying etcd
		return true, fmt.Errorf("%s: %w", wait, agent.ErrNotReady)
	}
	if c.Etcd, err = rm.etcd.EtcdMembers(ctx); err != nil {
		return true, fmt.Errorf("the previous instance will be replaced automatically once etcd is reachable: %w: %w", err, agent.ErrNotReady)
	}
	if wait := c.waitsFor(); wait != "" {
		return true, fmt.Errorf("%s: %w", wait, agent.ErrNotReady)
	}
	err = rm.replaceInTurn(ctx, db, old.Inst)
	if err != nil {
		err = fmt.Errorf("automatic replacement of the previous instance will be retried: %w", err)
	}
	return true, err
}

// replaceInTurn removes a server's previous instance. It holds the join turn meanwhile, so that etcd
// membership does not change concurrently, and no other control plane runs the same removal, whose
// last steps could hit the new instance.
func (rm *Remover) replaceInTurn(ctx context.Context, db seam.Directory, inst string) error {
	turn, err := rm.Directory.AcquireTurn(ctx, "replacing "+inst)
	if err != nil {
		return err
	}
	if !turn.Granted {
		return fmt.Errorf("%s is joining, and only one etcd membership change can run at a time; try again in a few minutes: %w", rm.Directory.NameOf(ctx, turn.Holder), agent.ErrNotReady)
	}
	defer rm.Directory.ReleaseTurn(ctx, turn)
	d, err := rm.departureOf(ctx, db, inst)
	if err != nil {
		return err
	}
	rm.Log.Warn("replacing the previous instance of a server", "name", d.removal.Member.Name, "inst", inst)
	if err := rm.removeEtcd(ctx, d); err != nil {
		return err
	}
	return rm.removeNode(ctx, db, d)
}

// reinstalled describes a server that claims the name of a member with the same hardware ID, and so
// appears to have been reinstalled.
type reinstalled struct {
	By    string        // spec.servers.replace.by
	After time.Duration // 0 means door.ReplaceAfter
	Old   member.Member
	// At is the address that the new instance reports, and From is the source address of its request.
	At, From  netip.Addr
	Reachable bool              // the previous instance is reachable by gossip
	Absent    time.Duration     // how long it has been unreachable from this server
	Etcd      []plan.EtcdMember // the current etcd members
}

// waitsFor returns the reason why the previous instance cannot be replaced yet, or "" if it can.
func (r reinstalled) waitsFor() string {
	after := cmp.Or(r.After, door.ReplaceAfter)
	manualStep := "run bootstrap replace " + r.Old.Name + " on a control plane"
	switch {
	case r.Reachable:
		return fmt.Sprintf("the previous instance (%s) is still reachable at %s: two servers have the same hardware ID, or this server was cloned; power off one of them", r.Old.Inst, r.Old.Address)
	case r.By == cluster.ReplaceOperator:
		return "to replace the previous instance, " + manualStep
	case r.At != r.Old.Address || r.From != r.Old.Address:
		return fmt.Sprintf("the previous instance will not be replaced automatically: its address was %s, but the new instance reports %s and connects from %s; %s", r.Old.Address, r.At, r.From, manualStep)
	case r.Absent < after:
		return fmt.Sprintf("the previous instance (%s) will be replaced automatically once it has been unreachable for %s (currently %s); to replace it now, %s", r.Old.Inst, after, r.Absent.Truncate(time.Second), manualStep)
	}
	var unhealthy []string
	for _, m := range r.Etcd {
		own := m.Name == r.Old.Name || m.Name == "" && m.Address == r.Old.Address
		switch {
		case own && m.Healthy:
			return fmt.Sprintf("the previous instance's etcd member is still responding at %s", m.Address)
		case !own && (!m.Healthy || m.Learner):
			unhealthy = append(unhealthy, cmp.Or(m.Name, m.Address.String()))
		}
	}
	if len(unhealthy) > 0 {
		return "the previous instance will be replaced automatically once all other etcd members are healthy; waiting for " + strings.Join(unhealthy, ", ")
	}
	return ""
}
