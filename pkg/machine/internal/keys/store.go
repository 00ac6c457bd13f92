package keys

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/identity"
)

// The agent's key files under layout.PKI, all with mode 0600 (docs/formats.md).
const (
	AgentCAFile    = "agent-ca.crt"
	AgentCAKeyFile = "agent-ca.key"
	candidateCA    = "candidate-agent-ca.crt" // not yet pinned by a decree
	candidateCAKey = "candidate-agent-ca.key"
	LeafFile       = "agent.crt"
	LeafKeyFile    = "agent.key"
	MemberKeysFile = "keys.json" // only after the keys have first changed
)

// sealInfo is the HPKE context for data that agents encrypt to each other.
const sealInfo = "muster authorities v1"

// Store keeps this server's keys on disk and provides its TLS configurations. The enrolment
// certificate is reissued at every start; the agent certificate is kept.
type Store struct {
	dir         string
	self        identity.Subject
	specID      string
	enrolment   *identity.Keyring
	revoked     *Revocations
	lastRestore func() ([]byte, error)
	changed     func() error // called after the keys or the certificate change
	changing    sync.Mutex   // serialises changes

	mu     sync.Mutex
	agents *identity.Keyring // nil until enrolled
	ca     *identity.Authority
	keys   identity.MemberKeys
	seal   *identity.SealKey
}

// Deps is what a Store needs.
type Deps struct {
	Dir         string // layout.PKI on a server
	RevokedFile string // layout.Revoked on a server
	SpecID      string
	Self        identity.Subject
	Secrets     []identity.Keys        // from Derive; the first signs the enrolment certificate
	LastRestore func() ([]byte, error) // the most recent restore decision
	Log         *slog.Logger
}

// New loads the keys and the revocation list that an earlier run stored.
func New(d Deps) (*Store, error) {
	enrolment, err := EnrolmentRing(d.Secrets[0], d.Secrets, d.Self)
	if err != nil {
		return nil, err
	}
	s := &Store{dir: d.Dir, self: d.Self, specID: d.SpecID, enrolment: enrolment, lastRestore: d.LastRestore, changed: func() error { return nil }}
	if err := s.load(); err != nil {
		return nil, err
	}
	if s.revoked, err = openRevocations(d.RevokedFile, d.Log); err != nil {
		return nil, err
	}
	return s, nil
}

// ClientOnly returns a Store that holds the agent's certificate from dir and changes no files.
// It is for units that run beside the agent, and only supports making calls.
func ClientOnly(dir string) *Store { return &Store{agents: Notary(dir, true).Keyring()} }

// OnChange sets the function that runs after the keys or the certificate change. Call it
// before the Store is shared between goroutines.
func (s *Store) OnChange(changed func() error) { s.changed = changed }

// Revocations returns the list of revoked instances.
func (s *Store) Revocations() *Revocations { return s.revoked }

// load reads the stored agent certificate and, on control planes, the agent CA.
func (s *Store) load() error {
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return fmt.Errorf("creating the key directory: %w", err)
	}
	root, ca, err := s.readAgentCA()
	if err != nil || ca == nil {
		return err
	}
	if ca.Subject.SerialNumber != s.specID {
		// The files belong to another cluster. Its CA is removed last, because it identifies the
		// rest.
		return s.remove(MemberKeysFile, AgentCAKeyFile, LeafFile, LeafKeyFile, AgentCAFile)
	}
	if s.keys, err = ReadMemberKeys(s.dir); err != nil {
		return err
	}
	key, _ := os.ReadFile(s.path(AgentCAKeyFile)) // a worker has none
	if root, key = s.keys.Over(root, key); key != nil {
		if s.ca, err = identity.ParseAuthority(root, key); err != nil {
			return fmt.Errorf("reading the agent CA in %s: %w (remove %s; other control planes can sign certificates in the meantime)", s.dir, err, AgentCAKeyFile)
		}
	}
	return s.loadLeaf(root)
}

