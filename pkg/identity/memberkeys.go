package identity

import (
	"bytes"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/mustermetal/muster/pkg/member"
)

// MemberKeys are what members use with each other beyond the secret and the first agent CA. The
// zero value adds nothing. They are one file, so that a power loss leaves one state or the next.
type MemberKeys struct {
	Version int             `json:"version"`
	State   member.KeyState `json:"state"`
	// Gossip has the key that is used, then one that is accepted. An empty one is the secret's.
	Gossip [][]byte `json:"gossip,omitempty"`
	// Lineage has every agent CA from the decree's on, each signed by the one before, as PEM.
	// It is empty until the first is replaced.
	Lineage [][]byte `json:"lineage,omitempty"`
	// CAKeys are those of the CAs that are trusted, on control planes, in the order of Lineage.
	CAKeys [][]byte `json:"caKeys,omitempty"`
	// Settled is the sha256 of a statement of a former CA that still counts.
	Settled []byte `json:"settled,omitempty"`
}

const memberKeysVersion = 1

// ParseMemberKeys reads what Marshal wrote, here or on a control plane.
func ParseMemberKeys(data []byte) (k MemberKeys, err error) {
	if json.Unmarshal(data, &k) != nil { // its error may quote a key
		return k, errors.New("the member keys are corrupt")
	}
	switch wrongSize := func(key []byte) bool { return len(key) != 0 && len(key) != 32 }; {
	case k.Version != memberKeysVersion:
		return k, fmt.Errorf("the member keys have version %d, but this agent supports version %d", k.Version, memberKeysVersion)
	case k.State.CA != max(len(k.Lineage)-1, 0) || k.State.Rotates && k.State.CA == 0 || slices.ContainsFunc(k.Gossip, wrongSize),
		k.CAKeys != nil && len(k.CAKeys) != len(k.trusted()):
		return k, errors.New("the member keys do not match the recorded key rotation state")
	}
	for i := 1; i < len(k.Lineage); i++ {
		before, errBefore := ParseCertificate(k.Lineage[i-1])
		ca, err := ParseCertificate(k.Lineage[i])
		if err = errors.Join(errBefore, err); err == nil {
			err = ca.CheckSignatureFrom(before)
		}
		if err != nil {
			return k, fmt.Errorf("agent CA %d is not signed by its predecessor: %w", i+1, err)
		}
	}
	return k, nil
}

// Marshal writes them, with the keys of the CAs for a control plane only.
func (k MemberKeys) Marshal(controlPlane bool) ([]byte, error) {
	if k.Version = memberKeysVersion; !controlPlane {
		k.CAKeys = nil
	}
	return json.Marshal(k)
}

// Continues says that k has all CAs that earlier has, and that its first is the pinned one. So
// the key of a CA that was replaced leads nobody back, or aside.
func (k MemberKeys) Continues(earlier MemberKeys, pinned string) bool {
	if len(k.Lineage) == 0 {
		return len(earlier.Lineage) == 0
	}
	first, err := ParseCertificate(k.Lineage[0])
	return err == nil && Hash(first) == pinned && len(k.Lineage) >= len(earlier.Lineage) &&
		slices.EqualFunc(k.Lineage[:len(earlier.Lineage)], earlier.Lineage, bytes.Equal)
}

// SplitLineage takes apart the PEM of an enrolment.
func SplitLineage(all []byte) (lineage [][]byte, err error) {
	certs, err := parseRoots(all)
	for _, c := range certs {
		lineage = append(lineage, encodePEM("CERTIFICATE", c.Raw))
	}
	return lineage, err
}

// trusted is the end of the lineage.
func (k MemberKeys) trusted() [][]byte {
	if k.State.Rotates {
		return k.Lineage[len(k.Lineage)-2:]
	}
	return k.Lineage[max(len(k.Lineage)-1, 0):]
}

// Over returns the CAs that are trusted, first the one that signs, and its key. first and
// firstKey are those of the decree's CA, which count until it is replaced.
func (k MemberKeys) Over(first, firstKey []byte) (roots, key []byte) {
	if k.State.CA == 0 {
		return first, firstKey
	}
	trusted, signs := slices.Clone(k.trusted()), 0
	if k.State.Step != member.KeysAccept {
		signs = len(trusted) - 1
		slices.Reverse(trusted)
	}
	if k.CAKeys != nil {
		key = k.CAKeys[signs]
	}
	return slices.Concat(trusted...), key
}

// Next are the keys of the state that follows, on a control plane whose CA signs now. Gossip's
// come from the keys of the CAs, so all control planes have the same without agreeing on any.
// settled is a statement that must outlive a CA that is replaced.
func (k MemberKeys) Next(state member.KeyState, signs *Authority, settled []byte) (next MemberKeys, err error) {
	was, is := signs, signs
	switch {
	case state.CA > k.State.CA:
		if k, is, err = k.replace(signs); err != nil {
			return k, err
		}
		if sum := sha256.Sum256(settled); settled != nil {
			k.Settled = sum[:]
		}
	case state.Rotates:
		if is, err = ParseAuthority(k.Lineage[state.CA], k.CAKeys[1]); err != nil {
			return k, err
		}
	case k.State.Rotates:
		k.CAKeys = k.CAKeys[1:]
	}
	from, errFrom := was.gossipKey(state.Closed == state.Rotates)
	to, err := is.gossipKey(state.Closed)
	k.State = state
	k.Gossip = map[member.KeyStep][][]byte{member.KeysAccept: {from, to}, member.KeysUse: {to, from}, member.KeysSettled: {to}}[state.Step]
	return k, errors.Join(errFrom, err)
}

// replace adds a CA that the present one has signed.
func (k MemberKeys) replace(present *Authority) (MemberKeys, *Authority, error) {
	public, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return k, nil, fmt.Errorf("generating the key for the next agent CA: %w", err)
	}
	next, err := newAuthority(fmt.Sprint("muster agent CA ", k.State.CA+2), present.specID, key)
	if err != nil {
		return k, nil, err
	}
	der, err := x509.CreateCertificate(rand.Reader, next.cert, present.cert, public, present.key)
	if err != nil {
		return k, nil, fmt.Errorf("signing the next agent CA: %w", err)
	}
	if len(k.Lineage) == 0 {
		k.Lineage = [][]byte{present.CertPEM()}
	}
	oldKey, errOld := present.KeyPEM()
	newKey, err := next.KeyPEM()
	k.Lineage, k.CAKeys = append(slices.Clone(k.Lineage), encodePEM("CERTIFICATE", der)), [][]byte{oldKey, newKey}
	return k, next, errors.Join(errOld, err)
}

// gossipKey is the member key where the door is closed, else none.
func (a *Authority) gossipKey(closed bool) ([]byte, error) {
	if !closed {
		return nil, nil
	}
	return hkdf.Key(sha256.New, a.key.Seed(), []byte(a.specID), "muster v1 member key", 32)
}
