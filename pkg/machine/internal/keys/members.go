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

// ReadMemberKeys returns the zero value where there is no file.
func ReadMemberKeys(dir string) (identity.MemberKeys, error) {
	path := filepath.Join(dir, MemberKeysFile)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return identity.MemberKeys{}, nil
	}
	keys, unread := identity.ParseMemberKeys(data)
	if err == nil && unread != nil {
		err = fmt.Errorf("%s: %w (remove it and %s, and restart muster.service: this server enrols again)", path, unread, LeafFile)
	}
	return keys, err
}

func (t *Store) MemberKeys() identity.MemberKeys {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.keys
}

// store writes the keys, and has everything use them.
func (t *Store) store(keys identity.MemberKeys) error {
	data, err := keys.Marshal(true)
	if err == nil {
		err = t.write(MemberKeysFile, data)
	}
	if err == nil && keys.CAKeys != nil {
		err = t.remove(AgentCAKeyFile) // it is among them while it is needed
	}
	if err != nil {
		return err
	}
	return t.reload()
}

func (t *Store) reload() error {
	next := Store{dir: t.dir, self: t.self, specID: t.specID}
	if err := next.load(); err != nil {
		return err
	}
	t.mu.Lock()
	t.agents, t.ca, t.keys = next.agents, next.ca, next.keys
	t.mu.Unlock()
	return t.changed()
}

// follow takes the CAs of an enrolment that has more than the decree's. The rest of their keys
// comes with the first question for them, as the state has no serial.
func (t *Store) follow(e agent.Enrolment, pinned string) (identity.MemberKeys, error) {
	own := t.MemberKeys()
	lineage, err := identity.SplitLineage(e.CA)
	if err != nil || len(lineage) == 1 && own.State.CA == 0 {
		return own, err
	}
	e.Keys.Serial = 0
	data, err := identity.MemberKeys{State: e.Keys, Lineage: lineage, Gossip: own.Gossip}.Marshal(false)
	keys, unread := identity.ParseMemberKeys(data)
	switch {
	case err != nil || unread != nil || !keys.Continues(own, pinned):
		return own, errors.Join(errors.New("the agent CAs offered do not follow from those that this server knows: another cluster answered, or a control plane that was removed"), err, unread)
	case keys.State.CA == own.State.CA:
		return own, nil
	}
	return keys, nil
}

func (k Members) State() member.KeyState { return k.MemberKeys().State }

func (k Members) Advance(state member.KeyState) error {
	k.changing.Lock()
	defer k.changing.Unlock()
	own, ca := k.MemberKeys(), k.authority()
	if ca == nil || state.Compare(own.State) <= 0 {
		return fmt.Errorf("this server does not hold the agent CA, or its keys have changed meanwhile: %w", agent.ErrNotReady)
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

func (k Members) Export(controlPlane bool) ([]byte, error) {
	own := k.MemberKeys()
	if own.State.Serial == 0 || controlPlane && own.State.CA > 0 && own.CAKeys == nil {
		return nil, fmt.Errorf("this control plane has not got all keys yet: %w", agent.ErrNotReady)
	}
	return own.Marshal(controlPlane)
}

func (k Members) Import(data []byte) error {
	k.changing.Lock()
	defer k.changing.Unlock()
	keys, err := identity.ParseMemberKeys(data)
	_, first, unread := k.readAgentCA()
	switch own := k.MemberKeys(); {
	case err != nil || unread != nil || keys.State.Compare(own.State) <= 0:
		return errors.Join(err, unread)
	case first == nil || !keys.Continues(own, identity.Hash(first)):
		return errors.New("the keys that a control plane sent do not follow from those of this server")
	}
	return k.store(keys)
}

func (k Members) Stale() bool {
	ring := k.ring()
	return ring == nil || ring.Stale()
}

func (k Members) Revoke(all []member.Revoked) error {
	data, err := revocation.Marshal(all)
	if err = errors.Join(err, os.MkdirAll(filepath.Dir(k.revoked.path), 0o700)); err != nil {
		return err
	}
	return durable.WriteFile(k.revoked.path, data, 0o600)
}

// ForGossip are those that gossip uses, the first, and accepts, and those that only let a server
// knock. secrets are those of the user-data.
func ForGossip(members identity.MemberKeys, secrets []identity.Keys) (keys, knock [][]byte) {
	for _, s := range secrets {
		knock = append(knock, s.Gossip())
	}
	if len(members.Gossip) == 0 {
		return knock, nil
	}
	for _, key := range members.Gossip {
		if len(key) > 0 {
			keys = append(keys, key)
		} else {
			keys, knock = slices.Concat(keys, knock), nil
		}
	}
	return keys, knock
}
