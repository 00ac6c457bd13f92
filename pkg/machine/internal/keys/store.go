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

// Files of the agent's keys below layout.PKI, all 0600 (docs/formats.md).
const (
	AgentCAFile    = "agent-ca.crt"
	AgentCAKeyFile = "agent-ca.key"
	candidateCA    = "candidate-agent-ca.crt" // of an agent CA that no decree names yet
	candidateCAKey = "candidate-agent-ca.key"
	LeafFile       = "agent.crt"
	LeafKeyFile    = "agent.key"
	MemberKeysFile = "keys.json" // what has changed since, if anything
)

// sealInfo names the purpose of what agents seal to each other.
const sealInfo = "muster authorities v1"

// Store keeps this server's keys on disk and gives TLS its configurations. The
// enrolment leaf is made anew at every start; the agent leaf is got once.
type Store struct {
	dir         string
	self        identity.Subject
	specID      string
	enrolment   *identity.Keyring
	revoked     *Revocations
	lastRestore func() ([]byte, error)
	changed     func() error // hears that keys or certificate are others
	changing    sync.Mutex   // one change at a time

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
	t := &Store{dir: d.Dir, self: d.Self, specID: d.SpecID, enrolment: enrolment, lastRestore: d.LastRestore, changed: func() error { return nil }}
	if err := t.load(); err != nil {
		return nil, err
	}
	if t.revoked, err = openRevokedFile(d.RevokedFile, d.Log); err != nil {
		return nil, err
	}
	return t, nil
}

// ClientOnly returns a Store that holds the agent's certificate from dir and changes no files.
// It is for units that run beside the agent, and only supports making calls.
func ClientOnly(dir string) *Store { return &Store{agents: Notary(dir, true).Keyring()} }

// OnChange sets the function that runs after the keys or the certificate change. Call it
// before the Store is shared between goroutines.
func (t *Store) OnChange(changed func() error) { t.changed = changed }

// Revocations returns the list of revoked instances.
func (t *Store) Revocations() *Revocations { return t.revoked }

// load reads what an earlier run got: the agent leaf, and on control planes the
// agent CA.
func (t *Store) load() error {
	if err := os.MkdirAll(t.dir, 0o700); err != nil {
		return fmt.Errorf("making the directory of keys: %w", err)
	}
	root, ca, err := t.readAgentCA()
	if err != nil || ca == nil {
		return err
	}
	if ca.Subject.SerialNumber != t.specID {
		// Another cluster's; its CA goes last, because by it the rest is known.
		return t.remove(MemberKeysFile, AgentCAKeyFile, LeafFile, LeafKeyFile, AgentCAFile)
	}
	if t.keys, err = ReadMemberKeys(t.dir); err != nil {
		return err
	}
	key, _ := os.ReadFile(t.path(AgentCAKeyFile)) // a worker has none
	if root, key = t.keys.Over(root, key); key != nil {
		if t.ca, err = identity.ParseAuthority(root, key); err != nil {
			return fmt.Errorf("reading the agent CA in %s: %w (remove %s; another control plane signs meanwhile)", t.dir, err, AgentCAKeyFile)
		}
	}
	return t.loadLeaf(root)
}

