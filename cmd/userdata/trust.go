package main

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"

	"github.com/mustermetal/muster/pkg/cluster"
)

// trust adds spec.trust to this machine's CAs, because lock reads the mirrors that servers use.
func (s source) trust(t cluster.Trust) {
	transport, ok := s.http.Transport.(*http.Transport)
	if !ok || t.PEM() == "" {
		return
	}
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	roots.AppendCertsFromPEM([]byte(t.PEM())) // validated with the cluster file
	transport.TLSClientConfig = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
}
