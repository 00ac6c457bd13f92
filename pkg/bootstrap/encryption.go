package bootstrap

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/member"
)

// Encryption is that of Secrets by the API server of this server.
type Encryption interface {
	// EncryptionKeys are those in its file; serves says that there is an API server.
	EncryptionKeys() (keys encryption.Keys, serves bool, err error)
	// EncryptionLoaded says whether it runs with them, which takes it up to a minute.
	EncryptionLoaded(ctx context.Context) (bool, error)
	// SetEncryptionKeys gives it others. One that had none starts anew.
	SetEncryptionKeys(ctx context.Context, keys encryption.Keys) error
	// RewriteSecrets has it write a page of the Secrets anew, from a place on that the page
	// before named. left are those after it, and next is empty after the last.
	RewriteSecrets(ctx context.Context, from string) (next string, written, left int, err error)
}

// encryptionServer gives the keys of Secrets to control planes that join, and exchanges
// them when an operator says so.
type encryptionServer struct {
	*session
	encryption Encryption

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
	vote, err := s.fabric.Restore.State()
	if err == nil && (vote.Stopped || s.board.read().Restore != "") {
		err = fmt.Errorf("%s is taking part in a restore of etcd; run the command again when bootstrap status no longer shows it: %w", s.self.Node.Name, agent.ErrNotReady)
	}
	return vote.Life.Number, err
}

// controlPlane refuses callers that are none.
func (s *encryptionServer) controlPlane(ctx context.Context, from agent.Caller) (member.Member, error) {
	row, err := s.directory.row(ctx, from)
	if err != nil {
		return row, err
	}
	if row.Role != member.ControlPlane {
		return row, fmt.Errorf("the directory says that %s is a %s; the keys of Secrets go to control planes only: %w", row.Name, row.Role, agent.ErrRefused)
	}
	return row, s.directory.stands(ctx) // a directory that was given up may call others so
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
	if reply.Sealed, err = s.fabric.Trust.Seal(r.PublicKey, plain); err == nil {
		s.log.Info("keys of Secrets handed over", "to", row.Name, "keys", keys)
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
	if reply.Receiver, err = s.fabric.Trust.Receiver(); err != nil {
		return reply, keys, err
	}
	if serves {
		if reply.Loaded, err = s.encryption.EncryptionLoaded(ctx); err != nil {
			s.log.Debug("which keys of Secrets the API server has", "error", err)
		}
	}
	return reply, keys, nil
}

// SetEncryption takes other keys from a control plane that exchanges them.
func (s *encryptionServer) SetEncryption(ctx context.Context, from agent.Caller, r agent.NewEncryption) error {
	if _, err := s.controlPlane(ctx, from); err != nil {
		return err
	}
	keys, err := openKeys(s.fabric.Trust, r.Sealed)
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
		return fmt.Errorf("the keys of Secrets on %s have changed meanwhile; look again: %w", s.self.Node.Name, agent.ErrNotReady)
	case !keys.Reads(have.Writes()):
		return fmt.Errorf("%s encrypts Secrets with the key %s, which the new ones lack: %w", s.self.Node.Name, have.Writes(), agent.ErrRefused)
	}
	if err := s.encryption.SetEncryptionKeys(ctx, keys); err != nil {
		return err
	}
	s.log.Warn("keys of Secrets", "before", have, "now", keys)
	return nil
}

func openKeys(t Trust, sealed []byte) (encryption.Keys, error) {
	plain, err := t.Open(sealed)
	if err != nil {
		return encryption.Keys{}, fmt.Errorf("opening the keys of Secrets: %w", err)
	}
	keys, err := encryption.Parse(plain)
	if err != nil {
		err = fmt.Errorf("reading the keys of Secrets that another control plane sent: %w", err)
	}
	return keys, err
}

// encryptionKeys gets the keys of Secrets for an API server that is about to join, from
// the control plane that gave the token. It has the turn to join, in which nobody
// exchanges them.
func (n *nodeBuilder) encryptionKeys(ctx context.Context, from agent.Peer) (encryption.Keys, error) {
	keys, err := n.fetchKeys(ctx, from)
	if err == nil && keys.None() {
		err = errors.New("this cluster encrypts Secrets, but " + from.Address.String() + " has no key for them: on a control plane, run bootstrap rotate encryption --yes")
	}
	return keys, err
}

// fetchKeys gets the Secrets encryption keys of another control plane, which may have none.
func (s *session) fetchKeys(ctx context.Context, from agent.Peer) (encryption.Keys, error) {
	public, err := s.fabric.Trust.Receiver()
	if err != nil {
		return encryption.Keys{}, err
	}
	reply, err := s.fabric.Calls.Encryption(ctx, from, agent.EncryptionRequest{PublicKey: public})
	if err != nil || len(reply.Sealed) == 0 {
		return encryption.Keys{}, err
	}
	return openKeys(s.fabric.Trust, reply.Sealed)
}
