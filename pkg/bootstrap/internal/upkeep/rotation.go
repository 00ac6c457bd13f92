package upkeep

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/member"
)

const (
	// rotationWork bounds one look in a turn, which another takes over after three minutes.
	rotationWork = 100 * time.Second
	// rewriteWork is how long Secrets are rewritten before it is said how far that is.
	rewriteWork = 10 * time.Second
)

// Rotation is what one look at the keys of Secrets came to.
type Rotation struct {
	// Step is what was done, or would be; empty while something has to come first.
	Step encryption.Step `json:"step,omitempty"`
	// State says so in a sentence.
	State string `json:"state"`
	// Done says that every API server has one key, with which every Secret is encrypted.
	Done bool `json:"done"`
}

// rewriting is how far the Secrets are written anew with a key. It is not kept: one that
// has the key already is not written again.
type rewriting struct {
	key, next string
	written   int
	left      int
	done      bool
}

// keyHolder is a control plane with the keys of its API server.
type keyHolder struct {
	member.Member
	agent.EncryptionReply
	keys encryption.Keys
}

// RotateEncryption does one step of exchanging the key with which API servers encrypt
// Secrets: whoever asks again until it is done finishes what anybody began. begin makes a
// new key where nothing is under way; without yes it only looks.
func (s *encryptionServer) RotateEncryption(ctx context.Context, yes, begin bool) (Rotation, error) {
	s.turning.Lock()
	defer s.turning.Unlock()
	ctx, cancel := context.WithTimeout(ctx, rotationWork)
	defer cancel()
	db, err := s.Directory.Open()
	if err != nil {
		return Rotation{}, fmt.Errorf("run it on a control plane: %w", err)
	}
	if err := s.Directory.CheckCurrent(ctx); err != nil {
		return Rotation{}, err
	}
	if yes { // nobody joins with keys that change meanwhile
		turn, err := s.Directory.AcquireTurn(ctx, "encryption")
		if err != nil {
			return Rotation{}, err
		}
		if !turn.Granted {
			return Rotation{State: fmt.Sprintf("It is the turn of %s, which joins, leaves or renews certificates; this is next.", s.Directory.NameOf(ctx, turn.Holder))}, nil
		}
		defer s.Directory.ReleaseTurn(ctx, turn)
	}
	holders, err := s.keyHolders(ctx, db)
	if err != nil {
		return Rotation{}, err
	}
	var keys []encryption.Keys
	for _, h := range holders {
		keys = append(keys, h.keys)
	}
	if !yes {
		return Rotation{State: outlook(keys)}, nil
	}
	if late := notLoaded(holders); len(late) > 0 {
		return Rotation{State: fmt.Sprintf("The API server of %s has not loaded its keys yet; it looks for them every minute.", strings.Join(late, ", "))}, nil
	}
	if begin && !encryption.UnderWay(keys) {
		return s.beginRotation(ctx, holders)
	}
	return s.rotate(ctx, holders, keys)
}

// outlook says what a rotation would do.
func outlook(keys []encryption.Keys) string {
	switch {
	case encryption.UnderWay(keys):
		return "A rotation was begun and is not over: it would be finished."
	case keys[0].None():
		return "Secrets are not encrypted in etcd: every API server would get a key, for which it starts anew, one after the other, and then every Secret would be encrypted."
	}
	return fmt.Sprintf("Secrets are encrypted with the key %s: every API server would get a new one, every Secret would be encrypted with that, and the former key would be deleted.", keys[0].Writes())
}

// notLoaded names those whose API server does not run with the keys that they have.
func notLoaded(holders []keyHolder) (names []string) {
	for _, h := range holders {
		if !h.Loaded {
			names = append(names, h.Name)
		}
	}
	return names
}

// keyHolders asks every control plane that has an API server, this one first. All must
// answer: one that is not asked could not read what the others write later.
func (s *encryptionServer) keyHolders(ctx context.Context, db seam.Directory) ([]keyHolder, error) {
	rows, err := db.Members(ctx)
	if err != nil {
		return nil, err
	}
	own := keyHolder{Member: member.Member{Inst: s.Self.Inst, Name: s.Self.Node.Name}}
	if own.EncryptionReply, own.keys, err = s.state(ctx); err == nil {
		err = s.remember(own.keys)
	}
	if err != nil {
		return nil, err
	}
	holders := []keyHolder{own}
	var missing []string
	for _, m := range rows {
		if m.Role != member.ControlPlane || m.Inst == s.Self.Inst {
			continue
		}
		h := keyHolder{Member: m}
		if err := s.askKeys(ctx, &h); err != nil {
			missing = append(missing, fmt.Sprintf("%s (%v)", m.Name, err))
		} else if h.Serves { // else it gets them when it joins
			holders = append(holders, h)
		}
	}
	if len(missing) > 0 {
		return nil, fmt.Errorf("every control plane has to take part, and these do not: %s. Start them, or remove those that are gone for good (bootstrap remove), and run the command again: %w",
			strings.Join(missing, "; "), agent.ErrNotReady)
	}
	return holders, nil
}

