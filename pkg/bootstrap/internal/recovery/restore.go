package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// StepLife is in the journal once this server has no data of an earlier life of etcd in use.
func StepLife(l election.Life) string { return fmt.Sprintf("life-%d-data", l.Number) }

// StepLifeDone is there once it has nothing more to do for that restore.
func StepLifeDone(l election.Life) string { return fmt.Sprintf("life-%d-done", l.Number) }

// StepRebuild is there once a new server has begun to restore: it may have an etcd, and be no node.
const StepRebuild = "rebuild"

func asideFor(l election.Life) string { return fmt.Sprintf("before-restore-%d", l.Number) }

// OrderTimeout is how long a control plane stays stopped before it has the order ended.
const OrderTimeout = 2 * time.Minute

// KeysTimeout is how long a control plane asks the others for keys while the restorer is not visible.
const KeysTimeout = 5 * time.Minute

// Controller has this server follow what the vote on restores decides.
type Controller struct {
	*session.Session
	hands      seam.Restorer
	etcd       seam.EtcdData
	journal    seam.Journal
	kubernetes restoreAPI
	encryption seam.Encryption
	upgrades   seam.Upgrades
	rebuilder  *rebuilder
	ordered    chan struct{}

	resumed election.RestoreSlot // in which the kubelet was last started
	stopped time.Time
	doing   string // as status says it
	since   time.Time
	halted  uint64 // for this life
	unaware uint64 // its etcd joined this life before the agent learned of it

	compared time.Time // kubeadm-config, with what runs
}

// Restore is an operator's order.
func (l *Controller) Restore(ctx context.Context, yes bool, o agent.RestoreOrder) ([]string, error) {
	if !l.Connected.Load() {
		return nil, fmt.Errorf("this server is in phase %s, and reaches no others yet: %w", l.Board.Read().Phase, agent.ErrNotReady)
	}
	defer session.Wake(l.ordered)
	return l.Fabric.Restore.Order(ctx, o, yes)
}

// Restoring says whether this server is done with the last restore, and what it does.
func (l *Controller) Restoring() (done bool, doing string) {
	s := l.Board.Read()
	if !l.Connected.Load() {
		return false, s.Waiting
	}
	state, err := l.Fabric.Restore.State()
	return err == nil && !state.Stopped && (state.Life.Number == 0 || l.journal.Done(StepLifeDone(state.Life))), s.Restore
}

// holds says that the data of etcd is not to be touched by others now.
func (l *Controller) holds() bool {
	done, _ := l.Restoring()
	return !done
}

// Run looks at the decision anew before each step: a later order may take over from a
// restore that does not work.
func (l *Controller) Run(ctx context.Context) error {
	for {
		doing, err := l.step(ctx)
		if errors.Is(err, ErrAdopted) {
			return err
		}
		l.Publish(doing, err)
		pause := session.MaxRetryDelay
		if doing != "" {
			pause = session.StatusTimeout
		}
		select {
		case <-ctx.Done():
			return nil
		case <-l.ordered:
		case <-time.After(pause):
		}
	}
}

func (l *Controller) Publish(doing string, err error) {
	if doing != l.doing {
		l.doing, l.since = doing, l.Now()
	}
	if doing != "" {
		doing += " (since " + session.FormatTime(l.since) + ")"
	}
	if err != nil {
		doing += ": " + err.Error()
	}
	if !session.EqualIgnoringTimes(doing, l.Board.Read().Restore) {
		l.Log.Info("restore", "state", cmp.Or(doing, "done"))
		l.Board.Update(func(s *member.Status) { s.Restore = doing })
	}
}

