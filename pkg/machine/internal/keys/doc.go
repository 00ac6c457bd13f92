// Package keys stores the agent's keys and certificates, and builds its TLS configurations.
//
// It owns the files under layout.PKI (docs/formats.md): the agent CA, this server's leaf
// certificate and the member keys, which change when the join policy closes or the CA is
// rotated. It also tracks the list of revoked instances. Store implements bootstrap.Trust,
// and Members implements bootstrap.MemberKeys. The cryptography is in pkg/identity.
package keys
