package agent

import (
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/mustermetal/muster/pkg/member"
)

// Knock is what a server shows at a closed door.
type Knock struct {
	Name       string       `json:"name"`
	Joining    bool         `json:"joining,omitempty"`
	Invitation string       `json:"invitation,omitempty"`
	TPM        *Endorsement `json:"tpm,omitempty"`
	Answer     []byte       `json:"answer,omitempty"` // to the challenge in the last reply
}

// Endorsement is what a challenge to a TPM is made for.
type Endorsement struct {
	Key    []byte `json:"key"`    // the endorsement key, PKIX
	Object []byte `json:"object"` // digest in the name of another key of that TPM
}

// Hash is how the directory and the cluster file name the TPM; "" for none.
func (e *Endorsement) Hash() string {
	if e == nil {
		return ""
	}
	return fmt.Sprintf("sha256:%x", sha256.Sum256(e.Key))
}

// ErrUnapproved says that the door is closed, and the caller has no way in.
var ErrUnapproved = errors.New("this server is waiting for approval")

// KeysRequest is how a member keeps up with what members trust.
type KeysRequest struct {
	Has       member.KeyState `json:"has"`
	PublicKey []byte          `json:"publicKey"`         // that later keys are sealed to
	Revoked   string          `json:"revoked,omitempty"` // stands for the list that it got last
	TPM       string          `json:"tpm,omitempty"`     // hash of its endorsement key
}

// KeysReply has what the caller lacks.
type KeysReply struct {
	Sealed  []byte           `json:"sealed,omitempty"`
	Revoked []member.Revoked `json:"revoked,omitempty"`
	Soon    bool             `json:"soon,omitempty"` // a change is due or under way
	// WantsTPM says that the door is closed, and no endorsement key is recorded for the caller.
	WantsTPM bool `json:"wantsTPM,omitempty"`
}
