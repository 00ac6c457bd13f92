package main

import (
	"bytes"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/cmd/internal/credential"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/test/apiserver"
)

// brokenControlPlane returns the root of a control plane whose API server fails every request.
func brokenControlPlane(t *testing.T) (root, address string) {
	api := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "etcd is down", http.StatusInternalServerError)
	}))
	t.Cleanup(api.Close)
	root = t.TempDir()
	der, keyErr := x509.MarshalPKCS8PrivateKey(api.TLS.Certificates[0].PrivateKey)
	cert, key := []byte(certificatesPEM(api.Certificate().Raw)), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
	local, localErr := kubeapi.Kubeconfig(api.URL, cert, kubeapi.User{})
	admin, adminErr := kubeapi.Kubeconfig("https://endpoint.invalid", cert, kubeapi.User{Cert: cert, Key: key})
	err := errors.Join(keyErr, localErr, adminErr, os.MkdirAll(root+layout.KubernetesPKI, 0o700))
	for name, data := range map[string][]byte{"pki/ca.crt": cert, "pki/ca.key": key, "pki/apiserver.crt": cert, "pki/apiserver.key": key, "admin.conf": admin, "controller-manager.conf": local} {
		err = errors.Join(err, os.WriteFile(filepath.Join(root, layout.Kubernetes, name), data, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	return root, api.Listener.Addr().String()
}

func TestSign(t *testing.T) {
	t.Setenv("SUDO_USER", "debian")
	root, address := brokenControlPlane(t)
	_, request, err := credential.NewRequest("alice")
	if err != nil {
		t.Fatal(err)
	}
	var out, log bytes.Buffer
	run := func(g signer, request []byte) error {
		g.log = func(line string) error { _, err := log.WriteString(line); return err }
		return g.run(t.Context(), cli.Streams{In: bytes.NewReader(request), Out: &out, JSON: true})
	}
	for _, c := range []struct {
		signer  signer
		request []byte
		code    int
		want    string
	}{
		{signer{root: root, lifetime: time.Hour}, request[:100], cli.Data, "invalid certificate signing request"},
		{signer{root: t.TempDir(), lifetime: time.Hour}, request, cli.Unavailable, "use a control plane"},
		{signer{root: root, lifetime: time.Hour, readOnly: true}, request, cli.Unavailable, "etcd is down"},
	} {
		if err := run(c.signer, c.request); cli.CodeOf(err) != c.code || !strings.Contains(fmt.Sprint(err), c.want) || out.Len()+log.Len() > 0 {
			t.Errorf("got %v (exit code %d) and output %q, want %q", err, cli.CodeOf(err), &out, c.want)
		}
	}

	var r credential.Response
	if err := errors.Join(run(signer{root: root, lifetime: time.Hour}, request), json.Unmarshal(out.Bytes(), &r)); err != nil {
		t.Fatal(err)
	}
	if r.Certificate == "" || r.Address != address || !slices.Contains(r.Names, "127.0.0.1") || strings.Contains(out.String(), "PRIVATE") {
		t.Errorf("unexpected response: %s", &out)
	}
	for _, want := range []string{`user="alice" group=kubeadm:cluster-admins`, `login="debian"`} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("the log lacks %s: %s", want, &log)
		}
	}
}

// The rules of the view role come from the controller manager, so TestRemote checks those.
func TestGrantViewers(t *testing.T) {
	if testing.Short() {
		t.Skip("starts an API server")
	}
	api := apiserver.Start(t).API()
	if err := errors.Join(grantViewers(t.Context(), api), grantViewers(t.Context(), api)); err != nil {
		t.Fatal(err)
	}
	allowed := func(verb, resource, subresource string) bool {
		var review struct{ Status struct{ Allowed bool } }
		body := fmt.Appendf(nil, `{"spec":{"groups":[%q],"resourceAttributes":{"verb":%q,"resource":%q,"subresource":%q}}}`, credential.Viewers, verb, resource, subresource)
		if err := api.Call(t.Context(), http.MethodPost, kubeapi.At("/apis/authorization.k8s.io/v1/subjectaccessreviews"), body, &review); err != nil {
			t.Fatal(err)
		}
		return review.Status.Allowed
	}
	for deadline := time.Now().Add(30 * time.Second); !allowed("list", "nodes", ""); {
		if time.Now().After(deadline) {
			t.Fatal("viewers cannot list nodes")
		}
	}
	for _, denied := range [][3]string{{"list", "secrets"}, {"patch", "nodes"}, {"get", "nodes", "proxy"}} {
		if allowed(denied[0], denied[1], denied[2]) {
			t.Errorf("viewers can %v", denied)
		}
	}
}
