package kubeadm

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	standin "github.com/mustermetal/muster/test/kubeapi"
)

func csr(t *testing.T, change func(*x509.CertificateRequest)) []byte {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.CertificateRequest{Subject: pkix.Name{CommonName: "system:node:w1", Organization: []string{"system:nodes"}}}
	if change != nil {
		change(template)
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, template, key)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})
}

// A token is for one node: its request is approved, every other one that comes with the
// token is denied, and what is not muster's is left to others.
func TestApproveJoins(t *testing.T) {
	request := func(name string, change func(*signingRequest), asked func(*x509.CertificateRequest)) signingRequest {
		r := signingRequest{Metadata: objectMeta{Name: name, ResourceVersion: "7"}}
		r.Spec.Request, r.Spec.SignerName = csr(t, asked), kubeletSigner
		r.Spec.Username, r.Spec.Groups = "system:bootstrap:abcdef", []string{"system:bootstrappers", joinGroup, "system:authenticated"}
		r.Spec.Usages = []string{"digital signature", "client auth"}
		if change != nil {
			change(&r)
		}
		return r
	}
	requests := []signingRequest{
		request("broken", nil, nil),
		request("right", nil, nil),
		request("another-node", nil, func(c *x509.CertificateRequest) { c.Subject.CommonName = "system:node:cp1" }),
		request("administrator", nil, func(c *x509.CertificateRequest) { c.Subject.Organization = []string{"system:nodes", "system:masters"} }),
		request("api-server", nil, func(c *x509.CertificateRequest) { c.IPAddresses = []net.IP{net.IPv4(10, 0, 0, 1)} }),
		request("serving", func(r *signingRequest) { r.Spec.Usages = []string{"server auth"} }, nil),
		request("no-pem", func(r *signingRequest) { r.Spec.Request = []byte("x") }, nil),
		request("for-nobody", func(r *signingRequest) { r.Spec.Username = "system:bootstrap:nobody" }, nil),
		request("expired", func(r *signingRequest) { r.Spec.Username = "system:bootstrap:ghijkl" }, nil),
		request("of-kubeadm", func(r *signingRequest) { r.Spec.Groups = []string{"system:bootstrappers:kubeadm:default-node-token"} }, nil),
		request("answered", func(r *signingRequest) { r.Status.Conditions = make([]struct{}, 1) }, nil),
		request("another-signer", func(r *signingRequest) { r.Spec.SignerName = "kubernetes.io/kube-apiserver-client" }, nil),
		request("of-a-node", func(r *signingRequest) { r.Spec.Username = "system:node:w1" }, nil),
	}
	var objects standin.Server
	objects.Set(secretsPath.Object("bootstrap-token-abcdef").String(), `{"metadata":{"annotations":{"muster.dev/node":"w1"}}}`)
	objects.Set(secretsPath.Object("bootstrap-token-nobody").String(), `{"metadata":{}}`)
	answers := map[string]string{}
	mux := http.NewServeMux()
	mux.Handle("/", &objects)
	mux.HandleFunc("GET "+csrPath.String(), func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("watch") != "true" || r.FormValue("fieldSelector") != "spec.signerName="+kubeletSigner {
			t.Errorf("asked: %s", r.URL)
		}
		for _, one := range requests {
			_ = json.NewEncoder(w).Encode(map[string]any{"type": "ADDED", "object": one})
		}
	})
	mux.HandleFunc("PATCH "+csrPath.String()+"/{name}/approval", func(w http.ResponseWriter, r *http.Request) {
		if r.PathValue("name") == "broken" {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		var patch struct {
			Metadata objectMeta
			Status   struct {
				Conditions []struct{ Type, Status, Reason, Message string }
			}
		}
		if err := json.NewDecoder(r.Body).Decode(&patch); err != nil || patch.Metadata.ResourceVersion != "7" || len(patch.Status.Conditions) != 1 {
			t.Errorf("%s: %+v, %v", r.URL, patch, err)
			return
		}
		c := patch.Status.Conditions[0]
		answers[r.PathValue("name")] = c.Type + " " + c.Status + ": " + c.Message
		fmt.Fprint(w, "{}")
	})
	api := client(t, mux)
	if err := api.approveJoins(t.Context()); err == nil || !strings.Contains(err.Error(), "kubelet CSR broken") {
		t.Errorf("%v, want the error of the one that could not be answered", err)
	}
	const more = "Denied True: muster: the request has SANs, or an organisation other than system:nodes"
	want := map[string]string{
		"right":         "Approved True: muster approved the join of node w1",
		"another-node":  `Denied True: muster: the bootstrap token is for node w1, but the request is for "system:node:cp1"`,
		"administrator": more, "api-server": more,
		"serving":    `Denied True: muster: key usages ["server auth"] are not allowed`,
		"no-pem":     "Denied True: muster: the request is not PEM-encoded",
		"for-nobody": "Denied True: muster: the bootstrap token is not bound to a node",
	}
	if diff := cmp.Diff(want, answers); diff != "" {
		t.Errorf("answers (-want +got):\n%s", diff)
	}
}
