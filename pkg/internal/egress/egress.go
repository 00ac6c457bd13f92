// Package egress applies spec.proxy and spec.trust to the HTTP clients with which the agent reaches
// hosts outside the cluster, and names the key to change when a proxy or a CA is in the way.
//
// The settings never enter the agent's environment, so other clients and child processes do not
// use them.
package egress

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"

	"golang.org/x/net/http/httpproxy"

	"github.com/mustermetal/muster/pkg/cluster"
)

const (
	remedyTrust       = "for a private CA or a proxy that intercepts TLS, set spec.trust.cas"
	remedyCredentials = "check the user name and password in spec.proxy"
	remedyRefused     = "allow the host on the proxy, or add it to spec.proxy.noProxy"
	remedyUnreachable = "check spec.proxy.http and spec.proxy.https"
)

// Client returns a copy of base that uses the spec's proxy and also trusts its CAs. Without
// spec.proxy it keeps the proxy of base, which usually comes from the environment. The transport of
// base must be nil or an *http.Transport.
func Client(spec cluster.Spec, base *http.Client) *http.Client {
	t := cmp.Or(base.Transport, http.DefaultTransport).(*http.Transport).Clone()
	if env := spec.ProxyEnv(); len(env) > 0 {
		t.Proxy = proxyFunc(env)
	}
	if cas := spec.Trust.PEM(); cas != "" {
		t.TLSClientConfig = cmp.Or(t.TLSClientConfig, &tls.Config{MinVersion: tls.VersionTLS12})
		t.TLSClientConfig.RootCAs = withCAs(t.TLSClientConfig.RootCAs, cas)
	}
	t.OnProxyConnectResponse = func(_ context.Context, proxy *url.URL, _ *http.Request, r *http.Response) error {
		if r.StatusCode == http.StatusOK {
			return nil
		}
		return fmt.Errorf("the proxy %s returned %d %s; %s", proxy.Host, r.StatusCode, http.StatusText(r.StatusCode), remedyFor(r.StatusCode))
	}
	client := *base
	client.Transport = explaining{t}
	return &client
}

// proxyFunc reads the variables that containerd gets, so that both choose the same route.
func proxyFunc(env []string) func(*http.Request) (*url.URL, error) {
	values := map[string]string{}
	for _, pair := range env {
		key, value, _ := strings.Cut(pair, "=")
		values[key] = value
	}
	config := httpproxy.Config{HTTPProxy: values["HTTP_PROXY"], HTTPSProxy: values["HTTPS_PROXY"], NoProxy: values["NO_PROXY"]}
	choose := config.ProxyFunc()
	return func(r *http.Request) (*url.URL, error) { return choose(r.URL) }
}

// withCAs returns a copy of roots, or of the system's if roots is nil, with more certificates.
func withCAs(roots *x509.CertPool, cas string) *x509.CertPool {
	if roots == nil {
		roots, _ = x509.SystemCertPool() // a server without a trust store trusts only cas
	}
	roots = cmp.Or(roots, x509.NewCertPool()).Clone()
	roots.AppendCertsFromPEM([]byte(cas)) // validated with the cluster file
	return roots
}

func remedyFor(status int) string {
	// tinyproxy rejects a wrong password with 401.
	if status == http.StatusProxyAuthRequired || status == http.StatusUnauthorized {
		return remedyCredentials
	}
	return remedyRefused
}

// explaining adds remedies to the failures of a transport.
type explaining struct{ *http.Transport }

func (e explaining) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := e.Transport.RoundTrip(request)
	var op *net.OpError
	switch {
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return nil, fmt.Errorf("%w; %s", err, remedyTrust)
	case errors.As(err, &op) && op.Op == "proxyconnect":
		return nil, fmt.Errorf("cannot reach the proxy: %w; %s", op.Err, remedyUnreachable)
	case err != nil || request.URL.Scheme != "http" || e.Proxy == nil:
		return response, err
	}
	// Without a tunnel, either the proxy or the host may have refused. Callers still need the
	// response, and report its Status.
	if code := response.StatusCode; code == http.StatusUnauthorized || code == http.StatusForbidden || code == http.StatusProxyAuthRequired || code >= 500 {
		if proxy, _ := e.Proxy(request); proxy != nil {
			response.Status = fmt.Sprintf("%d %s (if this is from the proxy %s, %s)", code, http.StatusText(code), proxy.Host, remedyFor(code))
		}
	}
	return response, nil
}
