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

// encryptionServer gives the keys of Secrets to control planes that join, and exchanges
// them when an operator says so.
type encryptionServer struct {
	*session.Session
	encryption seam.Encryption

	setting sync.Mutex // one exchange of this server's keys at a time
	turning sync.Mutex // and one look at those of all
	known   map[string]encryption.Keys
	rewrite rewriting
	lived   uint64      // the number of restores when rewrite began
	others  atomic.Bool // another control plane does the steps, and rewrite may be out of date
}

// sumOf names keys to those who may not see them.
func sumOf(keys encryption.Keys) (string, error) {
	if keys.None() {
		return "", nil
	}
	data, err := keys.Configuration()
	return fmt.Sprintf("%x", sha256.Sum256(data)), err
}

// life is the number of restores so far. It is an error while this server takes part in one, because
// the restore decides which keys the server needs.
func (s *encryptionServer) life() (uint64, error) {
	vote, err := s.Fabric.Restore.State()
	if err == nil && (vote.Stopped || s.Board.Read().Restore != "") {
		err = fmt.Errorf("%s is taking part in a restore of etcd; run the command again when bootstrap status no longer shows it: %w", s.Self.Node.Name, agent.ErrNotReady)
	}
	return vote.Life.Number, err
}

// controlPlane refuses callers that are none.
func (s *encryptionServer) controlPlane(ctx context.Context, from agent.Caller) (member.Member, error) {
	row, err := s.Directory.Member(ctx, from)
	if err != nil {
		return row, err
	}
	if row.Role != member.ControlPlane {
		return row, fmt.Errorf("the directory says that %s is a %s; the keys of Secrets go to control planes only: %w", row.Name, row.Role, agent.ErrRefused)
	}
	return row, s.Directory.CheckCurrent(ctx) // a directory that was given up may call others so
}

// Encryption tells another control plane how this one's API server encrypts Secrets, and
// seals the keys to it where it asks for them.
func (s *encryptionServer) Encryption(ctx context.Context, from agent.Caller, r agent.EncryptionRequest) (agent.EncryptionReply, error) {
	row, err := s.controlPlane(ctx, from)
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
		s.Log.Info("keys of Secrets handed over", "to", row.Name, "keys", keys)
	}
	return reply, err
}

// state is how this server's API server encrypts Secrets.
func (s *encryptionServer) state(ctx context.Context) (agent.EncryptionReply, encryption.Keys, error) {
	var reply agent.EncryptionReply
	if _, err := s.life(); err != nil {
		return reply, encryption.Keys{}, err
	}
	keys, serves, err := s.encryption.EncryptionKeys()
	if err != nil {
		return reply, keys, err
	}
	reply.Serves = serves
	if reply.Sum, err = sumOf(keys); err != nil {
		return reply, keys, err
	}
	if reply.Receiver, err = s.Fabric.Trust.Receiver(); err != nil {
		return reply, keys, err
	}
	if serves {
		if reply.Loaded, err = s.encryption.EncryptionLoaded(ctx); err != nil {
			s.Log.Debug("which keys of Secrets the API server has", "error", err)
		}
	}
	return reply, keys, nil
}

// SetEncryption takes other keys from a control plane that exchanges them.
func (s *encryptionServer) SetEncryption(ctx context.Context, from agent.Caller, r agent.NewEncryption) error {
	if _, err := s.controlPlane(ctx, from); err != nil {
		return err
	}
	keys, err := session.OpenKeys(s.Fabric.Trust, r.Sealed)
	if err != nil {
		return err
	}
	s.others.Store(true)
	return s.set(ctx, keys, r.Was)
}

// set replaces the keys of this server, if they still are what was seen. So an exchange
// that somebody else went on with does no harm any more.
func (s *encryptionServer) set(ctx context.Context, keys encryption.Keys, was string) error {
	s.setting.Lock()
	defer s.setting.Unlock()
	if _, err := s.life(); err != nil {
		return err
	}
	have, _, err := s.encryption.EncryptionKeys()
	if err != nil {
		return err
	}
	sum, err := sumOf(have)
	switch {
	case err != nil:
		return err
	case sum != was:
		return fmt.Errorf("the keys of Secrets on %s have changed meanwhile; look again: %w", s.Self.Node.Name, agent.ErrNotReady)
	case !keys.Reads(have.Writes()):
		return fmt.Errorf("%s encrypts Secrets with the key %s, which the new ones lack: %w", s.Self.Node.Name, have.Writes(), agent.ErrRefused)
	}
	if err := s.encryption.SetEncryptionKeys(ctx, keys); err != nil {
		return err
	}
	s.Log.Warn("keys of Secrets", "before", have, "now", keys)
	return nil
}
