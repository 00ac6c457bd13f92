package identity

import (
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/hpke"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"

	"github.com/mustermetal/muster/pkg/cluster"
)

// minSecret is the least length of a secret in characters: 32 characters of hex
// are 128 bits.
const minSecret = 32

// Info strings separate the keys that come from one secret. The version moves
// when the meaning of a key changes, so that old and new never meet.
const (
	infoGossip    = "muster v1 gossip key"
	infoEnrolment = "muster v1 enrolment ca"
	infoSeal      = "muster v1 seal key"
)

// Keys are what the secret of the cluster file gives. They show themselves to
// nobody who prints or logs them.
type Keys struct {
	specID string
	gossip []byte
	seed   []byte
	seal   []byte
}

// Derive makes the keys of one generation of a cluster with HKDF-SHA256; the
// spec id is the salt, so that a secret used twice still gives other keys.
func Derive(secret cluster.Secret, specID string) (Keys, error) {
	if len(secret.Reveal()) < minSecret {
		return Keys{}, fmt.Errorf("the cluster secret has %d characters; expected at least %d: generate one with userdata init", len(secret.Reveal()), minSecret)
	}
	if specID == "" {
		return Keys{}, errors.New("spec.id is empty; generate one with userdata init")
	}
	keys := Keys{specID: specID}
	for _, k := range []struct {
		info string
		into *[]byte
		size int
	}{
		{infoGossip, &keys.gossip, 32},
		{infoEnrolment, &keys.seed, ed25519.SeedSize},
		{infoSeal, &keys.seal, 32},
	} {
		key, err := hkdf.Key(sha256.New, []byte(secret.Reveal()), []byte(specID), k.info, k.size)
		if err != nil {
			return Keys{}, fmt.Errorf("deriving the %s: %w", k.info, err)
		}
		*k.into = key
	}
	return keys, nil
}

// Gossip returns the AES-256 key of the gossip.
func (k Keys) Gossip() []byte { return append([]byte(nil), k.gossip...) }

// Seal returns the key for blobs that lie in the directory until the agent CA
// takes over.
func (k Keys) Seal() []byte { return append([]byte(nil), k.seal...) }

// String hides the keys.
func (k Keys) String() string { return "[redacted keys]" }

// GoString hides the keys from %#v.
func (k Keys) GoString() string { return k.String() }

// LogValue hides the keys from log/slog.
func (k Keys) LogValue() slog.Value { return slog.StringValue(k.String()) }

// SealKey is a key pair that others seal to: the one who shall receive private
// keys makes it, gives away Public, and opens what comes back.
type SealKey struct {
	private hpke.PrivateKey
}

// NewSealKey makes a random key pair. It lives in memory for one hand-over.
func NewSealKey() (*SealKey, error) {
	private, err := sealKEM().GenerateKey()
	if err != nil {
		return nil, fmt.Errorf("generating an encryption key: %w", err)
	}
	return &SealKey{private: private}, nil
}

// Public returns the public half, 32 bytes.
func (k *SealKey) Public() []byte { return k.private.PublicKey().Bytes() }

// Open returns what Seal was given for this key and this info.
func (k *SealKey) Open(info string, sealed []byte) ([]byte, error) {
	plaintext, err := hpke.Open(k.private, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(info), sealed)
	if err != nil {
		return nil, fmt.Errorf("decrypting %d bytes for %q: the data is corrupt, or was encrypted with a different key or for a different purpose: %w", len(sealed), info, err)
	}
	return plaintext, nil
}

// Seal encrypts to the holder of receiverPublic (RFC 9180, base mode: X25519,
// HKDF-SHA256, AES-256-GCM). It says nothing about the sender: send it over mTLS.
// info names the purpose and the parties; Open must be given the same.
func Seal(receiverPublic []byte, info string, plaintext []byte) ([]byte, error) {
	public, err := sealKEM().NewPublicKey(receiverPublic)
	if err != nil {
		return nil, fmt.Errorf("the receiver's public key (%d bytes): %w", len(receiverPublic), err)
	}
	sealed, err := hpke.Seal(public, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(info), plaintext)
	if err != nil {
		return nil, fmt.Errorf("encrypting data for %q: %w", info, err)
	}
	return sealed, nil
}

func sealKEM() hpke.KEM { return hpke.DHKEM(ecdh.X25519()) }
