package etcdrestore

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

// StepLife is the journal step recording that this server no longer uses etcd data from before restore
// l.
func StepLife(l election.Life) string { return fmt.Sprintf("life-%d-data", l.Number) }

// StepLifeDone is the journal step recording that this server has finished its part of restore l.
func StepLifeDone(l election.Life) string { return fmt.Sprintf("life-%d-done", l.Number) }

// StepRebuild is the journal step recording that a new server has started a restore. Such a server may
// run etcd without being a node.
const StepRebuild = "rebuild"

func backupName(l election.Life) string { return fmt.Sprintf("before-restore-%d", l.Number) }

// OrderTimeout is how long a control plane stays stopped before it cancels an undecided restore
// request.
const OrderTimeout = 2 * time.Minute

// KeysTimeout is how long a control plane keeps requesting keys from the others while the restoring
// server is unreachable.
const KeysTimeout = 5 * time.Minute

// Progress is the outcome of one step of a restore.
type Progress struct {
	Pending  bool   // this server has more to do
	Activity string // what that is, for the status
}

func pending(activity string) Progress { return Progress{Pending: true, Activity: activity} }

// Controller carries out the result of the restore vote on this server.
type Controller struct {
	*session.Session
	restorer   seam.Restorer
	etcd       seam.EtcdData
	journal    seam.Journal
	kubernetes kubernetesAPI
	encryption seam.Encryption
	upgrades   seam.Upgrades
	publisher  seam.Publisher
	rebuilder  *Rebuilder
	ordered    chan struct{}

	resumed     election.RestoreSlot // the slot in which the kubelet was last started
	stoppedAt   time.Time            // when etcd was stopped for a restore request
	progress    Progress             // as last published
	since       time.Time            // when progress last changed
	halted      uint64               // the restore for which the control plane was stopped
	joinedEarly uint64               // the restore that etcd joined before the agent learned of it

	comparedAt time.Time // when kubeadm-config was last compared with this server
}

// Restore handles an operator's restore request. Without yes it is a dry run.
func (c *Controller) Restore(ctx context.Context, yes bool, o agent.RestoreOrder) ([]string, error) {
	if !c.Connected.Load() {
		return nil, fmt.Errorf("this server is in phase %s and is not connected to other servers yet: %w", c.Board.Read().Phase, agent.ErrNotReady)
	}
	defer session.Wake(c.ordered)
	return c.Fabric.Restore.Order(ctx, o, yes)
}

// Restoring reports whether this server has finished the latest restore, and what it is doing.
func (c *Controller) Restoring() (done bool, doing string) {
	s := c.Board.Read()
	if !c.Connected.Load() {
		return false, s.Waiting
	}
	state, err := c.Fabric.Restore.State()
	return err == nil && !state.Stopped && (state.Life.Number == 0 || c.journal.Done(StepLifeDone(state.Life))), s.Restore
}

// inProgress reports whether a restore is in progress, during which nothing else may modify etcd's
// data.
func (c *Controller) inProgress() bool {
	done, _ := c.Restoring()
	return !done
}

// Run follows the restore vote until ctx is cancelled. It rereads the decision before each step,
// because a later restore may supersede one that is failing.
func (c *Controller) Run(ctx context.Context) error {
	for {
		progress, err := c.step(ctx)
		if errors.Is(err, ErrAdopted) {
			return err
		}
		c.Publish(progress, err)
		pause := session.MaxRetryDelay
		if progress.Pending {
			pause = session.StatusTimeout
		}
		select {
		case <-ctx.Done():
			return nil
		case <-c.ordered:
		case <-time.After(pause):
		}
	}
}

// Publish shows the current activity and its error in the status, and logs changes.
func (c *Controller) Publish(progress Progress, err error) {
	if progress != c.progress {
		c.progress, c.since = progress, c.Now()
	}
	text := ""
	if progress.Pending {
		text = progress.Activity + " (since " + session.FormatTime(c.since) + ")"
	}
	if err != nil {
		text += ": " + err.Error()
	}
	if !session.EqualIgnoringTimes(text, c.Board.Read().Restore) {
		c.Log.Info("restore", "state", cmp.Or(text, "done"))
		c.Board.Update(func(s *member.Status) { s.Reported.Restoring, s.Restore = progress.Pending, text })
	}
}

