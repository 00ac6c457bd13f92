package servingcerts

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"net/netip"
	"net/url"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

var testKey = must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))

func addrs(text string) (all []netip.Addr) {
	for word := range strings.FieldsSeq(text) {
		all = append(all, netip.MustParseAddr(word))
	}
	return all
}

func record(name, address string, role member.Role) member.Record {
	return member.Record{Inst: "inst-" + name, HW: "hw-" + name, Name: name, Address: netip.MustParseAddr(address), Role: role}
}

// kubeletRequest is the request of a node's kubelet for the given names and addresses.
func kubeletRequest(node, sans string, change func(*x509.CertificateRequest)) (r request) {
	template := &x509.CertificateRequest{Subject: pkix.Name{CommonName: nodePrefix + node, Organization: []string{nodesGroup}}}
	for san := range strings.FieldsSeq(sans) {
		if a, err := netip.ParseAddr(san); err == nil {
			template.IPAddresses = append(template.IPAddresses, a.AsSlice())
		} else {
			template.DNSNames = append(template.DNSNames, san)
		}
	}
	if change != nil {
		change(template)
	}
	r.Spec.Request = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: must(x509.CreateCertificateRequest(rand.Reader, template, testKey))})
	r.Spec.SignerName, r.Spec.Usages = signer, []string{"digital signature", "server auth"}
	r.Spec.Username, r.Spec.Groups = nodePrefix+node, []string{nodesGroup, "system:authenticated"}
	return r
}

const testCluster = `apiVersion: muster/v1alpha1
kind: Cluster
metadata: {name: lab}
spec:
  id: 5b0c6d1f9e2a47b88c3d4e5f60718293
  kubernetes:
    version: v1.36.3
    endpoint: {address: "10.0.0.1:6443"}
    certSANs: [cp1, "*.api.example.net", 198.51.100.7]
  network:
    elasticIPs: [{address: 198.51.100.1/32, on: control-planes}]
    loadBalancer: {pools: [{name: a, addresses: [198.51.100.16/28]}]}
`

