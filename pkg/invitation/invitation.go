// Package invitation signs and checks an operator's word that some servers may join a cluster
// for some time. It is signed offline, with a key that no server has.
//
// Floor 0, for muster's own programs. docs/formats.md describes the bytes.
package invitation

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"time"
)

// Invitation is what is signed, with the cluster that it is for.
type Invitation struct {
	ID      [8]byte // random; uses are counted by it
	Until   int64   // seconds since 1970
	Servers uint16
	Workers bool // none of them may become a control plane
}

// Cluster is the one that an invitation is for.
type Cluster struct{ SpecID, CA string }

// Name is the ID for people and for the directory.
func (i Invitation) Name() string { return hex.EncodeToString(i.ID[:]) }

// End is when it stops admitting servers.
func (i Invitation) End() time.Time { return time.Unix(i.Until, 0).UTC() }

// Public is the half of a key that stands in the cluster file. key is 32 bytes in base64.
func Public(key string) (string, error) {
	private, err := parseKey(key)
	if err != nil {
		return "", err
	}
	return base64.StdEncoding.EncodeToString(private.Public().(ed25519.PublicKey)), nil
}

func parseKey(key string) (ed25519.PrivateKey, error) {
	seed, err := base64.StdEncoding.DecodeString(key)
	if err != nil || len(seed) != ed25519.SeedSize {
		return nil, errors.New("invalid invitation key: expected 32 bytes in base64, as created by userdata inviter")
	}
	return ed25519.NewKeyFromSeed(seed), nil
}

func (c Cluster) statement(body, bearer []byte) []byte {
	return slices.Concat([]byte("muster invitation v1\x00"+c.SpecID+"\x00"+c.CA+"\x00"), body, bearer)
}

// signedSize is that of the fields and the inviter's signature.
var signedSize = binary.Size(Invitation{}) + ed25519.SignatureSize

var text = base64.RawURLEncoding

// Sign returns the invitation as it stands in user-data. It ends with a key of its own, so that a
// server can show it without giving it away.
func (i Invitation) Sign(key string, c Cluster) (string, error) {
	private, err := parseKey(key)
	if err != nil {
		return "", err
	}
	body, err := binary.Append(nil, binary.BigEndian, i)
	seed := sha256.Sum256(c.statement(body, private.Seed()))
	bearer := ed25519.NewKeyFromSeed(seed[:]).Public().(ed25519.PublicKey)
	return text.EncodeToString(slices.Concat(body, ed25519.Sign(private, c.statement(body, bearer)), seed[:])), err
}

// Show is what a server sends of its invitation: anybody with the secret may pose as a control
// plane. It is good for that server's key only.
func Show(invitation, key string) string {
	data, err := text.DecodeString(invitation)
	if err != nil || len(data) != signedSize+ed25519.SeedSize {
		return strings.Repeat("?", min(len(invitation), 1)) // none, or a damaged one
	}
	bearer := ed25519.NewKeyFromSeed(data[signedSize:])
	return text.EncodeToString(slices.Concat(data[:signedSize], bearer.Public().(ed25519.PublicKey), ed25519.Sign(bearer, []byte(key))))
}

// Verify returns an invitation that one of the inviters signed for this cluster, and that the
// server with this key has. It does not look at the time.
func Verify(shown, key string, inviters []string, c Cluster) (i Invitation, err error) {
	data, err := text.DecodeString(shown)
	if err != nil || len(data) != signedSize+ed25519.PublicKeySize+ed25519.SignatureSize {
		return i, errors.New("the invitation is corrupt")
	}
	body, bearer := data[:binary.Size(i)], data[signedSize:][:ed25519.PublicKeySize]
	signed := slices.ContainsFunc(inviters, func(inviter string) bool {
		public, err := base64.StdEncoding.DecodeString(inviter)
		return err == nil && len(public) == ed25519.PublicKeySize && ed25519.Verify(public, c.statement(body, bearer), data[len(body):signedSize])
	})
	switch {
	case !signed:
		return i, errors.New("the invitation is for another cluster, or is not signed by a key in spec.servers.enrol.inviters")
	case !ed25519.Verify(bearer, []byte(key), data[signedSize+len(bearer):]):
		return i, errors.New("the invitation belongs to another server")
	}
	_, err = binary.Decode(body, binary.BigEndian, &i)
	return i, err
}
