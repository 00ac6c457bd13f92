package etcd

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"time"

	"github.com/mustermetal/muster/pkg/kubeapi"
)

// ClientPort is etcd's client port. The peer port is the next one.
const ClientPort = 2379

// ClientURL returns the client URL of the member on the same server as an API server. It uses the
// advertised address, because the loopback address depends on the IP family.
func ClientURL(apiServer netip.Addr) string {
	return "https://" + netip.AddrPortFrom(apiServer, ClientPort).String()
}

// PeerURL returns the peer URL of the member at an address.
func PeerURL(at netip.Addr) string {
	return "https://" + netip.AddrPortFrom(at, ClientPort+1).String()
}

// PeerAddress returns the IP address in a member's peer URLs.
func PeerAddress(urls []string) (at netip.Addr) {
	for _, peer := range urls {
		if u, err := url.Parse(peer); err == nil {
			at, _ = netip.ParseAddr(u.Hostname())
		}
	}
	return at
}

// Deps is what a Client needs.
type Deps struct {
	HTTP *http.Client // with a client certificate that etcd accepts
	URL  string       // the member's client URL, https://address:port
}

// Client sends requests to one etcd member.
type Client struct {
	client *http.Client
	base   string
}

// New returns a client for the member at d.URL.
func New(d Deps) Client { return Client{client: d.HTTP, base: d.URL} }

// Close closes idle connections. The client remains usable.
func (c Client) Close() { c.client.CloseIdleConnections() }

// withTimeout returns a client with another request timeout; 0 means none.
func (c Client) withTimeout(timeout time.Duration) Client {
	client := *c.client
	client.Timeout = timeout
	return Client{client: &client, base: c.base}
}

// Call sends one request to the gateway, and decodes the response into out unless it is nil.
func (c Client) Call(ctx context.Context, path string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return fmt.Errorf("etcd request failed: %w", err)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.base+path, bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("etcd request failed: %w", err)
	}
	response, err := c.client.Do(request)
	if err != nil {
		return fmt.Errorf("etcd request failed: %w", err)
	}
	defer response.Body.Close()
	data, err := kubeapi.ReadAnswer(response.Body)
	if err != nil {
		return fmt.Errorf("reading the etcd response: %w", err)
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("etcd returned %s for %s: %s", response.Status, path, kubeapi.Sentence(data))
	}
	if out == nil {
		return nil
	}
	if err := json.Unmarshal(data, out); err != nil {
		return fmt.Errorf("decoding the etcd response for %s: %w", path, err)
	}
	return nil
}