func TestCheck(t *testing.T) {
	c, _ := cluster.Parse("c.yaml", []byte(testCluster)) // incomplete, but has all that check reads
	removed, interrupted, manual := record("gone", "10.0.0.2", ""), record("going", "10.0.0.5", member.Worker), record("manual", "10.0.0.6", member.Worker)
	revocation := interrupted
	removed.Removed, revocation.Removed, manual.HW = true, true, member.UnknownHW
	f := facts{
		spec: c.Spec,
		members: currentMembers([]member.Record{
			record("cp1", "10.0.0.1", member.ControlPlane), record("w1", "10.0.0.2", member.Worker), record("liar", "10.0.0.3", member.Worker),
			record("off", "10.0.0.4", member.Worker), record("kubernetes", "10.0.0.7", member.Worker), record("a.api.example.net", "10.0.0.8", member.Worker),
			record("web.default.svc", "10.0.0.9", member.Worker), record("twin1", "10.0.0.10", member.Worker), record("twin2", "10.0.0.10", member.Worker),
			interrupted, manual, removed, revocation,
		}),
		reports: map[string]report{
			"inst-cp1":  {addrs("10.0.0.1 fd00::1 198.51.100.1"), true},
			"inst-w1":   {addrs("10.0.0.2 fd00::2 203.0.113.2"), true},
			"inst-off":  {addrs("10.0.0.4 fd00::4"), false},
			"inst-liar": {addrs("10.0.0.2 fd00::1 fd00::4 198.51.100.1 198.51.100.7 198.51.100.17 192.168.0.1 172.16.0.9 127.0.0.1"), true},
		},
	}
	plain := func(node, sans string) request { return kubeletRequest(node, sans, nil) }
	csr := func(change func(*x509.CertificateRequest)) request {
		return kubeletRequest("w1", "w1 10.0.0.2", change)
	}
	object := func(change func(*request)) request {
		r := csr(nil)
		change(&r)
		return r
	}
	for _, tc := range []struct {
		name    string
		request request
		want    string // part of the reason; empty if approved
	}{
		{"worker, at an address that a removed member had and another claims", plain("w1", "w1 10.0.0.2"), ""},
		{"control plane that is the endpoint and in certSANs", plain("cp1", "cp1 10.0.0.1"), ""},
		{"dual stack", plain("w1", "w1 10.0.0.2 fd00::2"), ""},
		{"ExternalIP and hostname from a cloud controller", plain("w1", "W1 10.0.0.2 203.0.113.2"), ""},
		{"name only", plain("w1", "w1"), ""},
		{"unreachable agent, directory address", plain("off", "off 10.0.0.4"), ""},
		{"RSA usages", object(func(r *request) { r.Spec.Usages = []string{"server auth", "key encipherment", "digital signature"} }), ""},

		{"service account", object(func(r *request) { r.Spec.Username = "system:serviceaccount:a:b" }), "is not a node"},
		{"not in the nodes group", object(func(r *request) { r.Spec.Groups = nil }), "is not a node"},
		{"unknown node", plain("w9", "w9"), "is not a member"},
		{"removed", plain("gone", "gone"), "is not a member"},
		{"interrupted removal", plain("going", "going 10.0.0.5"), "is not a member"},
		{"joined manually", plain("manual", "manual 10.0.0.6"), "has not enrolled"},

		{"other signer", object(func(r *request) { r.Spec.SignerName = "example.com/a" }), "signer"},
		{"client usage", object(func(r *request) { r.Spec.Usages = append(r.Spec.Usages, "client auth") }), "key usages"},
		{"missing usage", object(func(r *request) { r.Spec.Usages = r.Spec.Usages[:1] }), "key usages"},
		{"not PEM", object(func(r *request) { r.Spec.Request = []byte("x") }), "not a PEM"},
		{"too large", object(func(r *request) { r.Spec.Request = append(r.Spec.Request, make([]byte, maxRequestSize)...) }), "larger than 8 KiB"},
		{"wrong signature", object(func(r *request) {
			block, _ := pem.Decode(r.Spec.Request)
			block.Bytes[len(block.Bytes)-1]++
			r.Spec.Request = pem.EncodeToMemory(block)
		}), "is invalid"},
		{"another node's subject", csr(func(c *x509.CertificateRequest) { c.Subject.CommonName = "system:node:cp1" }), "the subject"},
		{"other organisation", csr(func(c *x509.CertificateRequest) { c.Subject.Organization = []string{"system:masters"} }), "the subject"},
		{"extra attribute", csr(func(c *x509.CertificateRequest) { c.Subject.Country = []string{"GB"} }), "the subject"},
		{"basic constraints", csr(func(c *x509.CertificateRequest) {
			c.ExtraExtensions = []pkix.Extension{{Id: asn1.ObjectIdentifier{2, 5, 29, 19}, Value: []byte{0x30, 0}}}
		}), "extension 2.5.29.19"},
		{"email address", csr(func(c *x509.CertificateRequest) { c.EmailAddresses = []string{"a@example.net"} }), "email address"},
		{"URI", csr(func(c *x509.CertificateRequest) { c.URIs = []*url.URL{{Scheme: "spiffe", Host: "a"}} }), "URI"},
		{"no SANs", plain("w1", ""), "no DNS name or IP address"},

		{"another member's name", plain("w1", "w1 cp1"), `"cp1" is not the node name`},
		{"ExternalDNS", plain("w1", "w1 w1.example.net 10.0.0.2"), "is not the node name"},
		{"wildcard", plain("w1", "*"), "is not the node name"},
		{"node named kubernetes", plain("kubernetes", "kubernetes"), "is reserved"},
		{"node named like a Service", plain("web.default.svc", "web.default.svc"), "is reserved"},
		{"node named like a certSAN", plain("a.api.example.net", "a.api.example.net"), "belongs to the API server"},

		{"address not in the metadata", plain("w1", "10.0.0.2 10.0.0.99"), "does not list it"},
		{"address only in the Node object", plain("off", "fd00::4"), "agent on off is unreachable"},
		{"another member's address", plain("liar", "10.0.0.2"), "belongs to member w1"},
		{"another member's second address", plain("liar", "fd00::1"), "member cp1 also reports it"},
		{"an unreachable member's second address", plain("liar", "fd00::4"), "member off also reports it"},
		{"duplicate address in the directory", plain("twin1", "10.0.0.10"), "belongs to member twin2"},
		{"endpoint", plain("liar", "10.0.0.1"), "an API server address"},
		{"address in certSANs", plain("liar", "198.51.100.7"), "an API server address"},
		{"Elastic IP", plain("liar", "198.51.100.1"), "an Elastic IP"},
		{"Elastic IP on a control plane", plain("cp1", "198.51.100.1"), "an Elastic IP"},
		{"cluster IP", plain("liar", "192.168.0.1"), "a Service address"},
		{"load balancer address", plain("liar", "198.51.100.17"), "a Service address"},
		{"pod address", plain("liar", "172.16.0.9"), "in the pod range"},
		{"loopback", plain("liar", "127.0.0.1"), "not a routable"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if err := check(tc.request, f); (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
				t.Errorf("got %v, want %q", err, tc.want)
			}
		})
	}
}
