package identity

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
)

// Notary signs and checks statements that are passed on and stored, where TLS proves nothing.
// All are by the agent CA and its leaves, so the secret of the user-data makes none.
type Notary struct {
	// Settled is the sha256 of a statement that counts although its CA was replaced.
	Settled []byte

	roots []*x509.Certificate
	ca    *Authority // nil on a worker
	ring  *Keyring   // nil on a server that has not enrolled
}

// ParseNotary reads the PEM files of a server. Only root must be there; the first of its CAs signs.
func ParseNotary(root, caKey, leaf, leafKey []byte) (n Notary, err error) {
	n.roots, err = parseRoots(root)
	if err == nil && caKey != nil {
		n.ca, err = ParseAuthority(root, caKey)
	}
	if err == nil && leaf != nil {
		n.ring, err = ParseKeyring(root, leaf, leafKey)
	}
	return n, err
}

// statement cannot be taken for a certificate or a handshake, which the same keys sign.
func statement(body []byte) []byte { return append([]byte("muster statement v1\x00"), body...) }

// Sign is this member's signature, followed by its certificate; nil without one.
func (n Notary) Sign(body []byte) []byte {
	if n.ring == nil {
		return nil
	}
	cert := n.ring.current.Load().cert
	return append(ed25519.Sign(cert.PrivateKey.(ed25519.PrivateKey), statement(body)), cert.Leaf.Raw...)
}

// Signer is the member that signed.
func (n Notary) Signer(body, signature []byte) (inst, hw string, err error) {
	if len(signature) <= ed25519.SignatureSize || n.roots == nil {
		return "", "", errors.New("not signed by a known member")
	}
	leaf, err := x509.ParseCertificate(signature[ed25519.SignatureSize:])
	if err == nil {
		issuer := n.roots[max(slices.IndexFunc(n.roots, func(r *x509.Certificate) bool { return bytes.Equal(r.RawSubject, leaf.RawIssuer) }), 0)]
		err = cmp.Or(leaf.CheckSignatureFrom(issuer), leaf.CheckSignature(x509.PureEd25519, statement(body), signature[:ed25519.SignatureSize]))
	}
	if err != nil {
		return "", "", fmt.Errorf("not signed by a cluster member: %w", err)
	}
	return namesOf(leaf)
}

// Endorse is the agent CA's own signature; nil without its key.
func (n Notary) Endorse(body []byte) []byte {
	if n.ca == nil {
		return nil
	}
	return ed25519.Sign(n.ca.key, statement(body))
}

// Endorsed checks that.
func (n Notary) Endorsed(body, signature []byte) bool {
	return slices.ContainsFunc(n.roots, func(r *x509.Certificate) bool {
		return r.CheckSignature(x509.PureEd25519, statement(body), signature) == nil
	})
}

// Stands says that a statement needs no signature any more.
func (n Notary) Stands(body []byte) bool {
	sum := sha256.Sum256(body)
	return bytes.Equal(sum[:], n.Settled)
}

// Keyring has the same certificate for TLS; nil without one.
func (n Notary) Keyring() *Keyring { return n.ring }
