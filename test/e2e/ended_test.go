package e2e

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/test/released"
	"github.com/mustermetal/muster/test/rig"
)

// All certificates ended while agents ran that renew nothing, or while all was off: no API
// server answers anybody, and no kubelet has a certificate to ask one with. With an agent
// that renews the servers are Ready again by themselves, from the cold.
func TestAllCertificatesEnded(t *testing.T) {
	c := form(t, shape{controlPlanes: 3, workers: 1})
	before := c.endAll()
	c.bootAll()
	c.renewAll(before)
}

// The agents are the release's, which renew nothing, and pinned. A person lays today's on
// each server by the lines of the runbook, and pins it.
func TestAllCertificatesEndedInTheRelease(t *testing.T) {
	long(t, "an agent that renews is laid by hand, 3 minutes; TestAllCertificatesEnded has the renewal itself")
	lines, err := released.ByHand()
	cache, noCache := images.DefaultCache(os.Getenv("MUSTER_CACHE"))
	if err := errors.Join(err, noCache); err != nil {
		t.Fatal(err)
	}
	programs, err := released.First.Programs(t.Context(), cache, os.Stderr)
	if err != nil {
		t.Fatal(err)
	}
	c := form(t, shape{controlPlanes: 3, workers: 1, fetch: true, programs: programs})
	before := c.endAll()
	c.bootAll()
	for _, s := range c.servers {
		c.eventually(3*time.Minute, s.Name+" to wait for Kubernetes", func() error {
			list, err := readStatus(c.ctx, s)
			if err != nil {
				return err
			}
			for _, one := range list { // in the wording of that release
				if one.Name == s.Name && strings.Contains(one.Waiting, "Kubernetes to call this node Ready") {
					return nil
				}
			}
			return fmt.Errorf("status there says %+v", list)
		})
	}

	program, err := os.ReadFile(binary(t, "bootstrap"))
	c.must(err)
	for _, s := range c.servers {
		c.must(s.WriteFile(c.ctx, "/root/bootstrap_linux_amd64", program, 0o600))
		_, err := s.Exec(c.ctx, "sh", "-ec", "cd /root\n"+lines)
		c.must(err)
	}
	c.agentInPlace(fmt.Sprintf("%x", sha256.Sum256(program)))
	c.renewAll(before)
	sum := c.pinAgent("bootstrap-next", program)
	c.eventually(5*time.Minute, "all servers to keep the new agent", func() error { return c.agentsAre(sum, "") })
}

// endAll forms the cluster, ends every certificate of Kubernetes and then the power, and
// returns what the control planes had.
func (c *formation) endAll() map[string]seen {
	c.t.Helper()
	c.bootAll()
	c.awaitReady(6 * time.Minute)
	before := map[string]seen{}
	for _, s := range c.servers[:3] {
		before[s.Name] = c.see(s)
	}
	authorities := c.authorities(c.servers[0])
	c.each(func(ctx context.Context, s *rig.Server) error {
		_, err := s.Exec(ctx, "systemctl", "stop", "muster")
		return errors.Join(err, endCertificates(ctx, s, authorities))
	})
	c.eventually(2*time.Minute, "the API server to refuse an administrator", func() error {
		if out, err := c.rig.Kubectl(c.ctx, "get", "nodes"); err == nil {
			return fmt.Errorf("it answers %s", out)
		}
		return nil
	})
	c.each(func(ctx context.Context, s *rig.Server) error { return s.PowerLoss(ctx) })
	return before
}

