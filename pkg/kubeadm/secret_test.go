package kubeadm

import (
	"crypto/x509"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync/atomic"
	"testing"

	"github.com/mustermetal/muster/pkg/kubeapi"
)

func TestSecretOutlastsAnOutage(t *testing.T) {
	var status atomic.Int32
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/api/v1/namespaces/kube-system/secrets/muster-s3" {
			t.Errorf("asked for %s", r.URL.Path)
		}
		if w.WriteHeader(int(status.Load())); status.Load() == http.StatusOK {
			io.WriteString(w, `{"kind":"Secret","data":{"accessKeyID":"aWQ="}}`)
		}
	}))
	defer server.Close()
	roots := x509.NewCertPool()
	roots.AddCert(server.Certificate())
	api := &API{kubeapi.Access{Server: &url.URL{Scheme: "https", Host: server.Listener.Addr().String()}, Roots: roots}.API()}
	var r SecretReader
	for i, step := range []struct {
		status int32
		want   string
	}{{500, ""}, {200, "id"}, {500, "id"}, {404, ""}, {500, ""}} {
		status.Store(step.status)
		if data, err := r.read(t.Context(), api, "muster-s3"); string(data["accessKeyID"]) != step.want || (err == nil) != (step.want != "") {
			t.Errorf("step %d: %q, %v", i, data, err)
		}
	}
}
