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

// EnsureAgentCA generates, once, the candidate agent CA that this server would use as leader. The
// CA signs nothing until a decree pins its hash.
func (s *Store) EnsureAgentCA() (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ca != nil {
		return s.ca.Hash(), nil
	}
	cert, errCert := os.ReadFile(s.path(candidateCA))
	key, errKey := os.ReadFile(s.path(candidateCAKey))
	if errCert == nil && errKey == nil {
		ca, err := identity.ParseAuthority(cert, key)
		if err != nil {
			return "", fmt.Errorf("reading the pre-generated agent CA: %w (if this server was never the leader, remove %s)", err, s.path(candidateCA))
		}
		if ca.Certificate().Subject.SerialNumber == s.specID { // otherwise it belongs to another cluster
			return ca.Hash(), nil
		}
	}
	ca, err := identity.NewAuthority(s.specID)
	if err != nil {
		return "", err
	}
	if key, err = ca.KeyPEM(); err != nil {
		return "", err
	}
	// The certificate is written last, so a key without it was never proposed.
	if err := s.write(candidateCAKey, key); err != nil {
		return "", err
	}
	return ca.Hash(), s.write(candidateCA, ca.CertPEM())
}

// AgentCA returns the certificate and key for another control plane. After a CA rotation it
// returns only the certificate, because the key is part of the member keys.
func (s *Store) AgentCA() ([]byte, error) {
	if keys := s.MemberKeys(); keys.State.CA > 0 {
		return keys.Lineage[0], nil
	}
	ca := s.authority()
	if ca == nil {
		return nil, fmt.Errorf("this server does not have the agent CA key: %w", agent.ErrNotReady)
	}
	key, err := ca.KeyPEM()
	if err != nil {
		return nil, err
	}
	return append(ca.CertPEM(), key...), nil
}

// AdoptAgentCA stores the agent CA if it matches the pinned hash.
func (s *Store) AdoptAgentCA(bundle []byte, pinned string) error {
	s.changing.Lock()
	defer s.changing.Unlock()
	cert, key, err := splitPair(bundle)
	if err != nil {
		return err
	}
	if first, err := identity.ParseCertificate(cert); err == nil && identity.Hash(first) == pinned && (len(key) == 0 || s.MemberKeys().State.CA > 0) {
		return s.write(AgentCAFile, cert)
	}
	ca, err := identity.ParseAuthority(cert, key)
	if err != nil {
		return err
	}
	return s.adopt(ca, pinned)
}

// splitPair splits the result of AgentCA into certificate and key.
func splitPair(bundle []byte) (cert, key []byte, err error) {
	block, rest := pem.Decode(bundle)
	if block == nil {
		return nil, nil, errors.New("the agent CA received from a control plane is not PEM-encoded; see journalctl -u muster on that control plane")
	}
	return pem.EncodeToMemory(block), rest, nil
}

func (s *Store) adopt(ca *identity.Authority, pinned string) error {
	if ca.Hash() != pinned {
		return fmt.Errorf("the agent CA has hash %s, expected %s", ca.Hash(), pinned)
	}
	key, err := ca.KeyPEM()
	if err != nil {
		return err
	}
	if err := s.write(AgentCAKeyFile, key); err != nil {
		return err
	}
	if err := s.write(AgentCAFile, ca.CertPEM()); err != nil {
		return err
	}
	s.mu.Lock()
	s.ca = ca
	s.mu.Unlock()
	return nil
}

func (s *Store) authority() *identity.Authority {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ca
}

// CanSign reports whether this server has the agent CA's key.
func (s *Store) CanSign() bool { return s.authority() != nil }

// Lead promotes the candidate to the agent CA, once the decree pins it.
func (s *Store) Lead(pinned string) error {
	if ca := s.authority(); ca != nil {
		if ca.Hash() != pinned {
			return fmt.Errorf("this server's agent CA has hash %s, expected %s", ca.Hash(), pinned)
		}
		return nil
	}
	cert, errCert := os.ReadFile(s.path(candidateCA))
	key, errKey := os.ReadFile(s.path(candidateCAKey))
	if err := errors.Join(errCert, errKey); err != nil {
		return fmt.Errorf("reading the pre-generated agent CA: %w", err)
	}
	ca, err := identity.ParseAuthority(cert, key)
	if err != nil {
		return err
	}
	return s.adopt(ca, pinned)
}

// Keep removes the leaf certificate and the agent CA unless they match the pinned hash: what a
// superseded leader signed is no longer valid. The leaf key stays, because it belongs to this
// instance.
func (s *Store) Keep(pinned string) error {
	_, ca, err := s.readAgentCA()
	if err != nil || ca == nil || pinned == "" || identity.Hash(ca) == pinned {
		return err
	}
	return cmp.Or(s.remove(MemberKeysFile, AgentCAKeyFile, LeafFile, AgentCAFile), s.reload())
}

// Notary loads the keys in a directory. If they are missing, the result can neither sign nor
// verify.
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
