package seam

import (
	"context"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/member"
)

// MemberKeys are those that change in a formed cluster: gossip's, and the agent CA. Each change is
// on the disk, and in use, when its method returns.
type MemberKeys interface {
	State() member.KeyState
	// Advance makes the keys of the next state, on a control plane.
	Advance(next member.KeyState) error
	// Export is for another member; Import takes that, if it is later than what is here.
	Export(controlPlane bool) ([]byte, error)
	Import(keys []byte) error
	// Stale says that this server has no certificate of the CA that signs now.
	Stale() bool
	// Revoke is for a worker: on control planes the directory keeps the list.
	Revoke(all []member.Revoked) error
}

// TPM is this server's own, and the check of another's. key is the hash of the key that is to
// be admitted.
type TPM interface {
	// Endorsement is nil where there is none.
	Endorsement(ctx context.Context) (*agent.Endorsement, error)
	Answer(ctx context.Context, challenge []byte, key string) ([]byte, error)
	Challenge(e *agent.Endorsement, key string) ([]byte, error)
	Proves(e *agent.Endorsement, key string, answer []byte) bool
}

// Admissions are what the directory keeps of a closed door.
type Admissions interface {
	// Admit writes an admission and binds its key at once, while fewer than limit use the same up;
	// else it wraps agent.ErrRefused. An approval that no server has used has no key.
	Admit(ctx context.Context, a member.Admission, key string, limit int) error
	Admissions(ctx context.Context) ([]member.Admission, error)
	// RecordTPM keeps the first endorsement key of a member.
	RecordTPM(ctx context.Context, inst, key string) error
}
