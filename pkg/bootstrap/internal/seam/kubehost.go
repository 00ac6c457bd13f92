package seam

import (
	"context"
	"net/netip"
	"time"

	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/kubeapi"
)

// KubeHost observes Kubernetes' components from this server's own network namespace.
type KubeHost interface {
	// Admin returns an administrator's client for the API server at an address of this server.
	// Successive calls share one connection.
	Admin(at netip.AddrPort) (*kubeapi.API, error)
	// AsKubelet returns a client with the kubelet's credentials.
	AsKubelet() (*kubeapi.API, error)
	// SYN starts a TCP handshake, and waits for the reply until ctx ends. It never completes the
	// handshake, so the target's application sees no connection.
	SYN(ctx context.Context, to netip.AddrPort) probe.Reply
	// Livez returns the HTTP status of a local component's /livez.
	Livez(ctx context.Context, at netip.AddrPort) (int, error)
	// Stalled returns for how long in total a pod's processes have waited for CPU, memory or disk.
	// known is false if the kernel does not record that.
	Stalled(podUID string) (total time.Duration, known bool)
	// Started returns when this server booted or joined the cluster, whichever is later.
	Started() time.Time
}