func (c *Controller) step(ctx context.Context) (progress Progress, err error) {
	s, err := c.Fabric.Restore.State()
	if err != nil {
		return pending("cannot read the state of the restore vote"), err
	}
	c.Directory.ObserveGeneration(s.Life.Generation())
	controlPlane := c.journal.Done(session.StepControlPlane) && c.HasNode()
	if s.Stopped && c.journal.Done(session.StepControlPlane) {
		return c.awaitDecision(ctx)
	}
	if !c.stoppedAt.IsZero() {
		c.stoppedAt = time.Time{}
		c.Board.Update(func(s *member.Status) { s.Reported.Restoring, s.Restore = false, "" })
	}
	if life := s.Life; life.Number > 0 && !c.journal.Done(StepLifeDone(life)) {
		if progress, err = c.advance(ctx, life, controlPlane); progress.Pending {
			return progress, err
		}
	}
	if controlPlane && s.Kept > 0 && c.resumed != s.Slot() {
		if err := c.kubernetes.Resume(ctx); err != nil {
			return pending("the restore request was cancelled or expired; restarting etcd"), err
		}
	}
	c.resumed = s.Slot()
	if controlPlane {
		if err := c.repairConfiguration(ctx); err != nil {
			c.Log.Debug("comparing kubeadm-config with this control plane", "error", err) // the API server may be down for hours
		}
	}
	return Progress{}, nil
}

// advance performs this server's part of a restore.
func (c *Controller) advance(ctx context.Context, life election.Life, controlPlane bool) (progress Progress, err error) {
	switch {
	case life.Inst == c.Self.Inst:
		progress, err = c.restore(ctx, life)
	case controlPlane:
		progress, err = c.Rejoin(ctx, life)
	case c.journal.Done(StepRebuild):
		progress, err = pending(life.Name+" restored etcd after this server had started its own restore; run bootstrap reset --yes on this server and reboot"), c.halt(ctx, life)
	}
	if progress.Pending {
		return progress, err
	}
	err = errors.Join(c.journal.Finish(StepLife(life)), c.journal.Finish(StepLifeDone(life)))
	if err == nil && life.Inst == c.Self.Inst { // on other servers a new restore request may be in progress
		err = c.restorer.Discard()
	}
	if err != nil {
		return pending("recording that the restore is complete"), err
	}
	return Progress{}, nil
}

// halt stops the control plane that predates the restore. The kubelet's startup check keeps it
// stopped.
func (c *Controller) halt(ctx context.Context, life election.Life) (err error) {
	if c.halted != life.Number {
		if err = c.restorer.Stop(ctx); err == nil {
			c.halted = life.Number
		}
	}
	return err
}

func (c *Controller) awaitDecision(ctx context.Context) (progress Progress, err error) {
	if c.stoppedAt.IsZero() {
		c.stoppedAt = time.Now()
	}
	if time.Since(c.stoppedAt) >= OrderTimeout {
		_, err = c.Fabric.Restore.Order(ctx, agent.RestoreOrder{Cancel: true}, true)
	}
	return pending(fmt.Sprintf("etcd is stopped for a restore request, which expires after %s unless it is approved; to cancel it, run bootstrap restore --cancel", OrderTimeout)), err
}

// restore performs the part of the server that was chosen to restore etcd.
func (c *Controller) restore(ctx context.Context, life election.Life) (progress Progress, err error) {
	if !c.HasNode() {
		if err := c.rebuilder.adopt(ctx, life); err != nil {
			return pending("loading the cluster's keys from the snapshot"), err
		}
		if problem := c.Board.Read().Problem; problem != "" {
			err = errors.New(problem)
		}
		return pending("restoring etcd and rebuilding the control plane"), err
	}
	if !c.journal.Done(StepLife(life)) {
		if !c.Board.Read().States().Restoring {
			c.Publish(pending("restoring etcd data"), nil)
		}
		if err := c.rebuilder.restoreData(ctx, life); err != nil {
			return pending("cannot restore etcd data; fix the error, or run bootstrap restore again with a different --from"), err
		}
	}
	if err := c.kubernetes.Resume(ctx); err != nil {
		return pending("etcd is restored; starting the kubelet"), err
	}
	if c.kubernetes.Healthy(ctx) != nil {
		return pending("etcd is restored; waiting for the API server to start (if this takes several minutes, see crictl ps -a)"), nil
	}
	if err := c.reconcile(ctx, life); err != nil {
		return pending("the API server is up; updating kubeadm-config"), err
	}
	if err := c.rebuilder.HandOver(ctx, life); err != nil || !c.Directory.Serves(life.Generation()) {
		return pending("the API server is up; rebuilding the directory"), err
	}
	return Progress{}, nil
}