// renewAll waits until all servers are Ready again, with certificates like those before.
func (c *formation) renewAll(before map[string]seen) {
	c.t.Helper()
	c.awaitReady(5 * time.Minute)
	testNodes(c.t, c)
	for _, s := range c.servers {
		if was, plane := before[s.Name]; plane {
			if is := c.see(s); is.key != "P-256" || is.names != was.names {
				c.t.Errorf("%s: key %s, names %s, expected P-256 and %s", s.Name, is.key, is.names, was.names)
			}
		}
		c.eventually(2*time.Minute, "the kubelet of "+s.Name+" to make its serving certificate anew", func() error {
			cert, err := c.certificate(s, layout.KubeletPKI+"/kubelet.crt")
			if err == nil && time.Until(cert.NotAfter) < 300*24*time.Hour {
				err = fmt.Errorf("it ends on %s", cert.NotAfter)
			}
			return err
		})
	}
}

// authorities are the CAs with their keys, by the name that their certificates give.
func (c *formation) authorities(s *rig.Server) map[string]tls.Certificate {
	c.t.Helper()
	all := map[string]tls.Certificate{}
	for _, base := range []string{"ca", "etcd/ca", "front-proxy-ca"} {
		cert, err := s.ReadFile(c.ctx, layout.KubernetesPKI+"/"+base+".crt")
		c.must(err)
		key, err := s.ReadFile(c.ctx, layout.KubernetesPKI+"/"+base+".key")
		c.must(err)
		pair, err := tls.X509KeyPair(cert, key)
		c.must(err)
		all[pair.Leaf.Subject.CommonName] = pair
	}
	return all
}

// endCertificates puts in the place of every certificate of Kubernetes on a server, but
// the CAs', the same with an end an hour ago.
func endCertificates(ctx context.Context, s *rig.Server, authorities map[string]tls.Certificate) error {
	out, err := s.Exec(ctx, "sh", "-c", "find /etc/kubernetes "+layout.KubeletPKI+" -type f -name '*.crt' -o -type f -name '*.conf' -o -type f -name '*.pem'")
	if err != nil {
		return err
	}
	inPEM := regexp.MustCompile(`(?s)-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----\n`)
	inConf := regexp.MustCompile(`client-certificate-data: \S+`)
	for _, path := range strings.Fields(out) {
		data, err := s.ReadFile(ctx, path)
		if err != nil {
			return err
		}
		var failed error
		ended := inPEM.ReplaceAllFunc(data, func(cert []byte) []byte {
			out, err := endedOne(cert, authorities)
			failed = errors.Join(failed, err)
			return out
		})
		ended = inConf.ReplaceAllFunc(ended, func(field []byte) []byte {
			name, value, _ := strings.Cut(string(field), ": ")
			cert, err := base64.StdEncoding.DecodeString(value)
			out, wrong := endedOne(cert, authorities)
			failed = errors.Join(failed, err, wrong)
			return []byte(name + ": " + base64.StdEncoding.EncodeToString(out))
		})
		if failed == nil && !bytes.Equal(ended, data) {
			failed = s.WriteFile(ctx, path, ended, 0o600)
		}
		if failed != nil {
			return fmt.Errorf("%s: %w", path, failed)
		}
	}
	_, err = s.Exec(ctx, "sync") // a power loss follows
	return err
}

// endedOne is a certificate with the same key and names that ended an hour ago. One that
// signed itself stays, a CA's, or is signed by another, the kubelet's.
func endedOne(certPEM []byte, authorities map[string]tls.Certificate) ([]byte, error) {
	block, _ := pem.Decode(certPEM)
	if block == nil {
		return nil, errors.New("no certificate")
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil || cert.IsCA && cert.Subject.CommonName == cert.Issuer.CommonName {
		return certPEM, err
	}
	ca, known := authorities[cert.Issuer.CommonName]
	if !known {
		ca = authorities["kubernetes"]
	}
	cert.SignatureAlgorithm = x509.UnknownSignatureAlgorithm // the CA's, not that of who signed it before
	cert.NotAfter = time.Now().Add(-time.Hour)
	cert.NotBefore = cert.NotAfter.AddDate(-1, 0, 0)
	der, err := x509.CreateCertificate(rand.Reader, cert, ca.Leaf, cert.PublicKey, ca.PrivateKey)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), err
}