func (l *Controller) step(ctx context.Context) (doing string, err error) {
	s, err := l.Fabric.Restore.State()
	if err != nil {
		return "it has no vote on restores", err
	}
	l.Directory.ObserveGeneration(s.Life.Generation())
	plane := l.journal.Done(session.StepControlPlane) && l.HasNode()
	if s.Stopped && l.journal.Done(session.StepControlPlane) {
		return l.awaitDecision(ctx)
	}
	if !l.stopped.IsZero() {
		l.stopped = time.Time{}
		l.Board.Update(func(s *member.Status) { s.Restore = "" })
	}
	if life := s.Life; life.Number > 0 && !l.journal.Done(StepLifeDone(life)) {
		if doing, err = l.enter(ctx, life, plane); doing != "" {
			return doing, err
		}
	}
	if plane && s.Kept > 0 && l.resumed != s.Slot() {
		if err := l.kubernetes.Resume(ctx); err != nil {
			return "an order has ended without a restore, and etcd starts again", err
		}
	}
	l.resumed = s.Slot()
	if plane {
		if err := l.repairConfiguration(ctx); err != nil {
			l.Log.Debug("comparing kubeadm-config with this control plane", "error", err) // the API server may be down for hours
		}
	}
	return "", nil
}

// enter does this server's part of a restore, and says nothing when that is done.
func (l *Controller) enter(ctx context.Context, life election.Life, plane bool) (doing string, err error) {
	switch {
	case life.Inst == l.Self.Inst:
		doing, err = l.restore(ctx, life)
	case plane:
		doing, err = l.Rejoin(ctx, life)
	case l.journal.Done(StepRebuild):
		doing, err = life.Name+" has restored etcd after this server began to; run bootstrap reset --yes here and reboot", l.halt(ctx, life)
	}
	if doing != "" {
		return doing, err
	}
	err = errors.Join(l.journal.Finish(StepLife(life)), l.journal.Finish(StepLifeDone(life)))
	if err == nil && life.Inst == l.Self.Inst { // elsewhere an order may be under way
		err = l.hands.Discard()
	}
	if err != nil {
		return "it notes that the restore is done", err
	}
	return "", nil
}

// halt stops what runs of an earlier life. The kubelet's check keeps it down.
func (l *Controller) halt(ctx context.Context, life election.Life) (err error) {
	if l.halted != life.Number {
		if err = l.hands.Stop(ctx); err == nil {
			l.halted = life.Number
		}
	}
	return err
}

func (l *Controller) awaitDecision(ctx context.Context) (doing string, err error) {
	if l.stopped.IsZero() {
		l.stopped = time.Now()
	}
	if time.Since(l.stopped) >= OrderTimeout {
		_, err = l.Fabric.Restore.Order(ctx, agent.RestoreOrder{Cancel: true}, true)
	}
	return fmt.Sprintf("its etcd is stopped for an order to restore; an order that is not decided ends after %s, or by bootstrap restore --cancel", OrderTimeout), err
}

// restore is the part of the server that was decided.
func (l *Controller) restore(ctx context.Context, life election.Life) (doing string, err error) {
	if !l.HasNode() {
		if err := l.rebuilder.adopt(ctx, life); err != nil {
			return "it takes the cluster's keys from the snapshot", err
		}
		if problem := l.Board.Read().Problem; problem != "" {
			err = errors.New(problem)
		}
		return "it restores etcd and builds a control plane around it", err
	}
	if !l.journal.Done(StepLife(life)) {
		if l.Board.Read().Restore == "" {
			l.Publish("it restores the data of etcd", nil)
		}
		if err := l.rebuilder.restoreData(ctx, life); err != nil {
			return "it cannot restore the data of etcd; mend this, or run bootstrap restore again with another --from", err
		}
	}
	if err := l.kubernetes.Resume(ctx); err != nil {
		return "etcd is restored, and the kubelet starts", err
	}
	if l.kubernetes.Healthy(ctx) != nil {
		return "etcd is restored, and the API server starts; if that takes minutes, see crictl ps -a", nil
	}
	if err := l.reconcile(ctx, life); err != nil {
		return "the API server answers, and kubeadm-config is being updated", err
	}
	if err := l.rebuilder.HandOver(ctx, life); err != nil || !l.Directory.Serves(life.Generation()) {
		return "the API server answers, and the directory is rebuilt", err
	}
	return "", nil
}

