package ipc

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"time"
)

// Client asks a service. Its errors are those of the service; one of the kind Away
// says that nobody answered.
type Client struct {
	service Service
	path    string
	http    http.Client
}

// Client returns a client of the socket at path. It connects at the first call.
func (s Service) Client(path string) *Client {
	return &Client{service: s, path: path, http: http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", path)
		},
		DisableKeepAlives:   s.Idle == 0,
		MaxIdleConnsPerHost: s.Idle,
		IdleConnTimeout:     30 * time.Second,
	}}}
}

// Get reads the document at a path.
func (c *Client) Get(ctx context.Context, path string, answer any) error {
	return c.call(ctx, http.MethodGet, path, nil, answer)
}

// Post sends a document, or none for nil, and reads the answer unless it is nil.
func (c *Client) Post(ctx context.Context, path string, request, answer any) error {
	if request == nil {
		return c.call(ctx, http.MethodPost, path, nil, answer)
	}
	body, err := json.Marshal(request)
	if err != nil {
		return fmt.Errorf("writing the request for %s: %w", path, err)
	}
	return c.call(ctx, http.MethodPost, path, body, answer)
}

func (c *Client) call(ctx context.Context, method, path string, body []byte, answer any) error {
	request, err := http.NewRequestWithContext(ctx, method, "http://muster"+path, bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("creating the request for %s: %w", path, err)
	}
	response, err := c.http.Do(request)
	if err != nil {
		return c.away(ctx, err)
	}
	defer response.Body.Close()
	from := http.MaxBytesReader(nil, response.Body, c.service.MaxAnswer)
	if response.StatusCode/100 != 2 {
		return c.refused(response, from)
	}
	if answer == nil {
		return nil
	}
	if err := json.NewDecoder(from).Decode(answer); err != nil {
		return fmt.Errorf("reading the response from %s for %s: %w", c.path, path, err)
	}
	return nil
}

// away says that no answer came, unless that is because the caller went away.
func (c *Client) away(ctx context.Context, err error) error {
	var long *url.Error // its address means nothing to a person
	if errors.As(err, &long) {
		err = long.Err
	}
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		return fmt.Errorf("request to %s failed: %w", c.path, err)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w at %s: %w (run this as root)", c.service.Away, c.path, err)
	}
	return fmt.Errorf("%w at %s: %w (%s)", c.service.Away, c.path, err, c.service.look())
}

// refused reads why a request was refused. Whoever does not know it gives no reason.
func (c *Client) refused(response *http.Response, body io.Reader) error {
	text, err := io.ReadAll(body)
	if err != nil {
		return fmt.Errorf("reading the error response from %s (%s): %w", c.path, response.Status, err)
	}
	var p problem
	switch {
	case json.Unmarshal(text, &p) == nil && p.Error != "":
		return c.service.errorOf(p)
	case response.StatusCode == http.StatusNotFound, response.StatusCode == http.StatusMethodNotAllowed:
		return OfKind(fmt.Errorf("%s returned %s, expected 200 OK: the service and this program are different versions; run systemctl restart %s",
			c.path, response.Status, c.service.Units[0]), c.service.Away)
	}
	return fmt.Errorf("%s: %s", response.Status, bytes.TrimSpace(text))
}
