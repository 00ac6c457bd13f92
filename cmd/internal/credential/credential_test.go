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
	"slices"
	"strings"
	"testing"
	"time"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func encode(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

// epoch is far from the real time, like the clock of a badly set workstation.
var epoch = time.Date(2001, 1, 1, 0, 0, 0, 0, time.UTC)

func newCA() tls.Certificate {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	ca := &x509.Certificate{Subject: pkix.Name{CommonName: "kubernetes"}, IsCA: true, BasicConstraintsValid: true, NotBefore: epoch.Add(-time.Hour), NotAfter: epoch.Add(48 * time.Hour)}
	return tls.Certificate{PrivateKey: key, Leaf: must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, ca, ca, key.Public(), key))))}
}

func TestParseRequest(t *testing.T) {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	request := func(key any, subject pkix.Name, sans ...string) string {
		return encode("CERTIFICATE REQUEST", must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: subject, DNSNames: sans}, key)))
	}
	named := func(name string) string { return request(key, pkix.Name{CommonName: name}) }
	alice := pkix.Name{CommonName: "alice"}
	block, _ := pem.Decode([]byte(named("alice")))
	for _, name := range []string{"alice", "alice+ci@example.net", "Zoë O'Neill"} {
		if r, err := ParseRequest([]byte(named(name))); err != nil || r.user != name {
			t.Errorf("%s: got user %q, error %v", name, r.user, err)
		}
	}
	for name, c := range map[string]struct{ request, want string }{
		"empty":          {"", "exactly one"},
		"two requests":   {named("a") + named("b"), "exactly one"},
		"altered":        {encode(block.Type, []byte(strings.Replace(string(block.Bytes), "alice", "carol", 1))), "signature"},
		"short RSA key":  {request(must(rsa.GenerateKey(rand.Reader, 1024)), alice), "the key must"},
		"small curve":    {request(must(ecdsa.GenerateKey(elliptic.P224(), rand.Reader)), alice), "the key must"},
		"group":          {request(key, pkix.Name{CommonName: "alice", Organization: []string{"system:masters"}}), "only a common name"},
		"only a group":   {request(key, pkix.Name{Organization: []string{"system:masters"}}), "invalid"},
		"SAN":            {request(key, alice, "kubernetes"), "only a common name"},
		"node":           {named("system:node:w1"), "reserved"},
		"kubelet client": {named("kube-apiserver-kubelet-client"), "reserved"},
		"admin.conf":     {named("kubernetes-admin"), "reserved"},
		"line break":     {named("alice\n"), "invalid"},
		"long":           {named(strings.Repeat("a", 65)), "invalid"},
	} {
		if _, err := ParseRequest([]byte(c.request)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

func TestSign(t *testing.T) {
	key, csr, err := NewRequest("alice")
	r, ca := must(ParseRequest(must(csr, err))), newCA()
	cert := must(r.Sign(ca, false, time.Hour, epoch))
	if cert.Subject.String() != "CN=alice,O=kubeadm:cluster-admins" || cert.IsCA || !slices.Equal(cert.ExtKeyUsage, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}) {
		t.Errorf("subject %s, CA %t, usages %v", cert.Subject, cert.IsCA, cert.ExtKeyUsage)
	}
	if epoch.Sub(cert.NotBefore) != 5*time.Minute || cert.NotAfter.Sub(epoch) != time.Hour {
		t.Errorf("valid from %s to %s", cert.NotBefore, cert.NotAfter)
	}
	if long := must(r.Sign(ca, true, maxLifetime, epoch)); !long.NotAfter.Equal(ca.Leaf.NotAfter) || long.Subject.String() != "CN=alice,O=muster:viewers" {
		t.Errorf("%s expires on %s, the CA on %s", long.Subject, long.NotAfter, ca.Leaf.NotAfter)
	}
	for lifetime, now := range map[time.Duration]time.Time{-time.Hour: epoch, maxLifetime + 1: epoch, time.Hour: ca.Leaf.NotAfter} {
		if _, err := r.Sign(ca, false, lifetime, now); err == nil {
			t.Errorf("signed for %s on %s", lifetime, now)
		}
	}

	response := Response{Version: Version, Certificate: encode("CERTIFICATE", cert.Raw), CA: encode("CERTIFICATE", ca.Leaf.Raw), Issued: epoch}
	if _, err := response.Verify(key); err != nil {
		t.Error(err)
	}
	otherKey, _, err := NewRequest("alice")
	if _, err := response.Verify(must(otherKey, err)); err == nil {
		t.Error("accepted a certificate for another key")
	}
	response.CA = encode("CERTIFICATE", newCA().Leaf.Raw)
	if _, err := response.Verify(key); err == nil {
		t.Error("accepted a certificate from another CA")
	}
}
