// Package kubeapi is a client of the Kubernetes API: calls, lists, and collections that
// are followed. It does not import client-go: the few calls of an agent are not worth
// 20 MB on each server, and a library that has to move with Kubernetes.
package kubeapi

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"
)

// API speaks to one API server.
type API struct {
	base *url.URL
	http *http.Client
}

// CallTimeout bounds one call: more than an API server under load takes, less
// than a person waits. Watching health uses a shorter context.
const CallTimeout = 10 * time.Second

// New is an anonymous client of the API server at an address, whose certificate a CA of
// caPEM must have signed. It may ask for health only.
func New(at netip.AddrPort, caPEM []byte) (*API, error) {
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(caPEM) {
		return nil, errors.New("creating the API server client: no certificate found in the CA data")
	}
	return Access{Server: &url.URL{Scheme: "https", Host: at.String()}, Roots: roots}.API(), nil
}

// At is the same access through another API server. Nothing of ours on a control plane
// may go through the Elastic IP, which admin.conf names.
func (a Access) At(server netip.AddrPort) Access {
	a.Server = &url.URL{Scheme: "https", Host: server.String()}
	return a
}

// API is a client with these rights. Every call dials anew: a kept connection would go on
// speaking to a server that others no longer reach.
func (a Access) API() *API { return a.client(0) }

func (a Access) client(idle time.Duration) *API {
	c := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: a.Roots}
	if a.Client != nil {
		c.Certificates = []tls.Certificate{*a.Client}
	}
	return &API{base: a.Server, http: &http.Client{
		Timeout: CallTimeout,
		Transport: &http.Transport{
			TLSClientConfig:     c,
			DialContext:         (&net.Dialer{Timeout: 5 * time.Second}).DialContext,
			DisableKeepAlives:   idle == 0,
			IdleConnTimeout:     idle,
			MaxIdleConnsPerHost: 1,
			Proxy:               nil, // the control plane is never behind one
		},
	}}
}

// StatusError is an answer other than the one hoped for.
type StatusError struct {
	Code    int // HTTP status
	Message string

	retryAfter time.Duration // when to repeat a request that was throttled; 0: do not
}

// Error says what the API server answered.
func (e *StatusError) Error() string {
	return fmt.Sprintf("the API server returned %d: %s", e.Code, e.Message)
}

// HasCode says whether an error is an answer with this HTTP status.
func HasCode(err error, code int) bool {
	var status *StatusError
	return errors.As(err, &status) && status.Code == code
}

// Readyz is nil when the API server is ready for requests. Only 200 counts: a
// starting server answers 403 and 500 for a while.
func (a *API) Readyz(ctx context.Context) error {
	return a.call(ctx, http.MethodGet, At("/readyz"), nil, nil)
}

// Livez is nil when the API server is alive.
func (a *API) Livez(ctx context.Context) error {
	return a.call(ctx, http.MethodGet, At("/livez"), nil, nil)
}

// Call sends a request and decodes a 2xx answer into out, unless that is nil. The body
// is JSON or nil; that of a PATCH is merged (RFC 7386).
//
// A throttled request is repeated after its Retry-After, as long as that is before the
// context's deadline, or within CallTimeout if there is none. An eviction that a disruption
// budget refuses is not throttled: its 429 returns at once, and names the budget.
func (a *API) Call(ctx context.Context, method string, p Path, body []byte, out any) error {
	return retryThrottled(ctx, func() error { return a.call(ctx, method, p, body, out) })
}

// call sends one request. Health checks use it directly, because their callers act on the first answer.
func (a *API) call(ctx context.Context, method string, p Path, body []byte, out any) error {
	res, err := a.send(ctx, a.http, method, p, body)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	at := res.Request.URL.Path
	data, err := ReadAnswer(res.Body)
	if err != nil {
		return fmt.Errorf("reading the API server response to %s %s: %w", method, at, err)
	}
	if res.StatusCode < 200 || res.StatusCode > 299 {
		return statusError(res, data)
	}
	if out == nil {
		return nil
	}
	if err := json.Unmarshal(data, out); err != nil {
		return fmt.Errorf("reading the API server response to %s %s: %w", method, at, err)
	}
	return nil
}

func (a *API) send(ctx context.Context, client *http.Client, method string, p Path, body []byte) (*http.Response, error) {
	if p == (Path{}) {
		return nil, ErrInvalidName
	}
	path, query, _ := strings.Cut(p.text, "?")
	at := a.base.JoinPath(path)
	at.RawQuery = query
	req, err := http.NewRequestWithContext(ctx, method, at.String(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", "application/json, */*")
	req.Header.Set("User-Agent", "muster") // by this name metadata.managedFields says who wrote
	switch {
	case method == http.MethodPatch:
		req.Header.Set("Content-Type", "application/merge-patch+json")
	case body != nil:
		req.Header.Set("Content-Type", "application/json")
	}
	res, err := client.Do(req)
	if err != nil {
		return nil, fmt.Errorf("API server request failed: %w", err)
	}
	return res, nil
}

// Sentence is the message of a Status object, followed by what it says about disruption
// budgets, or the beginning of any other text.
func Sentence(data []byte) string {
	if s := parseStatus(data); s.Message != "" {
		return strings.Join(append([]string{s.Message}, s.budgets()...), " ")
	}
	const enough = 300
	data = bytes.TrimSpace(data)
	if len(data) > enough {
		data = append(data[:enough:enough], "…"...)
	}
	return string(bytes.ToValidUTF8(data, []byte("?")))
}
