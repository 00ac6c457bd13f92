package joinpolicy

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/door"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// Intervals at which a member polls for keys: during a key change, and otherwise.
const fastKeySyncInterval, KeySyncInterval = 2 * time.Second, time.Minute

// KeyManager keeps this member's keys in sync with those of the other members. On control planes it
// also drives key changes from one step to the next.
type KeyManager struct {
	*session.Session
	policy          *Policy
	rotationStarted chan struct{}
	revoked         string // digest of the last stored revocation list

	stepMu   sync.Mutex
	surveyed bool // all members' keys have been checked since the agent started
}

// Run synchronises the keys until ctx is cancelled.
func (k *KeyManager) Run(ctx context.Context) error {
	for pause := fastKeySyncInterval; ; {
		soon, err := k.fetch(ctx)
		if k.IsControlPlane() && k.Fence.Decree().Phase == election.PhaseSealed {
			due, failed := k.advance(ctx)
			soon, err = soon || due, failed // ignore fetch errors: other control planes may be down
		}
		if err != nil {
			k.Log.Debug("cannot synchronise member keys", "error", err)
		}
		switch {
		case soon || k.Fence.Decree().Phase != election.PhaseSealed:
			pause = fastKeySyncInterval + time.Duration(len(k.Fabric.Gossip.Peers()))*10*time.Millisecond
		case err != nil:
			pause = min(2*pause, KeySyncInterval)
		default:
			pause = KeySyncInterval
		}
		select {
		case <-ctx.Done():
			return nil
		case <-k.rotationStarted:
		case <-time.After(pause):
		}
	}
}

// controlPlanePeers returns the control planes from gossip and from the last stored member list. A
// server that was down during a key change cannot see any of them in gossip.
func (k *KeyManager) controlPlanePeers() []agent.Peer {
	planes := k.ControlPlanes(k.Fence.Decree())
	for _, m := range k.Fabric.Restore.Members() {
		if p := (agent.Peer{Inst: m.Inst, Address: m.Address}); m.Role == member.ControlPlane && m.Inst != k.Self.Inst && !slices.Contains(planes, p) {
			if !k.IsControlPlane() {
				p.Inst = "" // it may have been reinstalled; the CA lineage still authenticates the cluster
			}
			planes = append(planes, p)
		}
	}
	return planes
}

// fetch gets the keys from one control plane. A control plane queries all the others, because any of
// them may have started a change.
func (k *KeyManager) fetch(ctx context.Context) (soon bool, err error) {
	keys, planes := k.Fabric.Keys, k.controlPlanePeers()
	ask := func(ctx context.Context, p agent.Peer) error {
		again, err := k.fetchFrom(ctx, p)
		soon = soon || again
		return err
	}
	if k.IsControlPlane() {
		for _, p := range planes {
			_ = session.CallFirst(ctx, []agent.Peer{p}, ask) // advance reports which members block a change
		}
	} else {
		err = session.CallFirst(ctx, planes, ask)
	}
	// A server that was down during a CA rotation is rejected, or cannot verify any control plane's
	// certificate.
	var unknown x509.UnknownAuthorityError
	if keys.Stale() || errors.As(err, &unknown) || err != nil && keys.State().Rotates {
		err = k.Registration.Certify(ctx, k.Fence.Decree(), planes)
		soon = soon || err == nil
	}
	return soon || keys.State().Step != member.KeysSettled, err
}

func (k *KeyManager) fetchFrom(ctx context.Context, p agent.Peer) (soon bool, err error) {
	keys, enroller := k.Fabric.Keys, k.Registration.Enroller
	request := agent.KeysRequest{Has: keys.State(), Revoked: k.revoked, TPM: enroller.Endorsement(ctx, false).Hash()}
	if request.PublicKey, err = k.Fabric.Trust.Receiver(); err != nil {
		return false, err
	}
	reply, err := k.Fabric.Calls.Keys(ctx, p, request)
	if err == nil && reply.Sealed != nil {
		var plain []byte
		if plain, err = k.Fabric.Trust.Open(reply.Sealed); err == nil {
			err = k.change(func() error { return keys.Import(plain) })
		}
	}
	if err == nil && reply.Revoked != nil {
		if err = keys.Revoke(reply.Revoked); err == nil {
			k.revoked = digest(reply.Revoked)
		}
	}
	// Reading the TPM may outlast the timeout of a single call.
	return reply.Soon || reply.WantsTPM && enroller.Endorsement(context.WithoutCancel(ctx), true) != nil, err
}

// change applies a key change and logs the result.
func (k *KeyManager) change(do func() error) error {
	if err := do(); err != nil {
		k.Log.Warn("cannot update member keys", "error", err)
		return err
	}
	s := k.Fabric.Keys.State()
	k.Log.Info("member keys updated", "serial", s.Serial, "closed", s.Closed, "ca", s.CA+1, "step", s.Step)
	return nil
}

