package servingcerts

import (
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/services"
)

const (
	signer     = "kubernetes.io/kubelet-serving"
	nodePrefix = "system:node:"
	nodesGroup = "system:nodes"

	// maxRequestSize is many times the size of a kubelet's request.
	maxRequestSize = 8 << 10
)

var oidSubjectAltName = asn1.ObjectIdentifier{2, 5, 29, 17}

// errUnconfirmed marks a refusal that depends on the agents' reports.
var errUnconfirmed = errors.New("cannot be confirmed")

// facts are muster's records of the cluster.
type facts struct {
	spec    cluster.Spec
	members []member.Record   // current members only
	reports map[string]report // by instance; may be incomplete
}

// report lists a member's addresses, including those that the directory does not store.
type report struct {
	addresses []netip.Addr
	// fromAgent is false if the addresses come from the Node object. The kubelet writes that
	// object, so they only keep other members from claiming the same addresses.
	fromAgent bool
}

// currentMembers omits removed members. An interrupted removal can leave both a row and a revocation.
func currentMembers(records []member.Record) []member.Record {
	removed := map[string]bool{}
	for _, r := range records {
		removed[r.Inst] = removed[r.Inst] || r.Removed
	}
	return slices.DeleteFunc(slices.Clone(records), func(r member.Record) bool { return removed[r.Inst] })
}

// check returns nil if the request can be approved, and otherwise the reason why not.
func check(r request, f facts) error {
	m, err := f.requester(r)
	if err != nil {
		return err
	}
	csr, err := parseKubeletRequest(r)
	if err != nil {
		return err
	}
	for _, name := range csr.DNSNames {
		if err := f.checkName(m, name); err != nil {
			return err
		}
	}
	for _, ip := range csr.IPAddresses {
		a, _ := netip.AddrFromSlice(ip) // the parser accepts only 4 or 16 bytes
		if err := f.checkAddress(m, a.Unmap()); err != nil {
			return err
		}
	}
	return nil
}

// requester identifies the member by the user and groups, which the API server sets.
func (f facts) requester(r request) (member.Record, error) {
	node, ok := strings.CutPrefix(r.Spec.Username, nodePrefix)
	if !ok || !slices.Contains(r.Spec.Groups, nodesGroup) {
		return member.Record{}, fmt.Errorf("the requester %.100q is not a node", r.Spec.Username)
	}
	i := slices.IndexFunc(f.members, func(m member.Record) bool { return m.Name == node })
	switch {
	case i < 0:
		return member.Record{}, fmt.Errorf("node %.100q is not a member of the cluster", node)
	case f.members[i].HW == member.UnknownHW: // the row was copied from the Node object
		return member.Record{}, fmt.Errorf("node %s has not enrolled with muster", node)
	}
	return f.members[i], nil
}

// parseKubeletRequest accepts only what a kubelet sends.
// Source: Kubernetes 1.36, pkg/kubelet/certificate and pkg/apis/certificates.
func parseKubeletRequest(r request) (*x509.CertificateRequest, error) {
	if r.Spec.SignerName != signer {
		return nil, fmt.Errorf("the signer is not %s", signer)
	}
	// Kubelets with an RSA key add key encipherment.
	usages := slices.DeleteFunc(slices.Sorted(slices.Values(r.Spec.Usages)), func(u string) bool { return u == "key encipherment" })
	if !slices.Equal(usages, []string{"digital signature", "server auth"}) {
		return nil, fmt.Errorf("the key usages %q are not those of a kubelet", r.Spec.Usages)
	}
	if len(r.Spec.Request) > maxRequestSize {
		return nil, fmt.Errorf("the request is larger than %d KiB", maxRequestSize>>10)
	}
	block, _ := pem.Decode(r.Spec.Request)
	if block == nil || block.Type != "CERTIFICATE REQUEST" {
		return nil, errors.New("the request is not a PEM-encoded certificate request")
	}
	csr, err := x509.ParseCertificateRequest(block.Bytes)
	if err == nil {
		err = csr.CheckSignature()
	}
	if err != nil {
		return nil, fmt.Errorf("the request is invalid: %w", err)
	}
	if s := csr.Subject; s.CommonName != r.Spec.Username || !slices.Equal(s.Organization, []string{nodesGroup}) || len(s.Names) != 2 {
		return nil, fmt.Errorf("the subject %.200q is not CN=%s,O=%s", s.String(), r.Spec.Username, nodesGroup)
	}
	for _, e := range csr.Extensions {
		if !e.Id.Equal(oidSubjectAltName) {
			return nil, fmt.Errorf("the request has the extension %.100s, which a kubelet does not send", e.Id)
		}
	}
	switch {
	case len(csr.EmailAddresses)+len(csr.URIs) > 0:
		return nil, errors.New("the request contains an email address or a URI")
	case len(csr.DNSNames)+len(csr.IPAddresses) == 0:
		return nil, errors.New("the request contains no DNS name or IP address")
	}
	return csr, nil
}

