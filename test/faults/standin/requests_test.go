package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	agent "github.com/mustermetal/muster/pkg/kubeadm"
	"github.com/mustermetal/muster/pkg/layout"
)

func testAuthority(t *testing.T) authority {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "kubernetes"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(year),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return authority{cert: cert, pem: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), key: key}
}

func kubeletRequest(t *testing.T, node string) []byte {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{
		Subject: pkix.Name{CommonName: "system:node:" + node, Organization: []string{"system:nodes"}},
	}, key)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})
}

// A kubelet gets a certificate for the node that its token was made for, by the agent's
// approval, and for no other one.
func TestTokenJoinsOneNode(t *testing.T) {
	databases = t.TempDir()
	ca := testAuthority(t)
	e := &etcd{pod: pod{Name: "cp1", Address: "127.0.0.1", Cluster: "c", Member: "1"}}
	if err := e.with(func(db *database) error {
		db.Members = []etcdMember{{ID: "1", Name: "cp1", PeerURLs: []string{peerURL("127.0.0.1")}}}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	certPEM, keyPEM, err := ca.issue(subject{name: "kube-apiserver", ips: []net.IP{net.IPv4(127, 0, 0, 1)}})
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(ca.cert)
	server := httptest.NewUnstartedServer(&apiServer{etcd: e, ca: ca})
	server.TLS = &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair}, ClientCAs: roots, ClientAuth: tls.VerifyClientCertIfGiven}
	server.StartTLS()
	t.Cleanup(server.Close)

	root := t.TempDir()
	if err := os.MkdirAll(filepath.Join(root, "etc/kubernetes"), 0o755); err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{layout.AdminConf, controllerManagerConf} {
		if err := ca.ensureKubeconfig(filepath.Join(root, file), server.URL, subject{name: "kubernetes-admin", group: "kubeadm:cluster-admins"}); err != nil {
			t.Fatal(err)
		}
	}
	k := &agent.Kubeadm{Root: root}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	approving := make(chan error, 1)
	go func() { approving <- k.ApproveJoins(ctx) }()
	token, err := k.JoinToken(ctx, "w1")
	if err != nil {
		t.Fatal(err)
	}
	kubelet, err := newKubeconfig(server.URL, ca.pem).open(token)
	if err != nil {
		t.Fatal(err)
	}
	if err := kubelet.call(ctx, http.MethodGet, "/api/v1/nodes/w1", nil, nil); code(err) != http.StatusNotFound {
		t.Errorf("kubeadm join looks for a node of its name: %v, want that there is none", err)
	}
	if err := kubelet.call(ctx, http.MethodGet, "/api/v1/namespaces/kube-system/secrets", nil, nil); code(err) != http.StatusForbidden {
		t.Errorf("a token reads Secrets: %v", err)
	}
	if certificate, err := obtain(ctx, kubelet, kubeletRequest(t, "w1")); err != nil || certificate == "" {
		t.Errorf("its own node: %q, %v", certificate, err)
	}
	if certificate, err := obtain(ctx, kubelet, kubeletRequest(t, "cp1")); err == nil || certificate != "" || !strings.Contains(err.Error(), "denied: muster: the bootstrap token is for node w1") {
		t.Errorf("another node: %q, %v", certificate, err)
	}
	cancel()
	if err := <-approving; err == nil {
		t.Error("the watch ended well before it was told to end")
	}
}