// askKeys asks one for its state, and for its keys where nobody else has the same.
func (s *encryptionServer) askKeys(ctx context.Context, h *keyHolder) (err error) {
	const each = 15 * time.Second
	ctx, cancel := context.WithTimeout(ctx, each)
	defer cancel()
	at := agent.Peer{Inst: h.Inst, Address: h.Address}
	h.EncryptionReply, err = s.Fabric.Calls.Encryption(ctx, at, agent.EncryptionRequest{})
	if err != nil || h.Sum == "" {
		return err
	}
	var there bool
	if h.keys, there = s.known[h.Sum]; there {
		return nil
	}
	public, err := s.Fabric.Trust.Receiver()
	if err != nil {
		return err
	}
	reply, err := s.Fabric.Calls.Encryption(ctx, at, agent.EncryptionRequest{PublicKey: public})
	if err != nil {
		return err
	}
	if h.keys, err = session.OpenKeys(s.Fabric.Trust, reply.Sealed); err != nil {
		return err
	}
	return s.remember(h.keys)
}

func (s *encryptionServer) remember(keys encryption.Keys) error {
	sum, err := sumOf(keys)
	if s.known == nil {
		s.known = map[string]encryption.Keys{}
	}
	s.known[sum] = keys
	return err
}

// beginRotation gives this server a new key, which only decrypts: the others get it next.
func (s *encryptionServer) beginRotation(ctx context.Context, holders []keyHolder) (Rotation, error) {
	keys := holders[0].keys.Add()
	s.Log.Warn("an operator's act", "act", "rotate encryption", "keys", keys)
	s.rewrite = rewriting{}
	return Rotation{Step: encryption.Spread, State: "There is a new key, which every API server gets to know."}, s.give(ctx, holders[0], keys)
}

// rotate does the next step, where all API servers run with what they have.
func (s *encryptionServer) rotate(ctx context.Context, holders []keyHolder, keys []encryption.Keys) (Rotation, error) {
	life, err := s.life()
	if err != nil {
		return Rotation{}, err
	}
	if s.others.Swap(false) || life != s.lived { // a restore brings back Secrets with former keys
		s.rewrite, s.lived = rewriting{}, life
	}
	rewritten := ""
	if s.rewrite.done {
		rewritten = s.rewrite.key
	}
	step, next := encryption.Next(keys, rewritten)
	if step == encryption.Spread || step == encryption.Switch || step == encryption.Settled {
		s.rewrite = rewriting{} // an API server may have written with a former key since
	}
	r := Rotation{Step: step}
	switch step {
	case encryption.Settled:
		s.known = nil // former keys have no place in memory either
		r.Done, r.State = true, fmt.Sprintf("Every Secret is encrypted with the key %s, which all API servers have.", keys[0].Writes())
		return r, nil
	case encryption.Rewrite:
		err := s.rewriteSecrets(ctx, keys[0].Writes())
		r.State = fmt.Sprintf("%d Secrets are encrypted with the new key, %d are left.", s.rewrite.written, s.rewrite.left)
		return r, err
	case encryption.Spread:
		r.State = "Every API server gets to know the new key."
	case encryption.Switch:
		r.State = "Every API server encrypts with the new key from now on."
	case encryption.Forget:
		r.State = "The former key is deleted."
	}
	// Who keeps its keys is given them first: it has to know that others change theirs.
	for _, keeps := range []bool{true, false} {
		for i, h := range holders {
			if next[i].Equal(keys[i]) != keeps || keeps && h.Inst == s.Self.Inst {
				continue
			}
			if err := s.give(ctx, h, next[i]); err != nil {
				return r, fmt.Errorf("%s did not take its keys; run the command again: %w", h.Name, err)
			}
			if keys[i].None() { // its API server starts anew: the others wait for it
				r.State = fmt.Sprintf("The API server of %s starts anew, with a key.", h.Name)
				return r, nil
			}
		}
	}
	return r, nil
}

// give replaces the keys of one control plane.
func (s *encryptionServer) give(ctx context.Context, h keyHolder, keys encryption.Keys) error {
	if err := s.remember(keys); err != nil {
		return err
	}
	if h.Inst == s.Self.Inst {
		return s.set(ctx, keys, h.Sum)
	}
	plain, err := keys.Configuration()
	if err != nil {
		return err
	}
	sealed, err := s.Fabric.Trust.Seal(h.Receiver, plain)
	if err != nil {
		return err
	}
	return s.Fabric.Calls.SetEncryption(ctx, agent.Peer{Inst: h.Inst, Address: h.Address}, agent.NewEncryption{Sealed: sealed, Was: h.Sum})
}

// rewriteSecrets goes on for a while.
func (s *encryptionServer) rewriteSecrets(ctx context.Context, key string) error {
	if s.rewrite.key != key {
		s.rewrite = rewriting{key: key}
	}
	for began := s.Now(); !s.rewrite.done && s.Now().Sub(began) < rewriteWork; {
		next, written, left, err := s.encryption.RewriteSecrets(ctx, s.rewrite.next)
		if err != nil {
			return fmt.Errorf("encrypting the Secrets with the new key; run the command again: %w", err)
		}
		s.rewrite.next, s.rewrite.left, s.rewrite.done = next, left, next == ""
		s.rewrite.written += written
	}
	return nil
}
