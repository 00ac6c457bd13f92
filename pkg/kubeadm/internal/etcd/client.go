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

// ClientPort is where members of etcd answer clients.
const ClientPort = 2379

// ClientURL is where the etcd beside an API server answers, which listens at the address
// that the API server advertises; on lo it has 127.0.0.1 or ::1, by the family of that.
func ClientURL(apiServer netip.Addr) string {
	return "https://" + netip.AddrPortFrom(apiServer, ClientPort).String()
}

func PeerURL(at netip.Addr) string {
	return "https://" + netip.AddrPortFrom(at, ClientPort+1).String()
}

// PeerAddress is where the other members reach one.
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
func (g Client) Close() { g.client.CloseIdleConnections() }

// withTimeout returns a client with another request timeout; 0 means none.
func (g Client) withTimeout(timeout time.Duration) Client {
	client := *g.client
	client.Timeout = timeout
	return Client{client: &client, base: g.base}
}

// Call sends one question to the gateway, and decodes the answer into out.
func (g Client) Call(ctx context.Context, path string, question, out any) error {
	body, err := json.Marshal(question)
	if err != nil {
		return fmt.Errorf("asking etcd: %w", err)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, g.base+path, bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("asking etcd: %w", err)
	}
	response, err := g.client.Do(request)
	if err != nil {
		return fmt.Errorf("asking etcd: %w", err)
	}
	defer response.Body.Close()
	data, err := kubeapi.ReadAnswer(response.Body)
	if err != nil {
		return fmt.Errorf("reading etcd's answer: %w", err)
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("etcd answered %s to %s: %s", response.Status, path, kubeapi.Sentence(data))
	}
	if out == nil {
		return nil
	}
	if err := json.Unmarshal(data, out); err != nil {
		return fmt.Errorf("reading etcd's answer to %s: %w", path, err)
	}
	return nil
}
