package session

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/invitation"
)

// Enroller asks control planes for this server's certificate, with all that it can show.
type Enroller struct {
	*Session
	tpm seam.TPM

	mu    sync.Mutex
	asked bool // the TPM is, once a closed door has use for it
	own   *agent.Endorsement
}

// Endorsement is nil without a TPM that works, and, unless ask is set, until it was asked.
func (k *Enroller) Endorsement(ctx context.Context, ask bool) *agent.Endorsement {
	k.mu.Lock()
	defer k.mu.Unlock()
	if ask && !k.asked {
		var err error
		if k.own, err = k.tpm.Endorsement(ctx); err != nil {
			k.Log.Warn("this server goes on without its TPM", "error", err)
		}
		k.asked = true
	}
	return k.own
}

// enrol asks until one signs.
func (k *Enroller) enrol(ctx context.Context, planes []agent.Peer, csr []byte) (e agent.Enrolment, err error) {
	key, err := k.Fabric.Trust.KeyOf(csr)
	if err != nil {
		return e, err
	}
	request := agent.EnrolRequest{CSR: csr, Knock: agent.Knock{
		Name: k.Self.Node.Name, Joining: k.Joining(), Invitation: invitation.Show(k.Cluster.Spec.Join.Invitation.Reveal(), key), TPM: k.Endorsement(ctx, false),
	}}
	var signer agent.Peer
	ask := func(ctx context.Context, p agent.Peer) (err error) {
		signer = p
		e, err = k.Fabric.Calls.Enrol(ctx, p, request)
		return err
	}
	err = CallFirst(ctx, planes, ask)
	if errors.Is(err, agent.ErrUnapproved) && request.Knock.TPM == nil && k.Endorsement(ctx, true) != nil {
		return k.enrol(ctx, planes, csr)
	}
	if err != nil || e.Challenge == nil {
		return e, err
	}
	if request.Knock.Answer, err = k.tpm.Answer(ctx, e.Challenge, key); err == nil {
		err = CallFirst(ctx, []agent.Peer{signer}, ask)
	}
	if err == nil && e.Challenge != nil {
		err = fmt.Errorf("%s did not accept the answer of this server's TPM; it is asked again", signer.Address)
	}
	return e, err
}

// JoinPolicyClosed says that this server has nothing more to learn from those who only have the secret.
func (s *Session) JoinPolicyClosed() bool {
	return s.Fabric.Keys.State().Closed && s.Fence.Decree().Phase == election.PhaseSealed
}
