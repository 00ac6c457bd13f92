package kubeadm

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/layout"
)

// An API server that still goes through the roles of Kubernetes gives the kubelet its
// certificate; one without etcd does not.
func TestWakeKubelet(t *testing.T) {
	for _, c := range []struct {
		name   string
		failed string // check of /readyz
		want   bool
	}{
		{"etcd is silent", "etcd", false},
		{"roles are looked through", "poststarthook/rbac/bootstrap-roles", true},
		{"ready", "", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			k, h := setUp(t)
			h.node()
			ca, err := k.CA()
			if err := errors.Join(err, os.Remove(filepath.Join(h.root, layout.KubeletConf))); err != nil {
				t.Fatal(err)
			}
			h.leave(layout.KubernetesPKI+"/"+caCert, string(ca))
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			h.api.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if c.failed != "" && r.URL.Query().Get("exclude") != c.failed {
					cancel() // it has asked
					w.WriteHeader(http.StatusInternalServerError)
				}
			})
			anew := make(chan struct{})
			k.Units = kubelets{h, anew}
			k.wakeKubelet(ctx)
			got := false
			select {
			case <-anew:
				got = true
			default:
			}
			if got != c.want {
				t.Errorf("started anew: %t, expected %t", got, c.want)
			}
		})
	}
}