// readAgentCA reads the certificate of the agent CA, nil before this server has enrolled.
func (t *Store) readAgentCA() ([]byte, *x509.Certificate, error) {
	root, err := os.ReadFile(t.path(AgentCAFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil, nil
	}
	if err != nil {
		return nil, nil, fmt.Errorf("reading the agent CA: %w", err)
	}
	ca, err := identity.ParseCertificate(root)
	if err != nil {
		return nil, nil, fmt.Errorf("reading the agent CA in %s: %w (remove %s to enrol again)", t.dir, err, AgentCAFile)
	}
	return root, ca, nil
}

func (t *Store) loadLeaf(root []byte) error {
	leaf, err := os.ReadFile(t.path(LeafFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("reading the agent's certificate: %w", err)
	}
	key, err := os.ReadFile(t.path(LeafKeyFile))
	if err != nil {
		return fmt.Errorf("reading the agent's key: %w (remove %s to enrol again)", err, LeafFile)
	}
	ring, err := identity.ParseKeyring(root, leaf, key)
	if err != nil && t.keys.State.CA > 0 {
		return nil // of a CA that was replaced: it enrols again
	}
	if err != nil {
		return fmt.Errorf("reading the agent's certificate in %s: %w (remove %s to enrol again)", t.dir, err, LeafFile)
	}
	if ring.Inst() != t.self.Inst {
		// Of another life of this disk, or of the disk that this one was copied
		// from: that server may still run, with this key.
		return t.remove(LeafKeyFile, LeafFile)
	}
	t.agents = ring
	return nil
}

// remove deletes files in that order.
func (t *Store) remove(names ...string) error {
	for _, name := range names {
		if err := os.Remove(t.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("removing keys of a former life: %w", err)
		}
	}
	return nil
}

func (t *Store) path(name string) string { return filepath.Join(t.dir, name) }

func (t *Store) write(name string, data []byte) error {
	return durable.WriteFile(t.path(name), data, 0o600)
}

// KeyOf returns the hash of a request's key, which must have signed it.
func (t *Store) KeyOf(csr []byte) (string, error) { return identity.RequestKey(csr) }

// Sign issues a leaf for a caller at the address it called from.
func (t *Store) Sign(from agent.Caller, csr []byte) (agent.Enrolment, error) {
	ca := t.authority()
	if ca == nil {
		return agent.Enrolment{}, fmt.Errorf("this server does not hold the agent CA: %w", agent.ErrNotReady)
	}
	var ips []netip.Addr
	if from.Address.IsValid() {
		ips = []netip.Addr{from.Address}
	}
	leaf, err := ca.Sign(csr, identity.Subject{Inst: from.Inst, HW: from.HW, IPs: ips})
	if err != nil {
		return agent.Enrolment{}, err
	}
	if keys := t.MemberKeys(); keys.State.CA > 0 {
		return agent.Enrolment{Leaf: leaf, CA: slices.Concat(keys.Lineage...), Keys: keys.State}, nil
	}
	return agent.Enrolment{Leaf: leaf, CA: ca.CertPEM()}, nil
}

// CSR asks for a certificate for this instance's key, which is made once.
func (t *Store) CSR() ([]byte, error) {
	key, err := os.ReadFile(t.path(LeafKeyFile))
	if errors.Is(err, fs.ErrNotExist) {
		if key, err = identity.NewKey(); err == nil {
			err = t.write(LeafKeyFile, key)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("making this server's key: %w", err)
	}
	return identity.Request(key)
}

// Install stores the leaf, if its CA is the pinned one, and uses it from then on.
func (t *Store) Install(e agent.Enrolment, pinned string) error {
	ca, err := identity.ParseCertificate(e.CA)
	if err != nil {
		return err
	}
	if got := identity.Hash(ca); got != pinned {
		return fmt.Errorf("the agent CA offered has the hash %s, the decree pins %s: another cluster answered", got, pinned)
	}
	key, err := os.ReadFile(t.path(LeafKeyFile))
	if err != nil {
		return fmt.Errorf("reading this server's key: %w", err)
	}
	t.changing.Lock()
	defer t.changing.Unlock()
	keys, err := t.follow(e, pinned)
	if err != nil {
		return err
	}
	first, _, _ := splitPair(e.CA)
	roots, _ := keys.Over(first, nil)
	if _, err := identity.ParseKeyring(roots, e.Leaf, key); err != nil {
		return err
	}
	if err := t.write(AgentCAFile, first); err != nil {
		return err
	}
	if keys.State != t.MemberKeys().State {
		if err := t.store(keys); err != nil {
			return err
		}
	}
	if err := t.write(LeafFile, e.Leaf); err != nil {
		return err
	}
	return t.reload()
}

// Enrolled says whether this server has a leaf of the agent CA.
func (t *Store) Enrolled() bool { return t.ring() != nil }

func (t *Store) ring() *identity.Keyring {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.agents
}

// Receiver returns the key that others seal to; it lives in memory only.
func (t *Store) Receiver() ([]byte, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.seal == nil {
		key, err := identity.NewSealKey()
		if err != nil {
			return nil, err
		}
		t.seal = key
	}
	return t.seal.Public(), nil
}

// Seal encrypts to a receiver.
func (t *Store) Seal(public, plaintext []byte) ([]byte, error) {
	return identity.Seal(public, sealInfo, plaintext)
}

// Open opens what was sealed to Receiver.
func (t *Store) Open(sealed []byte) ([]byte, error) {
	t.mu.Lock()
	key := t.seal
	t.mu.Unlock()
	if key == nil {
		return nil, errors.New("nothing was asked for")
	}
	return key.Open(sealInfo, sealed)
}
