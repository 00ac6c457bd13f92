package keys

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/identity"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/revocation"
)

// Members implements bootstrap.MemberKeys on the files of a Store.
type Members struct{ *Store }

// ReadMemberKeys returns the zero value if the file does not exist.
func ReadMemberKeys(dir string) (identity.MemberKeys, error) {
	path := filepath.Join(dir, MemberKeysFile)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return identity.MemberKeys{}, nil
	}
	keys, unread := identity.ParseMemberKeys(data)
	if err == nil && unread != nil {
		err = fmt.Errorf("%s: %w (to enrol again, remove this file and %s, then restart muster.service)", path, unread, LeafFile)
	}
	return keys, err
}

// MemberKeys returns the current member keys.
func (s *Store) MemberKeys() identity.MemberKeys {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.keys
}

// store writes the member keys and starts using them.
func (s *Store) store(keys identity.MemberKeys) error {
	data, err := keys.Marshal(true)
	if err == nil {
		err = s.write(MemberKeysFile, data)
	}
	if err == nil && keys.CAKeys != nil {
		err = s.remove(AgentCAKeyFile) // the member keys contain it for as long as it is needed
	}
	if err != nil {
		return err
	}
	return s.reload()
}

func (s *Store) reload() error {
	next := Store{dir: s.dir, self: s.self, specID: s.specID}
	if err := next.load(); err != nil {
		return err
	}
	s.mu.Lock()
	s.agents, s.ca, s.keys = next.agents, next.ca, next.keys
	s.mu.Unlock()
	return s.changed()
}

// follow adopts the CA chain of an enrolment that is longer than the decree's. The serial is
// reset, so that the next key request fetches the remaining keys.
func (s *Store) follow(e agent.Enrolment, pinned string) (identity.MemberKeys, error) {
	own := s.MemberKeys()
	lineage, err := identity.SplitLineage(e.CA)
	if err != nil || len(lineage) == 1 && own.State.CA == 0 {
		return own, err
	}
	e.Keys.Serial = 0
	data, err := identity.MemberKeys{State: e.Keys, Lineage: lineage, Gossip: own.Gossip}.Marshal(false)
	keys, unread := identity.ParseMemberKeys(data)
	switch {
	case err != nil || unread != nil || !keys.Continues(own, pinned):
		return own, errors.Join(errors.New("the received agent CAs do not chain to this server's agent CA: the response came from another cluster, or from a removed control plane"), err, unread)
	case keys.State.CA == own.State.CA:
		return own, nil
	}
	return keys, nil
}

// State returns the progress of the current key change.
func (k Members) State() member.KeyState { return k.MemberKeys().State }

// Advance generates and stores the keys for the next state.
func (k Members) Advance(state member.KeyState) error {
	k.changing.Lock()
	defer k.changing.Unlock()
	own, ca := k.MemberKeys(), k.authority()
	if ca == nil || state.Compare(own.State) <= 0 {
		return fmt.Errorf("this server does not have the agent CA key, or its keys were changed concurrently: %w", agent.ErrNotReady)
	}
	decision, err := k.lastRestore()
	if err != nil {
		return err
	}
	next, err := own.Next(state, ca, decision)
	if err != nil {
		return err
	}
	return k.store(next)
}

// Export encodes the keys for another member. Only control planes receive CA keys.
func (k Members) Export(controlPlane bool) ([]byte, error) {
	own := k.MemberKeys()
	if own.State.Serial == 0 || controlPlane && own.State.CA > 0 && own.CAKeys == nil {
		return nil, fmt.Errorf("this control plane has not received all keys yet: %w", agent.ErrNotReady)
	}
	return own.Marshal(controlPlane)
}

// Import stores exported keys if they are newer and descend from this server's.
func (k Members) Import(data []byte) error {
	k.changing.Lock()
	defer k.changing.Unlock()
	keys, err := identity.ParseMemberKeys(data)
	_, first, unread := k.readAgentCA()
	switch own := k.MemberKeys(); {
	case err != nil || unread != nil || keys.State.Compare(own.State) <= 0:
		return errors.Join(err, unread)
	case first == nil || !keys.Continues(own, identity.Hash(first)):
		return errors.New("the keys received from a control plane do not belong to this server's agent CA chain")
	}
	return k.store(keys)
}

// Stale reports whether this server must enrol again.
func (k Members) Stale() bool {
	ring := k.ring()
	return ring == nil || ring.Stale()
}

// Revoke replaces the file of revoked instances.
func (k Members) Revoke(all []member.Revoked) error {
	data, err := revocation.Marshal(all)
	if err = errors.Join(err, os.MkdirAll(filepath.Dir(k.revoked.path), 0o700)); err != nil {
		return err
	}
	return durable.WriteFile(k.revoked.path, data, 0o600)
}

// ForGossip returns the gossip keys, of which the first is used and all are accepted, and the keys
// that only allow a join request. secrets are derived from the user-data.
func ForGossip(members identity.MemberKeys, secrets []identity.Keys) (keys, joinKeys [][]byte) {
	for _, s := range secrets {
		joinKeys = append(joinKeys, s.Gossip())
	}
	if len(members.Gossip) == 0 {
		return joinKeys, nil
	}
	for _, key := range members.Gossip {
		if len(key) > 0 {
			keys = append(keys, key)
		} else {
			keys, joinKeys = slices.Concat(keys, joinKeys), nil
		}
	}
	return keys, joinKeys
}