// Rejoin is the part of another control plane. Its data stays in place until the restore has
// worked: it may be needed for the next try. etcdRepair then has it join.
func (l *Controller) Rejoin(ctx context.Context, life election.Life) (doing string, err error) {
	if l.unaware == life.Number || l.halted != life.Number && l.joinedUnaware(ctx, life) {
		l.unaware = life.Number // a restart of etcd during the wait must not stop the control plane
		return l.catchUpKeys(ctx, life)
	}
	doing = fmt.Sprintf("%s has restored etcd without this server. It keeps its kubelet down, and joins anew by itself once it reaches a control plane that works; if that takes minutes, see docs/restore.md", life.Name)
	if err := l.halt(ctx, life); err != nil {
		return doing, err
	}
	d := l.Fence.Decree()
	if !l.Directory.Serves(life.Generation()) {
		if l.Board.Read().Restore == "" || !l.IsControlPlane() {
			return doing, nil // said first: asking the dead takes long
		}
		return doing, l.Registration.ClaimAgain(ctx, d)
	}
	if err = l.takeKeys(ctx, l.ControlPlanes(d)); err == nil {
		err = l.hands.SetAside(ctx, asideFor(life))
	}
	if err != nil {
		return doing, err
	}
	return "", nil
}

// catchUpKeys is for an API server that already serves the restored data, possibly without the
// keys for it. The wait has a limit: this may be the last control plane, or the others may be
// waiting for keys too.
func (l *Controller) catchUpKeys(ctx context.Context, life election.Life) (doing string, err error) {
	doing = "it is fetching the Secrets encryption keys from another control plane"
	var from []agent.Peer
	restorerVisible := false
	for _, p := range l.ControlPlanes(election.Decree{}) {
		if p.Inst == life.Inst {
			from, restorerVisible = slices.Insert(from, 0, p), true
		} else if l.etcd.Ask(ctx, p.Address)[0].Revision >= life.Revision() { // others have the keys of the former data
			from = append(from, p)
		}
	}
	if err = l.takeKeys(ctx, from); err == nil {
		return "", nil
	}
	if restorerVisible || l.doing != doing || l.Now().Sub(l.since) < KeysTimeout {
		return doing, err
	}
	l.Log.Warn("no control plane has sent the Secrets encryption keys, so this one keeps its own; once the others are back, run bootstrap rotate encryption --yes", "error", err)
	return "", nil
}

// joinedUnaware says that this member is of a life that its agent had not heard of.
func (l *Controller) joinedUnaware(ctx context.Context, life election.Life) bool {
	at := l.Self.Node.Private
	own := l.etcd.Ask(ctx, at)[0]
	if own.Down || own.Revision > 0 {
		return own.Revision >= life.Revision()
	}
	restored := l.etcd.Ask(ctx, life.Address)[0]
	return restored.Revision >= life.Revision() && slices.ContainsFunc(restored.Voters, func(v member.EtcdVoter) bool { return v.Address == at })
}

// takeKeys gives the API server the keys of Secrets that the restored data needs.
func (l *Controller) takeKeys(ctx context.Context, from []agent.Peer) error {
	own, _, foreign := l.encryption.EncryptionKeys()
	if foreign != nil { // muster does not manage them
		return nil
	}
	return session.CallFirst(ctx, from, func(ctx context.Context, p agent.Peer) error {
		if s, err := l.Fabric.Calls.Status(ctx, p); err != nil || s.Phase != member.Ready || s.Restore != "" {
			return cmp.Or(err, fmt.Errorf("%s is not ready", s.Name))
		}
		keys, err := l.FetchKeys(ctx, p)
		if err != nil {
			return err
		}
		return l.adoptKeys(ctx, own, keys)
	})
}
