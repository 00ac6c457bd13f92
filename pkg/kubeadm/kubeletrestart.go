package kubeadm

import (
	"context"
	"net/http"
	"time"

	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/layout"
)

const (
	wakeEvery   = 250 * time.Millisecond
	wakeTimeout = time.Second
)

// takesKubelets is 200 from when an API server serves kubelets. Each goes through all roles
// of Kubernetes when it starts, for one to three seconds (1.36); where one joins, the first
// has made them.
var takesKubelets = kubeapi.At("/readyz?exclude=poststarthook/rbac/bootstrap-roles")

// wakeKubelet starts the kubelet of a joining control plane anew when it waits for
// nothing. It gets its certificate from the API server of its own server, which answers
// only after etcd has its vote, and it asks 0, 2, 6, 14 and 30 s after its own start
// (client-go 1.36, util/certificate): on a busy test server the fourth failed, and both
// waited for the fifth.
func (k *Kubeadm) wakeKubelet(ctx context.Context) {
	look := time.NewTicker(wakeEvery)
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-look.C:
		}
		if kubeletJoined(k.Root, time.Now()) {
			return
		}
		if k.servesKubelets(ctx) && k.Units.Restart(ctx, layout.UnitKubelet) == nil {
			return
		}
	}
}

func (k *Kubeadm) servesKubelets(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, wakeTimeout)
	defer cancel()
	api, err := k.ownAPI()
	return err == nil && api.Call(ctx, http.MethodGet, takesKubelets, nil, nil) == nil
}
