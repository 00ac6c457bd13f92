package seam

import (
	"context"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/member"
)

// MemberKeys manages the keys that can be rotated in a formed cluster: the gossip key and the agent CA.
// Each change is persisted and in effect when the method returns.
type MemberKeys interface {
	State() member.KeyState
	// Advance generates the keys for the next state. It runs on a control plane.
	Advance(next member.KeyState) error
	// Export returns the keys for another member.
	Export(controlPlane bool) ([]byte, error)
	// Import installs exported keys if they are newer than the local ones.
	Import(keys []byte) error
	// Stale reports whether this server lacks a certificate from the current signing CA.
	Stale() bool
	// Revoke sets a worker's revocation list. On control planes, the directory stores the list.
	Revoke(all []member.Revoked) error
}

// TPM uses this server's TPM and verifies those of other servers. In each method, key is the hash of the
// key to be admitted.
type TPM interface {
	// Endorsement returns nil if there is no TPM endorsement.
	Endorsement(ctx context.Context) (*agent.Endorsement, error)
	Answer(ctx context.Context, challenge []byte, key string) ([]byte, error)
	Challenge(e *agent.Endorsement, key string) ([]byte, error)
	Proves(e *agent.Endorsement, key string, answer []byte) bool
}

// Admissions stores in the directory which servers are admitted under a closed join policy.
type Admissions interface {
	// Admit atomically records an admission and binds its key, provided that fewer than limit admissions
	// have the same Of. Otherwise the error wraps agent.ErrRefused. An approval that no server has used
	// yet has no key.
	Admit(ctx context.Context, a member.Admission, key string, limit int) error
	Admissions(ctx context.Context) ([]member.Admission, error)
	// RecordTPM stores a member's first endorsement key.
	RecordTPM(ctx context.Context, inst, key string) error
}
