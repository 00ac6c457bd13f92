package kubeprobes

import (
	"context"
	"net/http"
	"net/netip"
	"time"

	"github.com/mustermetal/muster/pkg/kubeapi"
)

var (
	nodesPath      = kubeapi.At("/api/v1/nodes")
	namespacesPath = kubeapi.At("/api/v1/namespaces")
)

// client opens the API for each request, because its certificate is renewed.
type client func() (*kubeapi.API, error)

func (open client) get(ctx context.Context, p kubeapi.Path, out any) error {
	api, err := open()
	if err != nil {
		return err
	}
	return api.Call(ctx, http.MethodGet, p, nil, out)
}

// ping uses the one health check of a kubelet that does not depend on its load.
func (open client) ping(ctx context.Context, node string) error {
	return open.get(ctx, nodesPath.Object(node).Object("proxy").Object("healthz").Object("ping"), nil)
}

func (open client) node(ctx context.Context, name string) (n nodeState, err error) {
	if err = open.get(ctx, kubeapi.At("/readyz"), nil); err == nil {
		err = open.get(ctx, nodesPath.Object(name), &n)
	}
	return n, err
}

// backends reads Endpoints, because a kubelet may not read EndpointSlices. They list only the
// Service's first address family. With externalTrafficPolicy: Local, a node without an endpoint of
// its own does not serve the address, and has no backends.
func (open client) backends(ctx context.Context, f frontend, node string) (b backends, err error) {
	var service struct {
		Metadata struct{ Annotations map[string]string }
		Spec     struct {
			LoadBalancerSourceRanges []string
			ExternalTrafficPolicy    string
			Ports                    []port
		}
	}
	var endpoints struct {
		Metadata struct{ ManagedFields []struct{ Time time.Time } }
		Subsets  []struct {
			Addresses []struct{ IP, NodeName string }
			Ports     []port
		}
	}
	namespace := namespacesPath.Object(f.namespace)
	if err := open.get(ctx, namespace.Object("services").Object(f.name), &service); err != nil {
		return b, err
	}
	if len(service.Spec.LoadBalancerSourceRanges) > 0 || service.Metadata.Annotations["service.beta.kubernetes.io/load-balancer-source-ranges"] != "" {
		return backends{restricted: true}, nil
	}
	if err := open.get(ctx, namespace.Object("endpoints").Object(f.name), &endpoints); err != nil && !kubeapi.HasCode(err, http.StatusNotFound) {
		return b, err
	}
	for _, m := range endpoints.Metadata.ManagedFields {
		if m.Time.After(b.changed) {
			b.changed = m.Time
		}
	}
	names := map[string]bool{}
	for _, p := range service.Spec.Ports {
		names[p.Name] = p.Protocol == "TCP" && p.Port == f.at.Port()
	}
	serves := service.Spec.ExternalTrafficPolicy != "Local"
	for _, subset := range endpoints.Subsets {
		for _, p := range subset.Ports {
			for _, e := range subset.Addresses {
				if a, err := netip.ParseAddr(e.IP); err == nil && names[p.Name] && a.Is4() == f.at.Addr().Is4() {
					b.addresses, serves = append(b.addresses, netip.AddrPortFrom(a, p.Port)), serves || e.NodeName == node
				}
			}
		}
	}
	if !serves {
		b.addresses = nil
	}
	return b, nil
}

type port struct {
	Name, Protocol string
	Port           uint16
}
