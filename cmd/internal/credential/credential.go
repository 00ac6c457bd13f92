// Package credential defines how userdata asks a control plane for a Kubernetes client
// certificate, and which certificates a control plane signs. It performs no I/O.
package credential

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// The groups that a certificate can name. Unlike system:masters, both are subject to RBAC.
const (
	Admins  = "kubeadm:cluster-admins"
	Viewers = "muster:viewers"
)

const (
	// Version is the version of Response.
	Version = 1
	// DefaultLifetime is short, because Kubernetes cannot revoke a certificate.
	DefaultLifetime = time.Hour

	minLifetime = 10 * time.Minute
	maxLifetime = 30 * 24 * time.Hour
	// backdate makes a certificate valid on API servers whose clocks are behind the signer's.
	backdate = 5 * time.Minute
)

// Response is the output of bootstrap sign -o json (docs/formats.md).
type Response struct {
	Version     int       `json:"version"`
	Certificate string    `json:"certificate"` // PEM
	CA          string    `json:"ca"`          // PEM
	Issued      time.Time `json:"issued"`      // by the signer's clock
	Address     string    `json:"address"`     // host:port of the signer's API server
	Names       []string  `json:"names"`       // in that API server's certificate
	Warning     string    `json:"warning,omitempty"`
}

var userName = regexp.MustCompile(`^[\pL\pN_][\pL\pM\pN_.@+' -]{0,63}$`)

// CheckUser refuses the names of Kubernetes' own components, which have RBAC bindings and would
// mislead readers of the audit log.
func CheckUser(name string) error {
	for _, prefix := range []string{"system:", "kubeadm:", "kube-", "kubernetes-"} {
		if strings.HasPrefix(strings.ToLower(name), prefix) {
			return fmt.Errorf("user name %.80q is reserved, because it starts with %q", name, prefix)
		}
	}
	if !userName.MatchString(name) || strings.HasSuffix(name, " ") {
		return fmt.Errorf("user name %.80q is invalid: expected a name such as alice or alice@example.net, with at most 64 characters", name)
	}
	return nil
}

// CheckLifetime refuses a lifetime that a control plane does not grant.
func CheckLifetime(d time.Duration) error {
	if d < minLifetime || d > maxLifetime {
		return errors.New("the lifetime must be between 10m and 30d; Kubernetes cannot revoke a certificate, so use a ServiceAccount or OIDC for longer access")
	}
	return nil
}

// NewRequest generates a private key and a certificate signing request, both in PEM format.
func NewRequest(user string) (keyPEM, requestPEM []byte, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	private, keyErr := x509.MarshalPKCS8PrivateKey(key)
	request, requestErr := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: user}}, key)
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}),
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: request}), errors.Join(keyErr, requestErr)
}

// Request is a certificate signing request that ParseRequest has validated.
type Request struct {
	user string
	key  any
}

// ParseRequest accepts a PEM request that has a strong key, a user name and nothing else.
func ParseRequest(data []byte) (Request, error) {
	block, rest := pem.Decode(data)
	if block == nil || block.Type != "CERTIFICATE REQUEST" || strings.TrimSpace(string(rest)) != "" {
		return Request{}, errors.New("expected exactly one PEM block of type CERTIFICATE REQUEST")
	}
	csr, err := x509.ParseCertificateRequest(block.Bytes)
	if err != nil {
		return Request{}, err
	}
	if !strong(csr.PublicKey) {
		return Request{}, errors.New("the key must be ECDSA with at least 256 bits, or RSA with 2048 to 8192 bits")
	}
	if err := csr.CheckSignature(); err != nil {
		return Request{}, fmt.Errorf("the signature is invalid: %w", err)
	}
	if len(csr.Subject.Names) != 1 || len(csr.Extensions) > 0 {
		return Request{}, errors.New("expected only a common name, such as /CN=alice, without groups or extensions")
	}
	if err := CheckUser(csr.Subject.CommonName); err != nil {
		return Request{}, err
	}
	return Request{csr.Subject.CommonName, csr.PublicKey}, nil
}

func strong(key any) bool {
	switch key := key.(type) {
	case *ecdsa.PublicKey:
		return key.Params().BitSize >= 256
	case *rsa.PublicKey:
		return key.N.BitLen() >= 2048 && key.N.BitLen() <= 8192
	}
	return false
}

// Sign issues a client certificate, which expires no later than the CA.
func (r Request) Sign(ca tls.Certificate, readOnly bool, lifetime time.Duration, now time.Time) (*x509.Certificate, error) {
	if err := CheckLifetime(lifetime); err != nil {
		return nil, err
	}
	if now.Before(ca.Leaf.NotBefore) || !now.Before(ca.Leaf.NotAfter) {
		return nil, fmt.Errorf("the cluster CA is valid from %s to %s, but this server's clock shows %s; run bootstrap doctor",
			ca.Leaf.NotBefore.Format(time.RFC3339), ca.Leaf.NotAfter.Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	}
	group := Admins
	if readOnly {
		group = Viewers
	}
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		Subject:   pkix.Name{CommonName: r.user, Organization: []string{group}},
		NotBefore: now.Add(-backdate), NotAfter: now.Add(min(lifetime, ca.Leaf.NotAfter.Sub(now))),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		BasicConstraintsValid: true,
	}, ca.Leaf, r.key, ca.PrivateKey)
	if err != nil {
		return nil, fmt.Errorf("signing the certificate: %w", err)
	}
	return x509.ParseCertificate(der)
}

// Verify checks that the certificate belongs to the key and the CA. It uses the signer's clock,
// because a workstation's clock may be wrong.
func (r Response) Verify(keyPEM []byte) (*x509.Certificate, error) {
	if r.Version != Version {
		return nil, fmt.Errorf("the response has version %d, expected %d; upgrade userdata", r.Version, Version)
	}
	pair, err := tls.X509KeyPair([]byte(r.Certificate), keyPEM)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(r.CA))
	_, err = pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, CurrentTime: r.Issued, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	return pair.Leaf, err
}
