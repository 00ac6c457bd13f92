package joinpolicy

import (
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
)

// Deps are the dependencies for enforcing the join policy.
type Deps struct {
	TPM seam.TPM
}

// Components are the parts of this package that the agent runs or serves.
type Components struct {
	// Policy enforces the join policy and distributes the members' keys.
	Policy *Policy
	// Keys synchronises and rotates the members' keys.
	Keys *KeyManager
}

// New wires the components.
func New(s *session.Session, d Deps) Components {
	policy := &Policy{Session: s, tpm: d.TPM}
	return Components{Policy: policy, Keys: &KeyManager{Session: s, policy: policy, rotationStarted: make(chan struct{}, 1)}}
}
