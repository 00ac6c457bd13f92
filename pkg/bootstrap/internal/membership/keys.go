package membership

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

// How often a member asks for keys: while they change, and else.
const keysSoon, KeySyncInterval = 2 * time.Second, time.Minute

// KeyManager has this member use the keys that the others use. On control planes it also takes
// a change of them from step to step.
type KeyManager struct {
	*session.Session
	door    *JoinPolicy
	begun   chan struct{}
	revoked string // digest of the list that was last stored

	stepping sync.Mutex
	looked   bool // at the keys of all members, since the agent started
}

// Run goes on until ctx ends.
func (k *KeyManager) Run(ctx context.Context) error {
	for pause := keysSoon; ; {
		soon, err := k.fetch(ctx)
		if k.IsControlPlane() && k.Fence.Decree().Phase == election.PhaseSealed {
			due, failed := k.advance(ctx)
			soon, err = soon || due, failed // other control planes may be off
		}
		if err != nil {
			k.Log.Debug("keeping up with the members' keys", "error", err)
		}
		switch {
		case soon || k.Fence.Decree().Phase != election.PhaseSealed:
			pause = keysSoon + time.Duration(len(k.Fabric.Gossip.Peers()))*10*time.Millisecond
		case err != nil:
			pause = min(2*pause, KeySyncInterval)
		default:
			pause = KeySyncInterval
		}
		select {
		case <-ctx.Done():
			return nil
		case <-k.begun:
		case <-time.After(pause):
		}
	}
}

// planes are also those that were last listed: who slept through a change sees none in gossip.
func (k *KeyManager) planes() []agent.Peer {
	planes := k.ControlPlanes(k.Fence.Decree())
	for _, m := range k.Fabric.Restore.Members() {
		if p := (agent.Peer{Inst: m.Inst, Address: m.Address}); m.Role == member.ControlPlane && m.Inst != k.Self.Inst && !slices.Contains(planes, p) {
			if !k.IsControlPlane() {
				p.Inst = "" // it may have been reinstalled; the lineage tells the cluster from an impostor
			}
			planes = append(planes, p)
		}
	}
	return planes
}

// fetch asks one control plane; a control plane asks all, as any may have begun a change.
func (k *KeyManager) fetch(ctx context.Context) (soon bool, err error) {
	keys, planes := k.Fabric.Keys, k.planes()
	ask := func(ctx context.Context, p agent.Peer) error {
		again, err := k.fetchFrom(ctx, p)
		soon = soon || again
		return err
	}
	if k.IsControlPlane() {
		for _, p := range planes {
			_ = session.CallFirst(ctx, []agent.Peer{p}, ask) // advance says whom a change waits for
		}
	} else {
		err = session.CallFirst(ctx, planes, ask)
	}
	// A server that slept through a new CA is refused, or knows no control plane by its certificate.
	var unknown x509.UnknownAuthorityError
	if keys.Stale() || errors.As(err, &unknown) || err != nil && keys.State().Rotates {
		err = k.Registration.Certify(ctx, k.Fence.Decree(), planes)
		soon = soon || err == nil
	}
	return soon || keys.State().Step != member.KeysSettled, err
}

func (k *KeyManager) fetchFrom(ctx context.Context, p agent.Peer) (soon bool, err error) {
	keys, knocker := k.Fabric.Keys, k.Registration.Enroller
	request := agent.KeysRequest{Has: keys.State(), Revoked: k.revoked, TPM: knocker.Endorsement(ctx, false).Hash()}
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
	// A TPM may take longer than one call may.
	return reply.Soon || reply.WantsTPM && knocker.Endorsement(context.WithoutCancel(ctx), true) != nil, err
}

// change tells the journal.
func (k *KeyManager) change(do func() error) error {
	if err := do(); err != nil {
		k.Log.Warn("the members' keys stay as they were", "error", err)
		return err
	}
	s := k.Fabric.Keys.State()
	k.Log.Info("the members' keys", "serial", s.Serial, "closed", s.Closed, "ca", s.CA+1, "step", s.Step)
	return nil
}

