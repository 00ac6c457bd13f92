package kubeapi

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/url"
	"testing"
)

func TestKept(t *testing.T) {
	at, ca := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprintf(w, "%q", r.RemoteAddr) }))
	var kept Kept
	from := func(client string, roots ...*x509.Certificate) (port string) {
		a := Access{Server: &url.URL{Scheme: "https", Host: at.String()}, Roots: x509.NewCertPool(), Client: &tls.Certificate{Certificate: [][]byte{[]byte(client)}}}
		a.Roots.AppendCertsFromPEM(ca)
		for _, root := range roots {
			a.Roots.AddCert(root)
		}
		if err := kept.API(a).Call(t.Context(), http.MethodGet, At("/"), nil, &port); err != nil {
			t.Fatal(err)
		}
		return port
	}
	first, again, renewed, otherCA := from("old"), from("old"), from("new"), from("new", &x509.Certificate{Raw: []byte("another")})
	if first != again || renewed == first || otherCA == renewed {
		t.Errorf("calls came from %s and %s, with a new certificate from %s, with another CA from %s; expected the first two alike", first, again, renewed, otherCA)
	}
}
