package kubeadm

import (
	"context"
	"net/http"

	"github.com/mustermetal/muster/pkg/kubeapi"
)

// SecretReader reads Secrets in kube-system from this control plane's API server. It is not
// safe for concurrent use.
type SecretReader struct {
	Kubeadm *Kubeadm
	last    map[string]map[string][]byte
}

// Secret returns the data of a Secret. While the API server fails, it returns what it read
// last: a backup matters most when the cluster is in trouble.
func (r *SecretReader) Secret(ctx context.Context, name string) (map[string][]byte, error) {
	api, err := r.Kubeadm.admin()
	if err != nil {
		return nil, err
	}
	return r.read(ctx, api, name)
}

func (r *SecretReader) read(ctx context.Context, api *API, name string) (map[string][]byte, error) {
	var secret struct{ Data map[string][]byte }
	switch err := api.Call(ctx, http.MethodGet, secretsPath.Object(name), nil, &secret); {
	case err == nil:
		r.last = map[string]map[string][]byte{name: secret.Data}
	case kubeapi.HasCode(err, http.StatusNotFound):
		r.last = nil
		return nil, err
	case r.last[name] == nil:
		return nil, err
	}
	return r.last[name], nil
}
