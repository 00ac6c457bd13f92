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
	// rotationStepTimeout bounds one step. Another control plane can take over the turn after three
	// minutes.
	rotationStepTimeout = 100 * time.Second
	// rewriteBatchDuration is how long Secrets are rewritten between progress reports.
	rewriteBatchDuration = 10 * time.Second
)

// Rotation is the result of one step in rotating the Secrets encryption key.
type Rotation struct {
	// Step is the step that was performed, or would be. It is empty while the rotation is waiting.
	Step encryption.Step `json:"step,omitempty"`
	// State describes the result in a sentence.
	State string `json:"state"`
	// Done is true when every API server has a single key, and every Secret is encrypted with it.
	Done bool `json:"done"`
}

// rewriteProgress tracks the re-encryption of Secrets with a key. It is not persisted, because a
// Secret that already uses the key is not written again.
type rewriteProgress struct {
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

// RotateEncryption performs one step of rotating the Secrets encryption key. Calling it until the
// result is Done finishes any rotation, wherever it was started. begin generates a new key unless a
// rotation is in progress. Without yes it is a dry run.
func (s *EncryptionServer) RotateEncryption(ctx context.Context, yes, begin bool) (Rotation, error) {
	s.rotationMu.Lock()
	defer s.rotationMu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, rotationStepTimeout)
	defer cancel()
	db, err := s.Directory.Open()
	if err != nil {
		return Rotation{}, fmt.Errorf("run this command on a control plane: %w", err)
	}
	if err := s.Directory.CheckCurrent(ctx); err != nil {
		return Rotation{}, err
	}
	if yes { // hold the turn, so that no control plane joins while the keys change
		turn, err := s.Directory.AcquireTurn(ctx, "encryption")
		if err != nil {
			return Rotation{}, err
		}
		if !turn.Granted {
			return Rotation{State: fmt.Sprintf("Waiting for %s, which is joining, leaving or renewing certificates.", s.Directory.NameOf(ctx, turn.Holder))}, nil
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
		return Rotation{State: describeRotation(keys)}, nil
	}
	if late := notLoaded(holders); len(late) > 0 {
		return Rotation{State: fmt.Sprintf("Waiting for the API server on %s to load the Secrets encryption keys; it checks for changes every minute.", strings.Join(late, ", "))}, nil
	}
	if begin && !encryption.UnderWay(keys) {
		return s.beginRotation(ctx, holders)
	}
	return s.rotate(ctx, holders, keys)
}

// describeRotation returns the text of a dry run.
func describeRotation(keys []encryption.Keys) string {
	switch {
	case encryption.UnderWay(keys):
		return "A rotation is in progress and would be completed."
	case keys[0].None():
		return "Secrets are not encrypted in etcd. Each API server would get a key and restart, one at a time, and then all Secrets would be encrypted."
	}
	return fmt.Sprintf("Secrets are encrypted with key %s. Each API server would get a new key, all Secrets would be re-encrypted with it, and the old key would be deleted.", keys[0].Writes())
}

// notLoaded returns the control planes whose API server has not loaded its current keys.
func notLoaded(holders []keyHolder) (names []string) {
	for _, h := range holders {
		if !h.Loaded {
			names = append(names, h.Name)
		}
	}
	return names
}

// keyHolders queries every control plane that has an API server, and lists this one first. All must
// respond: one that is skipped could not decrypt what the others write later.
func (s *EncryptionServer) keyHolders(ctx context.Context, db seam.Directory) ([]keyHolder, error) {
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
		if err := s.fetchKeys(ctx, &h); err != nil {
			missing = append(missing, fmt.Sprintf("%s (%v)", m.Name, err))
		} else if h.Serves { // otherwise it receives the keys when it joins
			holders = append(holders, h)
		}
	}
	if len(missing) > 0 {
		return nil, fmt.Errorf("all control planes must take part, but these are unavailable: %s. Start them, or remove any that are permanently gone (bootstrap remove), and run the command again: %w",
			strings.Join(missing, "; "), agent.ErrNotReady)
	}
	return holders, nil
}

