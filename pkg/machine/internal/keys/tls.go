package keys

import (
	"crypto/tls"
	"crypto/x509"
	"errors"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/identity"
	"github.com/mustermetal/muster/pkg/rpc"
)

// Derive are the keys of the secret, and of the other one while it changes.
func Derive(c cluster.Cluster) ([]identity.Keys, error) {
	own, err := identity.Derive(c.Secret, c.Spec.ID)
	if err != nil || c.AcceptSecret == "" {
		return []identity.Keys{own}, err
	}
	other, err := identity.Derive(c.AcceptSecret, c.Spec.ID)
	return []identity.Keys{own, other}, err
}

// EnrolmentRing is a certificate by one secret, for the port where all of those of
// the roots are believed.
func EnrolmentRing(keys identity.Keys, roots []identity.Keys, self identity.Subject) (*identity.Keyring, error) {
	ca, err := identity.EnrolmentAuthority(keys)
	if err != nil {
		return nil, err
	}
	leaf, err := ca.Issue(self)
	if err != nil {
		return nil, err
	}
	var believed []*x509.Certificate
	for _, r := range roots {
		root, err := identity.EnrolmentAuthority(r)
		if err != nil {
			return nil, err
		}
		believed = append(believed, root.Certificate())
	}
	return identity.NewKeyring(leaf, believed...)
}

// Enrolment returns the keyring for the enrolment port.
func (t *Store) Enrolment() *identity.Keyring { return t.enrolment }

// AgentServerConfig is the agent port's TLS: it refuses until this server enrolled.
func (t *Store) AgentServerConfig() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			ring := t.ring()
			if ring == nil {
				return nil, errors.New("not enrolled yet")
			}
			return ring.ServerConfig(), nil
		},
	}
}

// AgentClientConfig is the TLS of a call to the agent port.
func (t *Store) AgentClientConfig(inst string) *tls.Config {
	if ring := t.ring(); ring != nil {
		return ring.ClientConfig(inst)
	}
	// Trusts nobody: the call fails with a sentence of TLS.
	return &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: x509.NewCertPool(), ServerName: identity.ServerName}
}

// Identify reads the caller of a verified connection.
func Identify(cs tls.ConnectionState) (agent.Caller, error) {
	inst, hw, err := identity.PeerOf(cs)
	if err != nil {
		return agent.Caller{}, err
	}
	return agent.Caller{Inst: inst, HW: hw, Key: identity.Hash(cs.PeerCertificates[0])}, nil
}

// InstanceOf reads the instance of a verified connection.
func InstanceOf(cs tls.ConnectionState) (string, error) {
	inst, _, err := identity.PeerOf(cs)
	return inst, err
}

// RequireCurrentCA refuses a caller whose connection has outlived the CA of its certificate.
func (t *Store) RequireCurrentCA(identify rpc.Identify) rpc.Identify {
	return func(cs tls.ConnectionState) (agent.Caller, error) {
		if ring := t.ring(); ring == nil || !ring.Believes(cs) {
			return agent.Caller{}, errors.New("the caller's certificate is of an agent CA that was replaced")
		}
		return identify(cs)
	}
}
