// Package tpm proves that a server is the hardware that it was: a control plane encrypts a
// challenge to the endorsement key, and only that TPM can open it. Nothing is stored in the TPM.
//
// Floor 2, for muster's own programs. The library is google/go-tpm.
package tpm

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"io"

	"github.com/google/go-tpm/legacy/tpm2"
	"github.com/google/go-tpm/legacy/tpm2/credactivation"
	"github.com/google/go-tpm/tpmutil"

	"github.com/mustermetal/muster/pkg/agent"
)

// Device is the kernel's way to the TPM that several programs can share.
const Device = "/dev/tpmrm0"

var (
	aes128 = &tpm2.SymScheme{Alg: tpm2.AlgAES, KeyBits: 128, Mode: tpm2.AlgCFB}
	// endorsementKey is template L-1 of the TCG's EK Credential Profile, so that the key is the one
	// in the maker's certificate. Its policy asks for the endorsement hierarchy's secret.
	endorsementKey = tpm2.Public{
		Type: tpm2.AlgRSA, NameAlg: tpm2.AlgSHA256,
		Attributes: tpm2.FlagFixedTPM | tpm2.FlagFixedParent | tpm2.FlagSensitiveDataOrigin | tpm2.FlagAdminWithPolicy | tpm2.FlagRestricted | tpm2.FlagDecrypt,
		AuthPolicy: []byte("\x83\x71\x97\x67\x44\x84\xb3\xf8\x1a\x90\xcc\x8d\x46\xa5\xd7\x24\xfd\x52\xd7\x6e\x06\x52\x0b\x64\xf2\xa1\xda\x1b\x33\x14\x69\xaa"),

		RSAParameters: &tpm2.RSAParams{Symmetric: aes128, KeyBits: 2048, ModulusRaw: make([]byte, 256)},
	}
	// object is any other key: a challenge has to name one. Wrong answers must not count towards
	// a lockout that the disk's encryption shares.
	object = tpm2.Public{
		Type: tpm2.AlgKeyedHash, NameAlg: tpm2.AlgSHA256,
		Attributes: tpm2.FlagFixedTPM | tpm2.FlagFixedParent | tpm2.FlagSensitiveDataOrigin | tpm2.FlagUserWithAuth | tpm2.FlagSign | tpm2.FlagNoDA,

		KeyedHashParameters: &tpm2.KeyedHashParams{Alg: tpm2.AlgHMAC, Hash: tpm2.AlgSHA256},
	}
)

// Request is what the agent wants of its TPM, and Reply what it gets.
type (
	Request struct {
		Challenge []byte `json:"challenge,omitempty"` // none: only the endorsement key
		Key       string `json:"key,omitempty"`       // hash of the key that is to be admitted
	}
	Reply struct {
		Endorsement *agent.Endorsement `json:"endorsement,omitempty"` // nil: there is no TPM
		Answer      []byte             `json:"answer,omitempty"`
	}
)

// Ask opens a TPM, a device or the socket of a software one. An error that wraps fs.ErrNotExist
// says that there is none.
func Ask(path string, r Request) (reply Reply, err error) {
	tpm, err := tpmutil.OpenTPM(path)
	if err != nil {
		return reply, fmt.Errorf("opening the TPM: %w", err)
	}
	defer tpm.Close()
	ek, public, err := tpm2.CreatePrimary(tpm, tpm2.HandleEndorsement, tpm2.PCRSelection{}, "", "", endorsementKey)
	if err != nil {
		return reply, fmt.Errorf("reading the endorsement key of %s: %w; the device must be a TPM 2.0 whose endorsement hierarchy is enabled and has no password", path, err)
	}
	defer tpm2.FlushContext(tpm, ek) //nolint:errcheck // the kernel does it, too
	other, _, _, _, _, name, err := tpm2.CreatePrimaryEx(tpm, tpm2.HandleEndorsement, tpm2.PCRSelection{}, "", "", object)
	if err != nil {
		return reply, fmt.Errorf("creating a key in %s: %w", path, err)
	}
	defer tpm2.FlushContext(tpm, other) //nolint:errcheck // as above
	reply.Endorsement = &agent.Endorsement{Object: name[max(len(name)-sha256.Size, 0):]}
	if reply.Endorsement.Key, err = x509.MarshalPKIXPublicKey(public); err != nil || r.Challenge == nil {
		return reply, err
	}
	secret, err := activate(tpm, ek, other, r.Challenge)
	if err != nil {
		return reply, fmt.Errorf("%s cannot decrypt the challenge: %w", path, err)
	}
	// The secret stays here. Else whoever poses as a control plane would pass its own challenge on.
	reply.Answer = mac(secret, r.Key)
	return reply, nil
}

func activate(tpm io.ReadWriter, ek, other tpmutil.Handle, challenge []byte) ([]byte, error) {
	var credential, seed tpmutil.U16Bytes
	if _, err := tpmutil.Unpack(challenge, &credential, &seed); err != nil {
		return nil, err
	}
	session, _, err := tpm2.StartAuthSession(tpm, tpm2.HandleNull, tpm2.HandleNull, make([]byte, 16), nil, tpm2.SessionPolicy, tpm2.AlgNull, tpm2.AlgSHA256)
	if err != nil {
		return nil, err
	}
	defer tpm2.FlushContext(tpm, session) //nolint:errcheck // the kernel does it, too
	password := tpm2.AuthCommand{Session: tpm2.HandlePasswordSession, Attributes: tpm2.AttrContinueSession}
	if _, _, err := tpm2.PolicySecret(tpm, tpm2.HandleEndorsement, password, session, nil, nil, nil, 0); err != nil {
		return nil, err
	}
	return tpm2.ActivateCredentialUsingAuth(tpm, []tpm2.AuthCommand{password, {Session: session, Attributes: tpm2.AttrContinueSession}}, other, ek, credential, seed)
}

func mac(secret []byte, text string) []byte {
	h := hmac.New(sha256.New, secret)
	h.Write([]byte(text))
	return h.Sum(nil)
}

// Challenger makes challenges and keeps nothing for any of them.
type Challenger struct{ secret []byte }

// NewChallenger knows the answers to its own challenges only.
func NewChallenger() Challenger { return Challenger{[]byte(rand.Text())} }

func (c Challenger) secretFor(e *agent.Endorsement, key string) []byte {
	return mac(c.secret, e.Hash()+" "+key)
}

// Challenge is for the TPM with that endorsement key, in the server that has key.
func (c Challenger) Challenge(e *agent.Endorsement, key string) ([]byte, error) {
	public, err := x509.ParsePKIXPublicKey(e.Key)
	if err != nil || len(e.Object) != sha256.Size {
		return nil, errors.Join(err, errors.New("the server did not present a valid TPM key"))
	}
	credential, seed, err := credactivation.Generate(&tpm2.HashValue{Alg: tpm2.AlgSHA256, Value: e.Object}, public, int(aes128.KeyBits/8), c.secretFor(e, key))
	if err != nil {
		return nil, fmt.Errorf("creating a TPM challenge: %w", err)
	}
	return append(credential, seed...), nil // each begins with its length
}

// Proves checks an answer.
func (c Challenger) Proves(e *agent.Endorsement, key string, answer []byte) bool {
	return e != nil && hmac.Equal(answer, mac(c.secretFor(e, key), key))
}
