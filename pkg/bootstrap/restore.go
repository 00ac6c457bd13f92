package bootstrap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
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

// orderPatience is how long a control plane stays stopped before it has the order ended.
const orderPatience = 2 * time.Minute

// keysTimeout is how long a control plane asks the others for keys while the restorer is not visible.
const keysTimeout = 5 * time.Minute

// lives has this server follow what the vote on restores decides.
type lives struct {
	*session
	hands      Restorer
	etcd       EtcdData
	journal    Journal
	kubernetes restoreAPI
	encryption Encryption
	upgrades   Upgrades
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
func (l *lives) Restore(ctx context.Context, yes bool, o agent.RestoreOrder) ([]string, error) {
	if !l.connected.Load() {
		return nil, fmt.Errorf("this server is in phase %s, and reaches no others yet: %w", l.board.read().Phase, agent.ErrNotReady)
	}
	defer wake(l.ordered)
	return l.fabric.Restore.Order(ctx, o, yes)
}

// Restoring says whether this server is done with the last restore, and what it does.
func (l *lives) Restoring() (done bool, doing string) {
	s := l.board.read()
	if !l.connected.Load() {
		return false, s.Waiting
	}
	state, err := l.fabric.Restore.State()
	return err == nil && !state.Stopped && (state.Life.Number == 0 || l.journal.Done(StepLifeDone(state.Life))), s.Restore
}

// holds says that the data of etcd is not to be touched by others now.
func (l *lives) holds() bool {
	done, _ := l.Restoring()
	return !done
}

// follow looks at the decision anew before each step: a later order may take over from a
// restore that does not work.
func (l *lives) follow(ctx context.Context) error {
	for {
		doing, err := l.step(ctx)
		if errors.Is(err, errAdopted) {
			return err
		}
		l.tell(doing, err)
		pause := lastPause
		if doing != "" {
			pause = askEach
		}
		select {
		case <-ctx.Done():
			return nil
		case <-l.ordered:
		case <-time.After(pause):
		}
	}
}

func (l *lives) tell(doing string, err error) {
	if doing != l.doing {
		l.doing, l.since = doing, l.now()
	}
	if doing != "" {
		doing += " (since " + day(l.since) + ")"
	}
	if err != nil {
		doing += ": " + err.Error()
	}
	if !sameButTimes(doing, l.board.read().Restore) {
		l.log.Info("restore", "state", cmp.Or(doing, "done"))
		l.board.change(func(s *member.Status) { s.Restore = doing })
	}
}

func (l *lives) step(ctx context.Context) (doing string, err error) {
	s, err := l.fabric.Restore.State()
	if err != nil {
		return "it has no vote on restores", err
	}
	l.directory.heard(s.Life.Generation())
	plane := l.journal.Done(StepControlPlane) && l.hasNode()
	if s.Stopped && l.journal.Done(StepControlPlane) {
		return l.awaitDecision(ctx)
	}
	if !l.stopped.IsZero() {
		l.stopped = time.Time{}
		l.board.change(func(s *member.Status) { s.Restore = "" })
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
			l.log.Debug("comparing kubeadm-config with this control plane", "error", err) // the API server may be down for hours
		}
	}
	return "", nil
}

// enter does this server's part of a restore, and says nothing when that is done.
func (l *lives) enter(ctx context.Context, life election.Life, plane bool) (doing string, err error) {
	switch {
	case life.Inst == l.self.Inst:
		doing, err = l.restore(ctx, life)
	case plane:
		doing, err = l.yield(ctx, life)
	case l.journal.Done(StepRebuild):
		doing, err = life.Name+" has restored etcd after this server began to; run bootstrap reset --yes here and reboot", l.halt(ctx, life)
	}
	if doing != "" {
		return doing, err
	}
	err = errors.Join(l.journal.Finish(StepLife(life)), l.journal.Finish(StepLifeDone(life)))
	if err == nil && life.Inst == l.self.Inst { // elsewhere an order may be under way
		err = l.hands.Discard()
	}
	if err != nil {
		return "it notes that the restore is done", err
	}
	return "", nil
}

// halt stops what runs of an earlier life. The kubelet's check keeps it down.
func (l *lives) halt(ctx context.Context, life election.Life) (err error) {
	if l.halted != life.Number {
		if err = l.hands.Stop(ctx); err == nil {
			l.halted = life.Number
		}
	}
	return err
}

