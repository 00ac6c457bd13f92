package machine

import (
	"context"
	"net"
	"net/http"
	"time"

	"github.com/mustermetal/muster/pkg/addons"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/internal/egress"
)

const (
	// mirrorTimeout is how long a mirror may take to answer a request.
	mirrorTimeout = 30 * time.Second
	// mirrorDialTimeout is short because the first mirror is often gone after the first boot. It
	// includes the DNS lookup, which takes 5 s if the first name server is down.
	mirrorDialTimeout = 10 * time.Second
)

// toMirrors is how mirrors are asked.
func toMirrors() *http.Client {
	return &http.Client{Transport: &http.Transport{
		// For bake, and for agents without spec.proxy.
		Proxy:                 http.ProxyFromEnvironment,
		DialContext:           (&net.Dialer{Timeout: mirrorDialTimeout}).DialContext,
		TLSHandshakeTimeout:   mirrorTimeout,
		ResponseHeaderTimeout: mirrorTimeout,
		DisableCompression:    true, // a digest is of the file as it lies there
		MaxIdleConnsPerHost:   2,
		IdleConnTimeout:       time.Minute,
	}}
}

// addonFetcher downloads manifests with the spec's proxy and CAs.
func addonFetcher(spec cluster.Spec) func(context.Context, cluster.Addon) ([]byte, error) {
	client := egress.Client(spec, http.DefaultClient)
	return func(ctx context.Context, a cluster.Addon) ([]byte, error) { return addons.FetchWith(ctx, client, a) }
}
