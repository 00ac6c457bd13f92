// Package apiserver runs a real API server of Kubernetes for tests that have to know what
// it does. test/kubeapi is the stand-in for all others.
package apiserver

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/kubeapi"
)

// Start starts one with an etcd of its own, on loopback, for the length of a
// test, and returns an administrator's access. Both programs are those of the test servers;
// where none were built, the test is skipped.
func Start(t *testing.T) kubeapi.Access {
	t.Helper()
	cache := os.Getenv("MUSTER_CACHE")
	if dir, err := os.UserCacheDir(); cache == "" && err == nil {
		cache = filepath.Join(dir, "muster")
	}
	found, err := filepath.Glob(filepath.Join(cache, "components-*/bin/kube-apiserver"))
	if err != nil || len(found) == 0 {
		t.Skip("no kube-apiserver (make e2e builds one): nothing was tried against a real API server")
	}
	s, err := Launch(t.Context(), filepath.Dir(slices.Max(found)), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if output := s.Stop(); t.Failed() {
			fmt.Fprint(t.Output(), output)
		}
	})
	return s.Access
}

// Server is a running API server and its etcd.
type Server struct {
	Access   kubeapi.Access // of an administrator
	dir      string
	programs []*exec.Cmd
}

// Launch starts the etcd and kube-apiserver in the directory bin on loopback, with their files in
// dir, and waits until the API server is ready.
func Launch(ctx context.Context, bin, dir string) (_ *Server, err error) {
	admin, err := administrator(dir)
	if err != nil {
		return nil, err
	}
	ports, err := freePorts(3)
	if err != nil {
		return nil, err
	}
	store, peers, secure := ports[0], ports[1], ports[2]
	s := &Server{Access: kubeapi.Access{Server: &url.URL{Scheme: "https", Host: secure}, Client: &admin}, dir: dir}
	defer func() {
		if err != nil {
			err = fmt.Errorf("%w\n%s", err, s.Stop())
		}
	}()
	if err := s.run(filepath.Join(bin, "etcd"), "--data-dir="+filepath.Join(dir, "etcd"), "--unsafe-no-fsync",
		"--listen-client-urls=http://"+store, "--advertise-client-urls=http://"+store, "--listen-peer-urls=http://"+peers,
		"--initial-advertise-peer-urls=http://"+peers, "--initial-cluster=default=http://"+peers); err != nil {
		return nil, err
	}
	key := filepath.Join(dir, "admin.key")
	if err := s.run(filepath.Join(bin, "kube-apiserver"), "--etcd-servers=http://"+store, "--bind-address=127.0.0.1", "--secure-port="+s.Access.Server.Port(), "--cert-dir="+dir,
		"--client-ca-file="+filepath.Join(dir, "admin.crt"), "--authorization-mode=RBAC", "--service-cluster-ip-range=10.96.0.0/16,fd98::/108",
		"--service-account-issuer=https://muster.invalid", "--service-account-key-file="+key, "--service-account-signing-key-file="+key); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		if pem, err := os.ReadFile(filepath.Join(dir, "apiserver.crt")); err == nil {
			s.Access.Roots = x509.NewCertPool()
			s.Access.Roots.AppendCertsFromPEM(pem)
			if err = s.Access.API().Readyz(ctx); err == nil {
				return s, nil
			}
		}
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("waiting up to a minute for the API server to be ready: %w", context.Cause(ctx))
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// Kubeconfig returns the administrator's kubeconfig.
func (s *Server) Kubeconfig() ([]byte, error) {
	ca, caErr := os.ReadFile(filepath.Join(s.dir, "apiserver.crt"))
	cert, certErr := os.ReadFile(filepath.Join(s.dir, "admin.crt"))
	key, keyErr := os.ReadFile(filepath.Join(s.dir, "admin.key"))
	if err := errors.Join(caErr, certErr, keyErr); err != nil {
		return nil, err
	}
	return kubeapi.Kubeconfig(s.Access.Server.String(), ca, kubeapi.User{Cert: cert, Key: key})
}

// Stop kills both programs and returns the end of their output.
func (s *Server) Stop() (output string) {
	for _, cmd := range slices.Backward(s.programs) {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // it was killed
		log := cmd.Stdout.(*bytes.Buffer).Bytes()
		output += fmt.Sprintf("last output of %s:\n%s", filepath.Base(cmd.Path), log[max(0, len(log)-3000):])
	}
	return output
}

// administrator makes a certificate that is its own CA.
func administrator(dir string) (tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "admin", Organization: []string{"system:masters"}},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour), ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return tls.Certificate{}, err
	}
	private, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		return tls.Certificate{}, err
	}
	certPEM := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	keyPEM := pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: private})
	for name, data := range map[string][]byte{"admin.crt": certPEM, "admin.key": keyPEM} {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
			return tls.Certificate{}, err
		}
	}
	return tls.X509KeyPair(certPEM, keyPEM)
}

// freePorts returns n different loopback addresses on which nothing listens.
func freePorts(n int) (addresses []string, err error) {
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close()
		addresses = append(addresses, l.Addr().String())
	}
	return addresses, nil
}

func (s *Server) run(argv ...string) error {
	var log bytes.Buffer
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stdout, cmd.Stderr = &log, &log
	if err := cmd.Start(); err != nil {
		return err
	}
	s.programs = append(s.programs, cmd)
	return nil
}