func (l *lives) awaitDecision(ctx context.Context) (doing string, err error) {
	if l.stopped.IsZero() {
		l.stopped = time.Now()
	}
	if time.Since(l.stopped) >= orderPatience {
		_, err = l.fabric.Restore.Order(ctx, agent.RestoreOrder{Cancel: true}, true)
	}
	return fmt.Sprintf("its etcd is stopped for an order to restore; an order that is not decided ends after %s, or by bootstrap restore --cancel", orderPatience), err
}

// restore is the part of the server that was decided.
func (l *lives) restore(ctx context.Context, life election.Life) (doing string, err error) {
	if !l.hasNode() {
		if err := l.rebuilder.adopt(ctx, life); err != nil {
			return "it takes the cluster's keys from the snapshot", err
		}
		if problem := l.board.read().Problem; problem != "" {
			err = errors.New(problem)
		}
		return "it restores etcd and builds a control plane around it", err
	}
	if !l.journal.Done(StepLife(life)) {
		if l.board.read().Restore == "" {
			l.tell("it restores the data of etcd", nil)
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
	if err := l.rebuilder.handOver(ctx, life); err != nil || !l.directory.serves(life.Generation()) {
		return "the API server answers, and the directory is rebuilt", err
	}
	return "", nil
}

// yield is the part of another control plane. Its data stays in place until the restore has
// worked: it may be needed for the next try. etcdRepair then has it join.
func (l *lives) yield(ctx context.Context, life election.Life) (doing string, err error) {
	if l.unaware == life.Number || l.halted != life.Number && l.joinedUnaware(ctx, life) {
		l.unaware = life.Number // a restart of etcd during the wait must not stop the control plane
		return l.catchUpKeys(ctx, life)
	}
	doing = fmt.Sprintf("%s has restored etcd without this server. It keeps its kubelet down, and joins anew by itself once it reaches a control plane that works; if that takes minutes, see docs/restore.md", life.Name)
	if err := l.halt(ctx, life); err != nil {
		return doing, err
	}
	d := l.fence.read()
	if !l.directory.serves(life.Generation()) {
		if l.board.read().Restore == "" || !l.isControlPlane() {
			return doing, nil // said first: asking the dead takes long
		}
		return doing, l.registration.claimAgain(ctx, d)
	}
	if err = l.takeKeys(ctx, l.controlPlanes(d)); err == nil {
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
func (l *lives) catchUpKeys(ctx context.Context, life election.Life) (doing string, err error) {
	doing = "it is fetching the Secrets encryption keys from another control plane"
	var from []agent.Peer
	restorerVisible := false
	for _, p := range l.controlPlanes(election.Decree{}) {
		if p.Inst == life.Inst {
			from, restorerVisible = slices.Insert(from, 0, p), true
		} else if l.etcd.Ask(ctx, p.Address)[0].Revision >= life.Revision() { // others have the keys of the former data
			from = append(from, p)
		}
	}
	if err = l.takeKeys(ctx, from); err == nil {
		return "", nil
	}
	if restorerVisible || l.doing != doing || l.now().Sub(l.since) < keysTimeout {
		return doing, err
	}
	l.log.Warn("no control plane has sent the Secrets encryption keys, so this one keeps its own; once the others are back, run bootstrap rotate encryption --yes", "error", err)
	return "", nil
}

// joinedUnaware says that this member is of a life that its agent had not heard of.
func (l *lives) joinedUnaware(ctx context.Context, life election.Life) bool {
	at := l.self.Node.Private
	own := l.etcd.Ask(ctx, at)[0]
	if own.Down || own.Revision > 0 {
		return own.Revision >= life.Revision()
	}
	restored := l.etcd.Ask(ctx, life.Address)[0]
	return restored.Revision >= life.Revision() && slices.ContainsFunc(restored.Voters, func(v member.EtcdVoter) bool { return v.Address == at })
}

// takeKeys gives the API server the keys of Secrets that the restored data needs.
func (l *lives) takeKeys(ctx context.Context, from []agent.Peer) error {
	own, _, foreign := l.encryption.EncryptionKeys()
	if foreign != nil { // muster does not manage them
		return nil
	}
	return askOne(ctx, from, func(ctx context.Context, p agent.Peer) error {
		if s, err := l.fabric.Calls.Status(ctx, p); err != nil || s.Phase != member.Ready || s.Restore != "" {
			return cmp.Or(err, fmt.Errorf("%s is not ready", s.Name))
		}
		keys, err := l.fetchKeys(ctx, p)
		if err != nil {
			return err
		}
		return l.adoptKeys(ctx, own, keys)
	})
}

// wake ends the pause of whoever listens, or its next one.
func wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
