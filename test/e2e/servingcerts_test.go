package e2e

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/test/rig"
)

const kubeletServingCertificate = layout.KubeletPKI + "/kubelet-server-current.pem"

// TestServingCertificates uses two IP families, because the directory stores only the first
// address, and a closed join policy, which restricts who can read a server's status.
func TestServingCertificates(t *testing.T) {
	long(t, "the tests of pkg/bootstrap/internal/servingcerts cover the decisions")
	c := form(t, shape{controlPlanes: 1, workers: 1, stack: rig.DualStack, closed: true, kubernetes: []string{
		"apiServer: {extraArgs: [{name: kubelet-certificate-authority, value: /etc/kubernetes/pki/ca.crt}]}",
	}})
	file := c.operator().file
	file.Spec.Kubernetes.Kubelet["serverTLSBootstrap"] = true // beside the settings that test servers need
	text, err := cluster.Marshal(file)
	c.must(err)
	data, err := c.rig.Render(c.ctx, binary(t, "userdata"), text)
	c.must(err)
	c.each(func(_ context.Context, s *rig.Server) error { return s.SetUserData(data) })
	c.bootAll()
	c.awaitReady(6 * time.Minute)
	plane, worker := c.servers[0], c.servers[1]
	ca, err := c.certificate(plane, layout.KubernetesPKI+"/ca.crt")
	c.must(err)
	roots := x509.NewCertPool()
	roots.AddCert(ca)
	works := func(s *rig.Server) {
		c.eventually(time.Minute, "a serving certificate from the cluster CA on "+s.Name, func() error {
			cert, err := c.certificate(s, kubeletServingCertificate)
			for _, name := range append(strings.Split(addressesOf(s), ","), s.Name) {
				if err == nil {
					_, err = cert.Verify(x509.VerifyOptions{Roots: roots, DNSName: name})
				}
			}
			return err
		})
		pod := c.kubectl("-n", "kube-system", "get", "pods", "-l", "k8s-app=kube-proxy", "--field-selector", "spec.nodeName="+s.Name, "-o", "jsonpath={.items[0].metadata.name}")
		c.eventually(time.Minute, "kubectl logs for a pod on "+s.Name, func() error {
			out, err := c.rig.Kubectl(c.ctx, "-n", "kube-system", "logs", pod)
			if err == nil && out == "" {
				err = fmt.Errorf("%s has not logged anything yet", pod)
			}
			return err
		})
	}
	works(plane)
	works(worker)

	for i, reason := range []string{"belongs to member " + plane.Name, "does not list it"} {
		name := fmt.Sprintf("other-address-%d", i)
		requestServingCertificate(c, worker, name, plane.Lines()[i].Addr)
		c.eventually(30*time.Second, "an event for "+name, func() error {
			events := c.kubectl("get", "events", "--field-selector", "involvedObject.name="+name, "-o", "jsonpath={.items[*].message}")
			if !strings.Contains(events, reason) || !strings.Contains(events, "kubectl certificate approve "+name) {
				return fmt.Errorf("the events are %q", events)
			}
			return nil
		})
	}

	// A rotation sends the same request as a kubelet that has lost its certificate.
	c.sh(worker, "rm "+layout.KubeletPKI+"/kubelet-server-*; systemctl restart kubelet")
	works(worker)
	if conditions := c.kubectl("get", "csr", "other-address-0", "other-address-1", "-o", "jsonpath={.items[*].status.conditions}"); strings.TrimSpace(conditions) != "" {
		t.Errorf("requests for another server's addresses have the conditions %s, want none", conditions)
	}
}

// requestServingCertificate creates a CSR with the credentials of a server's kubelet.
func requestServingCertificate(c *formation, s *rig.Server, name string, address netip.Addr) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	c.must(err)
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{
		Subject:  pkix.Name{CommonName: "system:node:" + s.Name, Organization: []string{"system:nodes"}},
		DNSNames: []string{s.Name}, IPAddresses: []net.IP{address.AsSlice()},
	}, key)
	c.must(err)
	r := signingRequest{APIVersion: "certificates.k8s.io/v1", Kind: "CertificateSigningRequest"}
	r.Metadata.Name = name
	r.Spec.Request = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})
	r.Spec.SignerName, r.Spec.Usages = "kubernetes.io/kubelet-serving", []string{"digital signature", "server auth"}
	data, err := json.Marshal(r)
	c.must(err)
	c.must(s.WriteFile(c.ctx, "/run/csr.json", data, 0o600))
	c.sh(s, "kubectl --kubeconfig /etc/kubernetes/kubelet.conf create --validate=false -f /run/csr.json")
}
