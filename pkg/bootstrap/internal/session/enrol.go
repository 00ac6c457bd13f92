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

// Enroller requests this server's certificate from the control planes, presenting all available
// credentials.
type Enroller struct {
	*Session
	tpm seam.TPM

	mu          sync.Mutex
	queried     bool // the TPM is queried only once a closed join policy requires it
	endorsement *agent.Endorsement
}

// Endorsement returns the TPM's endorsement, or nil if there is no working TPM. The TPM is first queried
// when ask is set; until then the result is nil.
func (e *Enroller) Endorsement(ctx context.Context, ask bool) *agent.Endorsement {
	e.mu.Lock()
	defer e.mu.Unlock()
	if ask && !e.queried {
		var err error
		if e.endorsement, err = e.tpm.Endorsement(ctx); err != nil {
			e.Log.Warn("cannot use the TPM; continuing without it", "error", err)
		}
		e.queried = true
	}
	return e.endorsement
}

// enrol tries each control plane until one signs the request.
func (e *Enroller) enrol(ctx context.Context, planes []agent.Peer, csr []byte) (reply agent.Enrolment, err error) {
	key, err := e.Fabric.Trust.KeyOf(csr)
	if err != nil {
		return reply, err
	}
	request := agent.EnrolRequest{CSR: csr, Knock: agent.Knock{
		Name: e.Self.Node.Name, Joining: e.Joining(), Invitation: invitation.Show(e.Cluster.Spec.Join.Invitation.Reveal(), key), TPM: e.Endorsement(ctx, false),
	}}
	var signer agent.Peer
	call := func(ctx context.Context, p agent.Peer) (err error) {
		signer = p
		reply, err = e.Fabric.Calls.Enrol(ctx, p, request)
		return err
	}
	err = CallFirst(ctx, planes, call)
	if errors.Is(err, agent.ErrUnapproved) && request.Knock.TPM == nil && e.Endorsement(ctx, true) != nil {
		return e.enrol(ctx, planes, csr)
	}
	if err != nil || reply.Challenge == nil {
		return reply, err
	}
	if request.Knock.Answer, err = e.tpm.Answer(ctx, reply.Challenge, key); err == nil {
		err = CallFirst(ctx, []agent.Peer{signer}, call)
	}
	if err == nil && reply.Challenge != nil {
		err = fmt.Errorf("%s rejected this server's TPM challenge response; retrying", signer.Address)
	}
	return reply, err
}

// JoinPolicyClosed reports whether the cluster is sealed and its join policy is closed. If so, this server
// needs no information from peers that have only the cluster secret.
func (s *Session) JoinPolicyClosed() bool {
	return s.Fabric.Keys.State().Closed && s.Fence.Decree().Phase == election.PhaseSealed
}