// Rejoin performs the part of every other control plane. Its data stays in place until the restore has
// succeeded, because another attempt may need it. EtcdRepair then rejoins the member.
func (c *Controller) Rejoin(ctx context.Context, life election.Life) (progress Progress, err error) {
	if c.joinedEarly == life.Number || c.halted != life.Number && c.alreadyJoined(ctx, life) {
		c.joinedEarly = life.Number // a restart of etcd during the wait must not stop the control plane
		return c.catchUpKeys(ctx, life)
	}
	progress = pending(fmt.Sprintf("%s restored etcd without this server. The kubelet is stopped, and this server will rejoin automatically once it reaches a healthy control plane; if this takes several minutes, see docs/restore.md", life.Name))
	if err := c.halt(ctx, life); err != nil {
		return progress, err
	}
	d := c.Fence.Decree()
	if !c.Directory.Serves(life.Generation()) {
		if !c.Board.Read().States().Restoring || !c.IsControlPlane() {
			return progress, nil // publish the status first: calls to dead servers are slow
		}
		return progress, c.Registration.ClaimAgain(ctx, d)
	}
	if err = c.syncKeys(ctx, c.ControlPlanes(d)); err == nil {
		err = c.restorer.SetAside(ctx, backupName(life))
	}
	if err != nil {
		return progress, err
	}
	return Progress{}, nil
}

// catchUpKeys fetches the keys for an API server that already serves the restored data, possibly
// without being able to decrypt it. The wait is limited: this may be the last control plane, or the
// others may be waiting for keys too.
func (c *Controller) catchUpKeys(ctx context.Context, life election.Life) (progress Progress, err error) {
	progress = pending("fetching the Secrets encryption keys from another control plane")
	var from []agent.Peer
	restorerVisible := false
	for _, p := range c.ControlPlanes(election.Decree{}) {
		if p.Inst == life.Inst {
			from, restorerVisible = slices.Insert(from, 0, p), true
		} else if c.etcd.Ask(ctx, p.Address)[0].Revision >= life.Revision() { // the others have the keys for the old data
			from = append(from, p)
		}
	}
	if err = c.syncKeys(ctx, from); err == nil {
		return Progress{}, nil
	}
	if restorerVisible || c.progress != progress || c.Now().Sub(c.since) < KeysTimeout {
		return progress, err
	}
	c.Log.Warn("no control plane sent the Secrets encryption keys, so this server keeps its existing keys; once the other control planes are running, run bootstrap rotate encryption --yes", "error", err)
	return Progress{}, nil
}

// alreadyJoined reports whether this etcd member joined the restored cluster before its agent learned
// of the restore.
func (c *Controller) alreadyJoined(ctx context.Context, life election.Life) bool {
	at := c.Self.Node.Private
	own := c.etcd.Ask(ctx, at)[0]
	if own.Down || own.Revision > 0 {
		return own.Revision >= life.Revision()
	}
	restored := c.etcd.Ask(ctx, life.Address)[0]
	return restored.Revision >= life.Revision() && slices.ContainsFunc(restored.Voters, func(v member.EtcdVoter) bool { return v.Address == at })
}

// syncKeys gives the API server the Secrets encryption keys that the restored data needs.
func (c *Controller) syncKeys(ctx context.Context, from []agent.Peer) error {
	own, _, foreign := c.encryption.EncryptionKeys()
	if foreign != nil { // muster does not manage them
		return nil
	}
	return session.CallFirst(ctx, from, func(ctx context.Context, p agent.Peer) error {
		if s, err := c.Fabric.Calls.Status(ctx, p); err != nil || s.Phase != member.Ready || s.States().Restoring {
			return cmp.Or(err, fmt.Errorf("%s is not ready", s.Name))
		}
		keys, err := c.FetchKeys(ctx, p)
		if err != nil {
			return err
		}
		return c.adoptKeys(ctx, own, keys)
	})
}