// checkName accepts only the node name. A server chooses that name itself, so it must not be one
// under which clients expect an API server or a Service.
func (f facts) checkName(m member.Record, name string) error {
	switch {
	case !strings.EqualFold(name, m.Name):
		return fmt.Errorf("the DNS name %.100q is not the node name %s", name, m.Name)
	case slices.Contains([]string{"localhost", "kubernetes", "kubernetes.default"}, m.Name), strings.Contains(m.Name+".", ".svc."):
		return fmt.Errorf("the DNS name %s is reserved for the API server or a Service", m.Name)
	case m.Role != member.ControlPlane && slices.ContainsFunc(f.apiServerNames(), func(pattern string) bool { return matchesName(pattern, m.Name) }):
		return fmt.Errorf("the DNS name %s belongs to the API server", m.Name)
	}
	return nil
}

func matchesName(pattern, name string) bool {
	if domain, wildcard := strings.CutPrefix(pattern, "*."); wildcard {
		_, name, _ = strings.Cut(name, ".")
		pattern = domain
	}
	return strings.EqualFold(strings.TrimSuffix(pattern, "."), name)
}

// apiServerNames lists the endpoint's host and the certSANs. These may be a control plane's own
// name or address, so they are refused only to workers.
func (f facts) apiServerNames() []string {
	k := f.spec.Kubernetes
	host, _, err := net.SplitHostPort(k.Endpoint.Address)
	if err != nil {
		host = k.Endpoint.Address
	}
	return append([]string{host}, k.CertSANs...)
}

// checkAddress ranks its sources: the spec, then the directory, then the agents' reports. A
// member's report therefore cannot take or block an address that the directory assigns.
func (f facts) checkAddress(m member.Record, a netip.Addr) error {
	if what := f.reserved(m, a); what != "" {
		return fmt.Errorf("the address %s is %s", a, what)
	}
	for _, other := range f.members {
		if other.Inst != m.Inst && other.Address == a {
			return fmt.Errorf("the address %s belongs to member %s", a, other.Name)
		}
	}
	if a == m.Address {
		return nil
	}
	switch own := f.reports[m.Inst]; {
	case contains(f.spec.Kubernetes.PodSubnets, a):
		return fmt.Errorf("the address %s is in the pod range", a)
	case !own.fromAgent:
		return fmt.Errorf("the address %s %w: the agent on %s is unreachable, or too old to report its addresses", a, errUnconfirmed, m.Name)
	case !slices.Contains(own.addresses, a):
		return fmt.Errorf("the address %s %w: the platform metadata of %s does not list it", a, errUnconfirmed, m.Name)
	}
	for _, other := range f.members {
		if other.Inst != m.Inst && slices.Contains(f.reports[other.Inst].addresses, a) {
			return fmt.Errorf("the address %s %w: member %s also reports it", a, errUnconfirmed, other.Name)
		}
	}
	return nil
}

// reserved describes an address that the member cannot own, and returns "" for any other.
func (f facts) reserved(m member.Record, a netip.Addr) string {
	rules := services.RulesOf(f.spec.Network, "")
	isAddress := func(name string) bool {
		parsed, err := netip.ParseAddr(name)
		return err == nil && parsed.Unmap() == a
	}
	switch {
	case !a.IsGlobalUnicast():
		return "not a routable host address"
	case contains(rules.Elastic, a):
		return "an Elastic IP"
	case contains(f.spec.Kubernetes.ServiceSubnets, a), rules.PoolOf(a) != nil:
		return "a Service address"
	case m.Role != member.ControlPlane && slices.ContainsFunc(f.apiServerNames(), isAddress):
		return "an API server address"
	}
	return ""
}

func contains(prefixes []netip.Prefix, a netip.Addr) bool {
	return slices.ContainsFunc(prefixes, func(p netip.Prefix) bool { return p.Contains(a) })
}
