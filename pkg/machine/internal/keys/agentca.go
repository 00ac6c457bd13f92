package keys

import (
	"cmp"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/identity"
)

// EnsureAgentCA makes the agent CA this server would lead with, once. It signs
// nothing until a decree names its hash.
func (t *Store) EnsureAgentCA() (string, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ca != nil {
		return t.ca.Hash(), nil
	}
	cert, errCert := os.ReadFile(t.path(candidateCA))
	key, errKey := os.ReadFile(t.path(candidateCAKey))
	if errCert == nil && errKey == nil {
		ca, err := identity.ParseAuthority(cert, key)
		if err != nil {
			return "", fmt.Errorf("reading the agent CA made beforehand: %w (if this server never led, remove %s)", err, t.path(candidateCA))
		}
		if ca.Certificate().Subject.SerialNumber == t.specID { // else another cluster's
			return ca.Hash(), nil
		}
	}
	ca, err := identity.NewAuthority(t.specID)
	if err != nil {
		return "", err
	}
	if key, err = ca.KeyPEM(); err != nil {
		return "", err
	}
	// The certificate comes last: a pair without it was never proposed.
	if err := t.write(candidateCAKey, key); err != nil {
		return "", err
	}
	return ca.Hash(), t.write(candidateCA, ca.CertPEM())
}

// AgentCA returns certificate and key for another control plane. Once that CA was replaced,
// the key is among the members' keys.
func (t *Store) AgentCA() ([]byte, error) {
	if keys := t.MemberKeys(); keys.State.CA > 0 {
		return keys.Lineage[0], nil
	}
	ca := t.authority()
	if ca == nil {
		return nil, fmt.Errorf("this server does not hold the agent CA: %w", agent.ErrNotReady)
	}
	key, err := ca.KeyPEM()
	if err != nil {
		return nil, err
	}
	return append(ca.CertPEM(), key...), nil
}

// AdoptAgentCA stores the agent CA, if it is the pinned one.
func (t *Store) AdoptAgentCA(bundle []byte, pinned string) error {
	t.changing.Lock()
	defer t.changing.Unlock()
	cert, key, err := splitPair(bundle)
	if err != nil {
		return err
	}
	if first, err := identity.ParseCertificate(cert); err == nil && identity.Hash(first) == pinned && (len(key) == 0 || t.MemberKeys().State.CA > 0) {
		return t.write(AgentCAFile, cert)
	}
	ca, err := identity.ParseAuthority(cert, key)
	if err != nil {
		return err
	}
	return t.adopt(ca, pinned)
}

// splitPair takes apart what AgentCA put together: certificate, then key.
func splitPair(bundle []byte) (cert, key []byte, err error) {
	block, rest := pem.Decode(bundle)
	if block == nil {
		return nil, nil, errors.New("the agent CA that a control plane sent is not in PEM format: journalctl -u muster there says more")
	}
	return pem.EncodeToMemory(block), rest, nil
}

func (t *Store) adopt(ca *identity.Authority, pinned string) error {
	if ca.Hash() != pinned {
		return fmt.Errorf("the agent CA has the hash %s, the decree pins %s", ca.Hash(), pinned)
	}
	key, err := ca.KeyPEM()
	if err != nil {
		return err
	}
	if err := t.write(AgentCAKeyFile, key); err != nil {
		return err
	}
	if err := t.write(AgentCAFile, ca.CertPEM()); err != nil {
		return err
	}
	t.mu.Lock()
	t.ca = ca
	t.mu.Unlock()
	return nil
}

func (t *Store) authority() *identity.Authority {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.ca
}

// CanSign says whether this server holds the agent CA.
func (t *Store) CanSign() bool { return t.authority() != nil }

// Lead makes the candidate agent CA the agent CA, once the decree names it.
func (t *Store) Lead(pinned string) error {
	if ca := t.authority(); ca != nil {
		if ca.Hash() != pinned {
			return fmt.Errorf("this server's agent CA has the hash %s, the decree pins %s", ca.Hash(), pinned)
		}
		return nil
	}
	cert, errCert := os.ReadFile(t.path(candidateCA))
	key, errKey := os.ReadFile(t.path(candidateCAKey))
	if err := errors.Join(errCert, errKey); err != nil {
		return fmt.Errorf("reading the agent CA made beforehand: %w", err)
	}
	ca, err := identity.ParseAuthority(cert, key)
	if err != nil {
		return err
	}
	return t.adopt(ca, pinned)
}

// Keep drops the leaf and the agent CA that are not of the pinned one: a decree
// was superseded, and what its leader signed is worth nothing any more. The key
// of the leaf stays: it is this instance's.
func (t *Store) Keep(pinned string) error {
	_, ca, err := t.readAgentCA()
	if err != nil || ca == nil || pinned == "" || identity.Hash(ca) == pinned {
		return err
	}
	return cmp.Or(t.remove(MemberKeysFile, AgentCAKeyFile, LeafFile, AgentCAFile), t.reload())
}

// Notary reads the keys in a directory. Without them it neither signs nor believes anything.
func Notary(dir string, withLeaf bool) identity.Notary {
	var files [4][]byte
	for i, name := range []string{AgentCAFile, AgentCAKeyFile, LeafFile, LeafKeyFile} {
		if i < 2 || withLeaf {
			files[i], _ = os.ReadFile(filepath.Join(dir, name))
		}
	}
	keys, err := ReadMemberKeys(dir)
	if err != nil { // New reports damaged files
		return identity.Notary{}
	}
	roots, key := keys.Over(files[0], files[1])
	n, _ := identity.ParseNotary(roots, key, files[2], files[3])
	n.Settled = keys.Settled
	return n
}
