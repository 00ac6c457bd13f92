package kubeadm

import (
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/layout"
)

// certifiedServer is a control plane whose API server has a certificate for 127.0.0.1 alone.
func certifiedServer(t *testing.T) (*Kubeadm, *host) {
	t.Helper()
	k, h := setUp(t)
	h.node()
	if _, err := Lay(h.a, filepath.Join(h.root, layout.KubernetesPKI), write); err != nil {
		t.Fatal(err)
	}
	cert, key := pairPEM(t, h.a, "kube-apiserver", time.Now().Add(time.Hour))
	h.leave(servingCertificate, string(cert))
	h.leave(layout.KubernetesPKI+"/apiserver.key", string(key))
	if _, err := k.WriteConfigMap(t.Context(), configurationMap, map[string]string{config.ClusterKind: "apiServer:\n  certSANs: [by-hand]\n"}, ""); err != nil {
		t.Fatal(err)
	}
	return k, h
}

// The certificate gets the names of the cluster file and keeps all else, as do later ones.
func TestAddNames(t *testing.T) {
	k, h := certifiedServer(t)
	k.Cluster.Spec.Kubernetes.CertSANs = []string{"api.example.net", "*.example.org"}
	k.Cluster.Spec.Network.ElasticIPs = append(k.Cluster.Spec.Network.ElasticIPs, cluster.ElasticIP{Address: netip.MustParsePrefix("2001:db8::1/128")})
	want := []string{"*.example.org", "147.75.194.92", "2001:db8::1", "api.example.net"}
	if missing, err := k.MissingNames(self); err != nil || !slices.Equal(missing, want) {
		t.Fatalf("missing are %v, %v, expected %v", missing, err, want)
	}
	was := servingCert(t, h.root)
	for range 2 { // the second time there is nothing to do
		if err := k.AddNames(t.Context(), self); err != nil {
			t.Fatal(err)
		}
	}
	is := servingCert(t, h.root) // which fits its key
	for _, name := range append(want, "127.0.0.1") {
		if !isFor(is, name) {
			t.Errorf("it is for %v and %v, not for %s", is.DNSNames, is.IPAddresses, name)
		}
	}
	if is.SerialNumber.Cmp(was.SerialNumber) == 0 || !is.NotAfter.Equal(was.NotAfter) || !is.NotBefore.Equal(was.NotBefore) || is.Subject.String() != was.Subject.String() || !slices.Equal(is.ExtKeyUsage, was.ExtKeyUsage) {
		t.Errorf("more than the names changed:\n%+v\n%+v", was, is)
	}
	if missing, err := k.MissingNames(self); err != nil || len(missing) > 0 {
		t.Errorf("still missing: %v, %v", missing, err)
	}
	data, _, err := k.ConfigMap(t.Context(), configurationMap)
	if diff := cmp.Diff("apiServer:\n  certSANs:\n    - by-hand\n    - '*.example.org'\n    - 147.75.194.92\n    - 2001:db8::1\n    - api.example.net\n", data[config.ClusterKind]); diff != "" || err != nil {
		t.Errorf("later control planes: %v\n%s", err, diff)
	}
}

// Where nothing can be signed, the certificate stays, and the sentence says who is to do it.
func TestAddNamesToForeignCertificates(t *testing.T) {
	for name, row := range map[string]struct {
		change func(h *host) error
		want   string
	}{
		"no key": {func(h *host) error { return os.Remove(filepath.Join(h.root, layout.KubernetesPKI, caKey)) }, "the CA key is not on this server"},
		"another CA": {func(h *host) error {
			cert, key := pairPEM(t, authorities(t), "kube-apiserver", time.Now().Add(time.Hour))
			h.leave(servingCertificate, string(cert))
			h.leave(layout.KubernetesPKI+"/apiserver.key", string(key))
			return nil
		}, "the certificate is not signed by the cluster CA"},
	} {
		k, h := certifiedServer(t)
		if err := row.change(h); err != nil {
			t.Fatal(err)
		}
		was := h.read(servingCertificate)
		if err := k.AddNames(t.Context(), self); err == nil || !strings.Contains(err.Error(), row.want) || h.read(servingCertificate) != was {
			t.Errorf("%s: %v", name, err)
		}
	}
	if missing, err := (&Kubeadm{Root: t.TempDir()}).MissingNames(self); err != nil || len(missing) > 0 {
		t.Errorf("a worker misses %v, %v", missing, err)
	}
}