// readAgentCA reads the agent CA certificate. It returns nil before this server has enrolled.
func (s *Store) readAgentCA() ([]byte, *x509.Certificate, error) {
	root, err := os.ReadFile(s.path(AgentCAFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil, nil
	}
	if err != nil {
		return nil, nil, fmt.Errorf("reading the agent CA: %w", err)
	}
	ca, err := identity.ParseCertificate(root)
	if err != nil {
		return nil, nil, fmt.Errorf("reading the agent CA in %s: %w (remove %s to enrol again)", s.dir, err, AgentCAFile)
	}
	return root, ca, nil
}

func (s *Store) loadLeaf(root []byte) error {
	leaf, err := os.ReadFile(s.path(LeafFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("reading the agent's certificate: %w", err)
	}
	key, err := os.ReadFile(s.path(LeafKeyFile))
	if err != nil {
		return fmt.Errorf("reading the agent's key: %w (remove %s to enrol again)", err, LeafFile)
	}
	ring, err := identity.ParseKeyring(root, leaf, key)
	if err != nil && s.keys.State.CA > 0 {
		return nil // issued by a CA that was rotated out: the server enrols again
	}
	if err != nil {
		return fmt.Errorf("reading the agent's certificate in %s: %w (remove %s to enrol again)", s.dir, err, LeafFile)
	}
	if ring.Inst() != s.self.Inst {
		// The certificate belongs to a previous instance on this disk, or to the server that this
		// disk was copied from, which may still be using the key.
		return s.remove(LeafKeyFile, LeafFile)
	}
	s.agents = ring
	return nil
}

// remove deletes files in the given order.
func (s *Store) remove(names ...string) error {
	for _, name := range names {
		if err := os.Remove(s.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("removing obsolete keys: %w", err)
		}
	}
	return nil
}

func (s *Store) path(name string) string { return filepath.Join(s.dir, name) }

func (s *Store) write(name string, data []byte) error {
	return durable.WriteFile(s.path(name), data, 0o600)
}

// KeyOf verifies the signature of a CSR and returns the hash of its key.
func (s *Store) KeyOf(csr []byte) (string, error) { return identity.RequestKey(csr) }

// Sign issues a leaf certificate for the caller's source address.
func (s *Store) Sign(from agent.Caller, csr []byte) (agent.Enrolment, error) {
	ca := s.authority()
	if ca == nil {
		return agent.Enrolment{}, fmt.Errorf("this server does not have the agent CA key: %w", agent.ErrNotReady)
	}
	var ips []netip.Addr
	if from.Address.IsValid() {
		ips = []netip.Addr{from.Address}
	}
	leaf, err := ca.Sign(csr, identity.Subject{Inst: from.Inst, HW: from.HW, IPs: ips})
	if err != nil {
		return agent.Enrolment{}, err
	}
	if keys := s.MemberKeys(); keys.State.CA > 0 {
		return agent.Enrolment{Leaf: leaf, CA: slices.Concat(keys.Lineage...), Keys: keys.State}, nil
	}
	return agent.Enrolment{Leaf: leaf, CA: ca.CertPEM()}, nil
}

// CSR returns a certificate request for this instance's key, which is generated once.
func (s *Store) CSR() ([]byte, error) {
	key, err := os.ReadFile(s.path(LeafKeyFile))
	if errors.Is(err, fs.ErrNotExist) {
		if key, err = identity.NewKey(); err == nil {
			err = s.write(LeafKeyFile, key)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("generating this server's key: %w", err)
	}
	return identity.Request(key)
}

// Install stores the leaf certificate and starts using it, if its CA matches the pinned hash.
func (s *Store) Install(e agent.Enrolment, pinned string) error {
	ca, err := identity.ParseCertificate(e.CA)
	if err != nil {
		return err
	}
	if got := identity.Hash(ca); got != pinned {
		return fmt.Errorf("the received agent CA has hash %s, expected %s: the response came from another cluster", got, pinned)
	}
	key, err := os.ReadFile(s.path(LeafKeyFile))
	if err != nil {
		return fmt.Errorf("reading this server's key: %w", err)
	}
	s.changing.Lock()
	defer s.changing.Unlock()
	keys, err := s.follow(e, pinned)
	if err != nil {
		return err
	}
	first, _, _ := splitPair(e.CA)
	roots, _ := keys.Over(first, nil)
	if _, err := identity.ParseKeyring(roots, e.Leaf, key); err != nil {
		return err
	}
	if err := s.write(AgentCAFile, first); err != nil {
		return err
	}
	if keys.State != s.MemberKeys().State {
		if err := s.store(keys); err != nil {
			return err
		}
	}
	if err := s.write(LeafFile, e.Leaf); err != nil {
		return err
	}
	return s.reload()
}

// Enrolled reports whether this server has a certificate from the agent CA.
func (s *Store) Enrolled() bool { return s.ring() != nil }

func (s *Store) ring() *identity.Keyring {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.agents
}

// Receiver returns the public key that other servers pass to Seal. The key is never stored.
func (s *Store) Receiver() ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.seal == nil {
		key, err := identity.NewSealKey()
		if err != nil {
			return nil, err
		}
		s.seal = key
	}
	return s.seal.Public(), nil
}

// Seal encrypts to a receiver.
func (s *Store) Seal(public, plaintext []byte) ([]byte, error) {
	return identity.Seal(public, sealInfo, plaintext)
}

// Open decrypts data that was sealed to Receiver.
func (s *Store) Open(sealed []byte) ([]byte, error) {
	s.mu.Lock()
	key := s.seal
	s.mu.Unlock()
	if key == nil {
		return nil, errors.New("cannot decrypt the received keys: this server has not requested any")
	}
	return key.Open(sealInfo, sealed)
}
