package session

import (
	"context"
	"fmt"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/encryption"
)

// OpenKeys decrypts and parses Secrets encryption keys that were sealed to this server.
func OpenKeys(t seam.Trust, sealed []byte) (encryption.Keys, error) {
	plain, err := t.Open(sealed)
	if err != nil {
		return encryption.Keys{}, fmt.Errorf("decrypting the Secrets encryption keys: %w", err)
	}
	keys, err := encryption.Parse(plain)
	if err != nil {
		err = fmt.Errorf("parsing the Secrets encryption keys from another control plane: %w", err)
	}
	return keys, err
}

// FetchKeys gets the Secrets encryption keys of another control plane, which may have none.
func (s *Session) FetchKeys(ctx context.Context, from agent.Peer) (encryption.Keys, error) {
	public, err := s.Fabric.Trust.Receiver()
	if err != nil {
		return encryption.Keys{}, err
	}
	reply, err := s.Fabric.Calls.Encryption(ctx, from, agent.EncryptionRequest{PublicKey: public})
	if err != nil || len(reply.Sealed) == 0 {
		return encryption.Keys{}, err
	}
	return OpenKeys(s.Fabric.Trust, reply.Sealed)
}

// CABundle holds the CAs that a control plane sends to a joining one, sealed to the recipient's key.
type CABundle struct {
	Version     int    `json:"version"`
	Authorities []byte `json:"authorities"`
	AgentCA     []byte `json:"agentCA"`
}

// CABundleVersion is the format version of CABundle.
const CABundleVersion = 1