// advance moves a key change to its next step, once all members are ready for it.
func (k *KeyManager) advance(ctx context.Context) (due bool, err error) {
	k.stepMu.Lock()
	defer k.stepMu.Unlock()
	v, err := k.policy.view(ctx, MaxViewAge)
	if err != nil || !k.Fabric.Trust.CanSign() || k.Fabric.Keys.Stale() {
		return false, errors.Join(err, errors.New("the directory or the agent CA is not available on this control plane yet"))
	}
	if i := slices.IndexFunc(v.Records, func(m member.Record) bool { return m.Inst == k.Self.Inst }); v.closed && i >= 0 && v.Records[i].TPM == "" {
		if own := k.Registration.Enroller.Endorsement(ctx, true); own != nil {
			err = k.Directory.DB.RecordTPM(ctx, k.Self.Inst, own.Hash())
		}
	}
	keys := v.keys(k.Fabric.Keys.State())
	if k.policy.ahead.Swap(false) {
		k.surveyed = false
	}
	if err != nil || k.surveyed && !keys.Due() {
		k.policy.waiting.Store(nil)
		return false, err
	}
	if err := k.survey(ctx, &keys, v); err != nil {
		return false, err
	}
	next, waits := keys.Next()
	if k.surveyed = true; keys.Own.Rotates && keys.PlanesAgree() {
		k.policy.agreed.Store(int64(keys.Own.CA))
	}
	if k.policy.waiting.Store(&waits); next == keys.Own {
		return keys.Due(), nil
	}
	return true, k.change(func() error { return k.Fabric.Keys.Advance(next) })
}

// survey fills in the cluster state that the next step depends on. It queries the members only when
// necessary.
func (k *KeyManager) survey(ctx context.Context, keys *door.Keys, v *policyView) error {
	rows, err := k.Directory.Members(ctx)
	ready := slices.DeleteFunc(rows, func(m member.Member) bool { return m.Role != member.ControlPlane || m.Phase != member.Ready })
	keys.Forming = len(ready) < min(2, v.Spec.Servers.ControlPlanes) && (v.Founded.IsZero() || k.Now().Sub(v.Founded) < door.FoundingTime)
	restores, _ := k.Fabric.Restore.State() // status reports any error
	keys.Restored = restores.Life.Number > 0
	keys.InSight = func(inst string) bool { _, visible := k.Absences.Silence(inst, k.Now()); return visible }
	if err != nil || k.surveyed && keys.Own.Step == member.KeysSettled {
		return err
	}
	return k.queryMembers(ctx, keys)
}

func (k *KeyManager) queryMembers(ctx context.Context, keys *door.Keys) error {
	all, err := k.MemberStatuses(ctx)
	keys.Others = slices.DeleteFunc(all, func(s member.Status) bool { return s.Inst == k.Self.Inst })
	return err
}

// RotateAgentCA describes a rotation of the agent CA, and starts it if yes is set.
func (k *KeyManager) RotateAgentCA(ctx context.Context, yes bool) ([]string, error) {
	if k.Board.Read().Role == member.Worker {
		return nil, ErrOnWorker
	}
	k.stepMu.Lock()
	defer k.stepMu.Unlock()
	directory := k.Directory
	v, err := k.policy.view(ctx, 0)
	if err != nil {
		return nil, err
	}
	if yes { // prevent two control planes from each creating a CA
		turn, err := directory.AcquireTurn(ctx, "agent CA")
		if err == nil && !turn.Granted {
			err = fmt.Errorf("%s holds the join turn (it is joining, leaving or renewing certificates); try again in a few minutes: %w", directory.NameOf(ctx, turn.Holder), agent.ErrNotReady)
		}
		if err != nil {
			return nil, err
		}
		defer directory.ReleaseTurn(ctx, turn)
	}
	keys := v.keys(k.Fabric.Keys.State())
	if err := k.queryMembers(ctx, &keys); err != nil {
		return nil, err
	}
	next, refused := keys.Rotate()
	if refused != "" {
		return nil, fmt.Errorf("%w: %s", agent.ErrRefused, refused)
	}
	lines := []string{
		"All members will get certificates from a new agent CA, and then stop trusting the old one. If the join policy is closed, the gossip key is also rotated.",
		"This takes a few minutes; run bootstrap status to see the progress. Kubernetes is not affected. Workers that are powered off will be updated when they come back online.",
		"Run bootstrap snapshot afterwards: workers will reject a new server that is restored from an older snapshot.",
		"DANGER: after the rotation, control planes can no longer run an older agent release.",
	}
	if !yes {
		return lines, nil
	}
	k.Log.Warn("operator command", "act", "rotate agent-ca")
	defer session.Wake(k.rotationStarted)
	return lines, k.change(func() error { return k.Fabric.Keys.Advance(next) })
}