// advance does the next step, if all members are ready for it.
func (k *KeyManager) advance(ctx context.Context) (due bool, err error) {
	k.stepping.Lock()
	defer k.stepping.Unlock()
	v, err := k.door.view(ctx, MaxViewAge)
	if err != nil || !k.Fabric.Trust.CanSign() || k.Fabric.Keys.Stale() {
		return false, errors.Join(err, errors.New("this control plane has no directory or agent CA yet"))
	}
	if i := slices.IndexFunc(v.Records, func(m member.Record) bool { return m.Inst == k.Self.Inst }); v.closed && i >= 0 && v.Records[i].TPM == "" {
		if own := k.Registration.Enroller.Endorsement(ctx, true); own != nil {
			err = k.Directory.DB.RecordTPM(ctx, k.Self.Inst, own.Hash())
		}
	}
	keys := v.keys(k.Fabric.Keys.State())
	if k.door.ahead.Swap(false) {
		k.looked = false
	}
	if err != nil || k.looked && !keys.Due() {
		k.door.waiting.Store(nil)
		return false, err
	}
	if err := k.look(ctx, &keys, v); err != nil {
		return false, err
	}
	next, waits := keys.Next()
	if k.looked = true; keys.Own.Rotates && keys.PlanesAgree() {
		k.door.agreed.Store(int64(keys.Own.CA))
	}
	if k.door.waiting.Store(&waits); next == keys.Own {
		return keys.Due(), nil
	}
	return true, k.change(func() error { return k.Fabric.Keys.Advance(next) })
}

// look asks the members where that matters.
func (k *KeyManager) look(ctx context.Context, keys *door.Keys, v *doorView) error {
	rows, err := k.Directory.Members(ctx)
	ready := slices.DeleteFunc(rows, func(m member.Member) bool { return m.Role != member.ControlPlane || m.Phase != member.Ready })
	keys.Forming = len(ready) < min(2, v.Spec.Servers.ControlPlanes) && (v.Founded.IsZero() || k.Now().Sub(v.Founded) < door.FoundingTime)
	restores, _ := k.Fabric.Restore.State() // else status says so
	keys.Restored = restores.Life.Number > 0
	keys.InSight = func(inst string) bool { _, visible := k.Absences.Silence(inst, k.Now()); return visible }
	if err != nil || k.looked && keys.Own.Step == member.KeysSettled {
		return err
	}
	return k.askMembers(ctx, keys)
}

func (k *KeyManager) askMembers(ctx context.Context, keys *door.Keys) error {
	all, err := k.MemberStatuses(ctx)
	keys.Others = slices.DeleteFunc(all, func(s member.Status) bool { return s.Inst == k.Self.Inst })
	return err
}

// RotateAgentCA weighs an operator's order to replace the agent CA, and begins it with yes.
func (k *KeyManager) RotateAgentCA(ctx context.Context, yes bool) ([]string, error) {
	if k.Board.Read().Role == member.Worker {
		return nil, ErrOnWorker
	}
	k.stepping.Lock()
	defer k.stepping.Unlock()
	directory := k.Directory
	v, err := k.door.view(ctx, 0)
	if err != nil {
		return nil, err
	}
	if yes { // two control planes must not each make one
		turn, err := directory.AcquireTurn(ctx, "agent CA")
		if err == nil && !turn.Granted {
			err = fmt.Errorf("it is the turn of %s, which joins, leaves or renews certificates; try again in some minutes: %w", directory.NameOf(ctx, turn.Holder), agent.ErrNotReady)
		}
		if err != nil {
			return nil, err
		}
		defer directory.ReleaseTurn(ctx, turn)
	}
	keys := v.keys(k.Fabric.Keys.State())
	if err := k.askMembers(ctx, &keys); err != nil {
		return nil, err
	}
	next, refused := keys.Rotate()
	if refused != "" {
		return nil, fmt.Errorf("%w: %s", agent.ErrRefused, refused)
	}
	told := []string{
		"All members get certificates of a new agent CA, and then stop trusting the old one. Behind a closed door gossip gets a new key, too.",
		"This takes a few minutes; bootstrap status shows how far it is. Kubernetes is not touched. Workers that are off follow when they are back.",
		"Afterwards run bootstrap snapshot: the workers refuse a new server that restores an earlier one.",
		"DANGER: from then on no control plane can run an agent of an earlier release.",
	}
	if !yes {
		return told, nil
	}
	k.Log.Warn("an operator's act", "act", "rotate agent-ca")
	defer session.Wake(k.begun)
	return told, k.change(func() error { return k.Fabric.Keys.Advance(next) })
}
