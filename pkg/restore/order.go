package restore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"filippo.io/age"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// Order says what a restore would do, and with yes has it decided. The sentences come with an
// error, too.
func (v *Voter) Order(ctx context.Context, o agent.RestoreOrder, yes bool) (told []string, err error) {
	if !v.ordering.TryLock() {
		return nil, errors.New("another restore command is running on this server; try again in a minute")
	}
	defer v.ordering.Unlock()
	defer func() { // no error: the order may be decided
		if left := v.Server.Discard(); left != nil {
			told = append(told, fmt.Sprintf("WARNING: a decrypted snapshot containing all Secrets remains on this disk and must be removed: %v", left))
		}
	}()
	a := attempt{Voter: v, notary: v.Server.Notary(), order: o}
	if a.survey, err = v.survey(ctx, a.notary, v.Members()); err != nil {
		return nil, err
	}
	if o.Cancel {
		return a.cancel(ctx, yes)
	}
	if a.told = a.list(v.Now()); a.own.Role == member.Worker {
		return a.told, errors.New("a worker cannot restore etcd: run the command on a control plane, or on a new server if no control plane remains")
	}
	if err = a.alive(a.order.From != ""); err == nil {
		err = a.open(ctx)
	}
	if checker, ok := v.Server.(Checker); ok && err == nil {
		err = checker.CheckRestore(a.life)
	}
	if err == nil {
		err = a.weigh(yes)
	}
	if err == nil && yes {
		err = a.restore(ctx)
	}
	return a.told, err
}

// attempt is one order on its way.
type attempt struct {
	*Voter
	survey
	notary Notary
	order  agent.RestoreOrder
	life   election.Life // that it asks for
	told   []string
}

func (a *attempt) say(format string, args ...any) {
	a.told = append(a.told, fmt.Sprintf(format, args...))
}

// open verifies what is to be restored. A new server has members and keys from it.
func (a *attempt) open(ctx context.Context) error {
	from, err := a.choose(a.order.From)
	if err != nil {
		return err
	}
	if !a.own.Node && a.order.Key == nil {
		return errors.New("this server is not a control plane yet and needs your age identity to decrypt a snapshot: add --key FILE")
	}
	a.life = election.Life{Inst: a.Self.Inst, Name: a.Self.Name, Address: a.Self.Address}
	if from == nil {
		a.say("%s will restore etcd from its own data.", a.Self.Name)
		a.say("DATA LOSS: writes that were not replicated to this server will be lost. If it was healthy until the outage, only the last few writes are affected.")
		return nil
	}
	one, err := a.Server.Open(ctx, *from, a.order.Key)
	if err != nil {
		return err
	}
	a.life.Snapshot, a.life.Number = one.SHA256, election.LifeOf(one.Revision)
	a.say("%s will restore etcd from %s.", a.Self.Name, one.Name())
	if a.told = append(a.told, a.loss(ctx, one.Snapshot)...); a.own.Node {
		return nil
	}
	a.notary = one.Notary
	a.say("The snapshot belongs to the cluster with CA %s.", one.Cluster)
	if a.survey, err = a.Voter.survey(ctx, a.notary, one.Members); err != nil {
		return err
	}
	return a.alive(a.order.From != "")
}

// weigh says who decides and who must be dead, and refuses an order that does not say the same.
func (a *attempt) weigh(yes bool) error {
	gone, err := a.replaced()
	if err != nil {
		return err
	}
	if a.life.Replaces = gone.Inst; gone.Inst != "" {
		a.say("This server will replace control plane %s (%s), which will be removed.", gone.Name, gone.Address)
	}
	a.say("Votes: %d of %d founding servers are reachable (%d required).", a.voters(), a.expected, election.Majority(a.expected))
	switch forced := a.order.Forced; {
	case a.hasMajority() && forced:
		return errors.New("a majority of the founding servers is reachable and can vote: use bootstrap restore instead")
	case !a.hasMajority() && !forced:
		return errors.New("not enough founding servers are reachable: power on more of them, or run bootstrap recover if they are permanently lost")
	case forced:
		a.say("DANGER: this restore skips the vote. If the missing servers are still running behind a network partition, they can also restore etcd.")
		if err := a.checkKey(); err != nil {
			return err
		}
	}
	return a.confirmDead(yes)
}

// confirmDead demands the operator's word that exactly the silent servers are off.
func (a *attempt) confirmDead(yes bool) error {
	var dead []string
	for _, m := range a.silent() {
		dead = append(dead, m.Name)
	}
	dead = slices.Compact(dead)
	named, names := slices.Compact(slices.Sorted(slices.Values(a.order.Dead))), strings.Join(dead, ",")
	switch {
	case len(dead) == 0 && len(named) > 0:
		return errors.New("all control planes are reachable: omit --confirm-dead")
	case len(dead) == 0:
		if !yes {
			a.say("To proceed, run this command again with --yes")
		}
		return nil
	case yes && slices.Equal(named, dead):
		a.say("You have confirmed that these servers are powered off: %s.", names)
		return nil
	}
	for _, m := range a.silent() {
		a.say("Power off %s (%s).", m.Name, m.Address)
	}
	a.say("If these servers are still running behind a network partition, they will form a second cluster with the same addresses and volumes, and any writes to that cluster will be lost.")
	for _, h := range a.answers {
		if slices.Contains(named, h.Name) && !slices.Contains(dead, h.Name) {
			return fmt.Errorf("--confirm-dead lists %s, which is still responding: check which servers you powered off; expected %s", h.Name, names)
		}
	}
	if (yes || len(named) > 0) && !slices.Equal(named, dead) {
		return fmt.Errorf("verify that these servers are powered off, then list exactly these names: --confirm-dead %s", names)
	}
	a.say("Then run this command again with --confirm-dead %s --yes", names)
	return nil
}

// checkKey demands an operator's key where the cluster knows one. On a new server it has opened
// the snapshot already.
func (a *attempt) checkKey() error {
	known := a.Spec.Upkeep.Snapshots.Recipients
	if !a.own.Node || len(known) == 0 {
		return nil
	}
	keys, _ := age.ParseIdentities(bytes.NewReader(a.order.Key)) // its error may show the key
	for _, k := range keys {
		if x, ok := k.(*age.X25519Identity); ok && slices.Contains(known, x.Recipient().String()) {
			return nil
		}
	}
	return errors.New("a restore without a vote requires an age identity that matches spec.upkeep.snapshots.recipients: add --key FILE")
}
