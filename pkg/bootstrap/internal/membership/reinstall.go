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

// succeed is for a claim that failed: where a member of the same hardware has the name,
// which found says, it gives its place to the caller, or err says what keeps it.
func (rm *Remover) succeed(ctx context.Context, db seam.Directory, from agent.Caller, r agent.RoleRequest) (found bool, err error) {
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
	c.Silent, c.InSight = rm.Absences.Silence(old.Inst, rm.Now())
	if wait := c.waitsFor(); wait != "" { // without a question to etcd
		return true, fmt.Errorf("%s: %w", wait, agent.ErrNotReady)
	}
	if c.Etcd, err = rm.etcd.EtcdMembers(ctx); err != nil {
		return true, fmt.Errorf("it gets that place automatically once etcd answers here: %w: %w", err, agent.ErrNotReady)
	}
	if wait := c.waitsFor(); wait != "" {
		return true, fmt.Errorf("%s: %w", wait, agent.ErrNotReady)
	}
	err = rm.replaceInTurn(ctx, db, old.Inst)
	if err != nil {
		err = fmt.Errorf("it gets that place automatically: %w", err)
	}
	return true, err
}

// replaceInTurn takes a former life out. It has the turn to join meanwhile: nobody
// else changes etcd's members, and no other control plane does the same, whose last
// steps could meet the new one.
func (rm *Remover) replaceInTurn(ctx context.Context, db seam.Directory, inst string) error {
	turn, err := rm.Directory.AcquireTurn(ctx, "replacing "+inst)
	if err != nil {
		return err
	}
	if !turn.Granted {
		return fmt.Errorf("%s is joining, and the members of etcd change one at a time; try again in some minutes: %w", rm.Directory.NameOf(ctx, turn.Holder), agent.ErrNotReady)
	}
	defer rm.Directory.ReleaseTurn(ctx, turn)
	d, err := rm.departureOf(ctx, db, inst)
	if err != nil {
		return err
	}
	rm.Log.Warn("a former life of a server is replaced", "name", d.gone.Member.Name, "inst", inst)
	if err := rm.removeEtcd(ctx, d); err != nil {
		return err
	}
	return rm.removeNode(ctx, db, d)
}

// reinstalled is what a control plane knows when a server claims the name of a member
// with the same hardware: it was reinstalled, or says so.
type reinstalled struct {
	By    string        // as in the cluster file
	After time.Duration // 0: door.ReplaceAfter
	Old   member.Member
	// At is the address that the new instance reports, From the one that it calls from.
	At, From netip.Addr
	InSight  bool              // gossip sees the former instance
	Silent   time.Duration     // how long it has been out of sight, as seen from here
	Etcd     []plan.EtcdMember // as it is now
}

// waitsFor says why the new instance does not get the place yet; "" when it does.
func (s reinstalled) waitsFor() string {
	after := cmp.Or(s.After, door.ReplaceAfter)
	byHand := "bootstrap replace " + s.Old.Name + " on a control plane gives it that place"
	switch {
	case s.InSight:
		return fmt.Sprintf("the previous instance (%s) is still visible at %s: two servers have the same hardware ID, or this one was cloned; power one off", s.Old.Inst, s.Old.Address)
	case s.By == cluster.ReplaceOperator:
		return byHand
	case s.At != s.Old.Address || s.From != s.Old.Address:
		return fmt.Sprintf("its address was %s, but now it is %s and calls come from %s, so it is not replaced automatically; %s", s.Old.Address, s.At, s.From, byHand)
	case s.Silent < after:
		return fmt.Sprintf("it gets that place automatically once the previous instance (%s) has not been visible for %s, now %s; to do it now: %s", s.Old.Inst, after, s.Silent.Truncate(time.Second), byHand)
	}
	var ill []string
	for _, m := range s.Etcd {
		own := m.Name == s.Old.Name || m.Name == "" && m.Address == s.Old.Address
		switch {
		case own && m.Healthy:
			return fmt.Sprintf("etcd of the previous instance still answers at %s, so it is not gone", m.Address)
		case !own && (!m.Healthy || m.Learner):
			ill = append(ill, cmp.Or(m.Name, m.Address.String()))
		}
	}
	if len(ill) > 0 {
		return "it gets that place automatically once all other members of etcd are healthy; not yet: " + strings.Join(ill, ", ")
	}
	return ""
}
