package upkeep

import (
	"context"
	"crypto/sha256"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/member"
)

// EncryptionServer sends the Secrets encryption keys to joining control planes, and rotates them at an
// operator's request.
type EncryptionServer struct {
	*session.Session
	encryption seam.Encryption

	keysMu           sync.Mutex                 // serialises changes to this server's keys
	rotationMu       sync.Mutex                 // serialises rotation steps
	known            map[string]encryption.Keys // by keysSum
	rewrite          rewriteProgress
	rewriteRestore   uint64      // the restore number when rewrite started
	rotatedElsewhere atomic.Bool // another control plane is driving the rotation, so rewrite may be stale
}

// keysSum identifies a set of keys without revealing them.
func keysSum(keys encryption.Keys) (string, error) {
	if keys.None() {
		return "", nil
	}
	data, err := keys.Configuration()
	return fmt.Sprintf("%x", sha256.Sum256(data)), err
}

// restoreNumber returns the number of restores so far. It fails while this server is taking part in
// one, because the restore determines which keys the server needs.
func (s *EncryptionServer) restoreNumber() (uint64, error) {
	vote, err := s.Fabric.Restore.State()
	if err == nil && (vote.Stopped || s.Board.Read().States().Restoring) {
		err = fmt.Errorf("%s is taking part in an etcd restore; run the command again when bootstrap status shows that it has finished: %w", s.Self.Node.Name, agent.ErrNotReady)
	}
	return vote.Life.Number, err
}

// requireControlPlane returns the caller's directory entry, or an error if the caller is not a control
// plane.
func (s *EncryptionServer) requireControlPlane(ctx context.Context, from agent.Caller) (member.Member, error) {
	row, err := s.Directory.Member(ctx, from)
	if err != nil {
		return row, err
	}
	if row.Role != member.ControlPlane {
		return row, fmt.Errorf("%s is listed as a %s in the directory; only control planes receive the Secrets encryption keys: %w", row.Name, row.Role, agent.ErrRefused)
	}
	return row, s.Directory.CheckCurrent(ctx) // an abandoned directory may list outdated roles
}

// Encryption reports this API server's encryption state to another control plane. If the request has a
// public key, the reply includes the keys, encrypted to it.
func (s *EncryptionServer) Encryption(ctx context.Context, from agent.Caller, r agent.EncryptionRequest) (agent.EncryptionReply, error) {
	row, err := s.requireControlPlane(ctx, from)
	if err != nil {
		return agent.EncryptionReply{}, err
	}
	reply, keys, err := s.state(ctx)
	if err != nil || len(r.PublicKey) == 0 || keys.None() {
		return reply, err
	}
	plain, err := keys.Configuration()
	if err != nil {
		return reply, err
	}
	if reply.Sealed, err = s.Fabric.Trust.Seal(r.PublicKey, plain); err == nil {
		s.Log.Info("sent the Secrets encryption keys", "to", row.Name, "keys", keys)
	}
	return reply, err
}

// state returns the encryption state and the keys of this server's API server.
func (s *EncryptionServer) state(ctx context.Context) (agent.EncryptionReply, encryption.Keys, error) {
	var reply agent.EncryptionReply
	if _, err := s.restoreNumber(); err != nil {
		return reply, encryption.Keys{}, err
	}
	keys, serves, err := s.encryption.EncryptionKeys()
	if err != nil {
		return reply, keys, err
	}
	reply.Serves = serves
	if reply.Sum, err = keysSum(keys); err != nil {
		return reply, keys, err
	}
	if reply.Receiver, err = s.Fabric.Trust.Receiver(); err != nil {
		return reply, keys, err
	}
	if serves {
		if reply.Loaded, err = s.encryption.EncryptionLoaded(ctx); err != nil {
			s.Log.Debug("checking which Secrets encryption keys the API server has loaded", "error", err)
		}
	}
	return reply, keys, nil
}

// SetEncryption accepts new keys from the control plane that is driving a rotation.
func (s *EncryptionServer) SetEncryption(ctx context.Context, from agent.Caller, r agent.NewEncryption) error {
	if _, err := s.requireControlPlane(ctx, from); err != nil {
		return err
	}
	keys, err := session.OpenKeys(s.Fabric.Trust, r.Sealed)
	if err != nil {
		return err
	}
	s.rotatedElsewhere.Store(true)
	return s.set(ctx, keys, r.Was)
}

// set replaces this server's keys if their sum is still was. This makes a stale request harmless after
// another control plane has continued the rotation.
func (s *EncryptionServer) set(ctx context.Context, keys encryption.Keys, was string) error {
	s.keysMu.Lock()
	defer s.keysMu.Unlock()
	if _, err := s.restoreNumber(); err != nil {
		return err
	}
	have, _, err := s.encryption.EncryptionKeys()
	if err != nil {
		return err
	}
	sum, err := keysSum(have)
	switch {
	case err != nil:
		return err
	case sum != was:
		return fmt.Errorf("the Secrets encryption keys on %s were changed concurrently; try again: %w", s.Self.Node.Name, agent.ErrNotReady)
	case !keys.Reads(have.Writes()):
		return fmt.Errorf("%s encrypts Secrets with key %s, which is missing from the new keys: %w", s.Self.Node.Name, have.Writes(), agent.ErrRefused)
	}
	if err := s.encryption.SetEncryptionKeys(ctx, keys); err != nil {
		return err
	}
	s.Log.Warn("changed the Secrets encryption keys", "old", have, "new", keys)
	return nil
}
