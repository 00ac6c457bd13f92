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

// Derive returns the keys derived from the cluster secret, followed during a secret rotation by
// those from the other accepted secret.
func Derive(c cluster.Cluster) ([]identity.Keys, error) {
	own, err := identity.Derive(c.Secret, c.Spec.ID)
	if err != nil || c.AcceptSecret == "" {
		return []identity.Keys{own}, err
	}
	other, err := identity.Derive(c.AcceptSecret, c.Spec.ID)
	return []identity.Keys{own, other}, err
}

// EnrolmentRing returns a keyring for the enrolment port. Its certificate is issued under keys,
// and it trusts certificates issued under any of roots.
func EnrolmentRing(keys identity.Keys, roots []identity.Keys, self identity.Subject) (*identity.Keyring, error) {
	ca, err := identity.EnrolmentAuthority(keys)
	if err != nil {
		return nil, err
	}
	leaf, err := ca.Issue(self)
	if err != nil {
		return nil, err
	}
	var trusted []*x509.Certificate
	for _, r := range roots {
		root, err := identity.EnrolmentAuthority(r)
		if err != nil {
			return nil, err
		}
		trusted = append(trusted, root.Certificate())
	}
	return identity.NewKeyring(leaf, trusted...)
}

// Enrolment returns the keyring for the enrolment port.
func (s *Store) Enrolment() *identity.Keyring { return s.enrolment }

// AgentServerConfig is the agent port's TLS configuration. It rejects connections until this
// server has enrolled.
func (s *Store) AgentServerConfig() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			ring := s.ring()
			if ring == nil {
				return nil, errors.New("not enrolled yet")
			}
			return ring.ServerConfig(), nil
		},
	}
}

// AgentClientConfig is the TLS configuration for calls to an instance's agent port.
func (s *Store) AgentClientConfig(inst string) *tls.Config {
	if ring := s.ring(); ring != nil {
		return ring.ClientConfig(inst)
	}
	// With no trusted roots the call fails with a TLS error.
	return &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: x509.NewCertPool(), ServerName: identity.ServerName}
}

// Identify returns the caller of a verified connection.
func Identify(cs tls.ConnectionState) (agent.Caller, error) {
	inst, hw, err := identity.PeerOf(cs)
	if err != nil {
		return agent.Caller{}, err
	}
	return agent.Caller{Inst: inst, HW: hw, Key: identity.Hash(cs.PeerCertificates[0])}, nil
}

// InstanceOf returns the peer instance of a verified connection.
func InstanceOf(cs tls.ConnectionState) (string, error) {
	inst, _, err := identity.PeerOf(cs)
	return inst, err
}

// RequireCurrentCA rejects a caller whose CA was rotated out after it connected.
func (s *Store) RequireCurrentCA(identify rpc.Identify) rpc.Identify {
	return func(cs tls.ConnectionState) (agent.Caller, error) {
		if ring := s.ring(); ring == nil || !ring.Believes(cs) {
			return agent.Caller{}, errors.New("the caller's certificate was issued by an agent CA that has been replaced")
		}
		return identify(cs)
	}
}