// fetchKeys fills in the state of h, and fetches its keys unless they are already known.
func (s *EncryptionServer) fetchKeys(ctx context.Context, h *keyHolder) (err error) {
	const timeout = 15 * time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	peer := agent.Peer{Inst: h.Inst, Address: h.Address}
	h.EncryptionReply, err = s.Fabric.Calls.Encryption(ctx, peer, agent.EncryptionRequest{})
	if err != nil || h.Sum == "" {
		return err
	}
	var found bool
	if h.keys, found = s.known[h.Sum]; found {
		return nil
	}
	public, err := s.Fabric.Trust.Receiver()
	if err != nil {
		return err
	}
	reply, err := s.Fabric.Calls.Encryption(ctx, peer, agent.EncryptionRequest{PublicKey: public})
	if err != nil {
		return err
	}
	if h.keys, err = session.OpenKeys(s.Fabric.Trust, reply.Sealed); err != nil {
		return err
	}
	return s.remember(h.keys)
}

func (s *EncryptionServer) remember(keys encryption.Keys) error {
	sum, err := keysSum(keys)
	if s.known == nil {
		s.known = map[string]encryption.Keys{}
	}
	s.known[sum] = keys
	return err
}

// beginRotation adds a new, decrypt-only key on this server. The next step distributes it.
func (s *EncryptionServer) beginRotation(ctx context.Context, holders []keyHolder) (Rotation, error) {
	keys := holders[0].keys.Add()
	s.Log.Warn("operator command", "act", "rotate encryption", "keys", keys)
	s.rewrite = rewriteProgress{}
	return Rotation{Step: encryption.Spread, State: "Generated a new key; distributing it to all API servers."}, s.sendKeys(ctx, holders[0], keys)
}

// rotate performs the next step. All API servers must have loaded their current keys.
func (s *EncryptionServer) rotate(ctx context.Context, holders []keyHolder, keys []encryption.Keys) (Rotation, error) {
	restores, err := s.restoreNumber()
	if err != nil {
		return Rotation{}, err
	}
	if s.rotatedElsewhere.Swap(false) || restores != s.rewriteRestore { // a restore brings back Secrets encrypted with old keys
		s.rewrite, s.rewriteRestore = rewriteProgress{}, restores
	}
	rewritten := ""
	if s.rewrite.done {
		rewritten = s.rewrite.key
	}
	step, next := encryption.Next(keys, rewritten)
	if step == encryption.Spread || step == encryption.Switch || step == encryption.Settled {
		s.rewrite = rewriteProgress{} // an API server may have written with an old key since
	}
	r := Rotation{Step: step}
	switch step {
	case encryption.Settled:
		s.known = nil // drop the old keys from memory too
		r.Done, r.State = true, fmt.Sprintf("All Secrets are encrypted with key %s, and all API servers have this key.", keys[0].Writes())
		return r, nil
	case encryption.Rewrite:
		err := s.rewriteSecrets(ctx, keys[0].Writes())
		r.State = fmt.Sprintf("Encrypted %d Secrets with the new key; %d remaining.", s.rewrite.written, s.rewrite.left)
		return r, err
	case encryption.Spread:
		r.State = "Distributing the new key to all API servers."
	case encryption.Switch:
		r.State = "Switching all API servers to encrypt with the new key."
	case encryption.Forget:
		r.State = "Deleting the old key."
	}
	// Control planes whose keys do not change go first: they must learn that the others are changing.
	for _, unchanged := range []bool{true, false} {
		for i, h := range holders {
			if next[i].Equal(keys[i]) != unchanged || unchanged && h.Inst == s.Self.Inst {
				continue
			}
			if err := s.sendKeys(ctx, h, next[i]); err != nil {
				return r, fmt.Errorf("cannot update the keys on %s; run the command again: %w", h.Name, err)
			}
			if keys[i].None() { // its API server restarts, and the others must wait for it
				r.State = fmt.Sprintf("Restarting the API server on %s with an encryption key.", h.Name)
				return r, nil
			}
		}
	}
	return r, nil
}

// sendKeys replaces the keys of one control plane.
func (s *EncryptionServer) sendKeys(ctx context.Context, h keyHolder, keys encryption.Keys) error {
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

// rewriteSecrets continues re-encrypting Secrets for up to rewriteBatchDuration.
func (s *EncryptionServer) rewriteSecrets(ctx context.Context, key string) error {
	if s.rewrite.key != key {
		s.rewrite = rewriteProgress{key: key}
	}
	for began := s.Now(); !s.rewrite.done && s.Now().Sub(began) < rewriteBatchDuration; {
		next, written, left, err := s.encryption.RewriteSecrets(ctx, s.rewrite.next)
		if err != nil {
			return fmt.Errorf("cannot encrypt Secrets with the new key; run the command again: %w", err)
		}
		s.rewrite.next, s.rewrite.left, s.rewrite.done = next, left, next == ""
		s.rewrite.written += written
	}
	return nil
}
