package corporate

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

// CA is a private certificate authority.
type CA struct {
	PEM    string
	server tls.Certificate
}

// NewCA creates a CA, and a server certificate for *.corp.test and 127.0.0.1.
func NewCA(t *testing.T) CA {
	t.Helper()
	issue := func(template *x509.Certificate, issuer *tls.Certificate) tls.Certificate {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		template.Subject, template.NotBefore, template.NotAfter = pkix.Name{CommonName: rand.Text()}, time.Now().Add(-time.Hour), time.Now().Add(24*time.Hour)
		if issuer == nil {
			issuer = &tls.Certificate{Leaf: template, PrivateKey: key}
		}
		der, err := x509.CreateCertificate(rand.Reader, template, issuer.Leaf, key.Public(), issuer.PrivateKey)
		if err != nil {
			t.Fatal(err)
		}
		leaf, err := x509.ParseCertificate(der)
		if err != nil {
			t.Fatal(err)
		}
		return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}
	}
	root := issue(&x509.Certificate{IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}, nil)
	return CA{
		PEM:    string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Leaf.Raw})),
		server: issue(&x509.Certificate{DNSNames: []string{"*.corp.test"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}, &root),
	}
}

// Serve serves HTTPS on a listener until the test ends.
func (ca CA) Serve(t *testing.T, l net.Listener, h http.Handler) {
	Serve(t, tls.NewListener(l, &tls.Config{Certificates: []tls.Certificate{ca.server}}), h)
}

// Serve serves HTTP on a listener until the test ends.
func Serve(t *testing.T, l net.Listener, h http.Handler) {
	server := &httptest.Server{Listener: l, Config: &http.Server{Handler: h, ErrorLog: log.New(io.Discard, "", 0)}}
	server.Start()
	t.Cleanup(server.Close)
}

// Listen listens on a port of 127.0.0.1. Every port is free in an Isolated test.
func Listen(t *testing.T, port int) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// The credentials that BasicAuth and TokenAuth require.
const (
	RegistryUser     = "robot$puller"
	RegistryPassword = `#r3g: "pass" w@rd\`
)

func hasPassword(r *http.Request) bool {
	user, password, _ := r.BasicAuth()
	return user == RegistryUser && password == RegistryPassword
}

// BasicAuth requires the password on each request to a registry.
func BasicAuth(registry http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !hasPassword(r) {
			w.Header().Set("WWW-Authenticate", `Basic realm="corp"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		registry.ServeHTTP(w, r)
	})
}

// TokenAuth requires a Bearer token for a registry, as Docker Hub does. It exchanges the password
// for a token at /token, which clients are told to reach at realm.
func TokenAuth(registry http.Handler, realm string) http.Handler {
	token := rand.Text()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/token" && hasPassword(r):
			fmt.Fprintf(w, `{"token": %q, "expires_in": 300}`, token)
		case r.Header.Get("Authorization") == "Bearer "+token:
			registry.ServeHTTP(w, r)
		default:
			w.Header().Set("WWW-Authenticate", fmt.Sprintf(`Bearer realm="%s/token",service="corp"`, realm))
			w.WriteHeader(http.StatusUnauthorized)
		}
	})
}
