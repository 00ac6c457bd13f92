package announce

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"

	"github.com/mustermetal/muster/pkg/ipc"
)

const (
	pathStatus   = "/v1/status"
	pathWithhold = "/v1/withhold"
	pathReload   = "/v1/reload"
	maxBody      = 1 << 20 // of a request and of an answer
)

// service has no codes of errors: the speaker gives its reasons in plain text.
var service = ipc.Service{Away: errors.New("no response"), Units: []string{"muster-announce"}, MaxAnswer: maxBody}

// withholdRequest is the body of POST /v1/withhold.
type withholdRequest struct {
	Prefix   netip.Prefix `json:"prefix"`
	Withheld bool         `json:"withheld"`
}

// listen makes the socket, unless another speaker answers there: two with the same
// source address keep each other's sessions down without a word.
func listen(ctx context.Context, path string) (net.Listener, error) {
	if ipc.Answers(ctx, path) {
		return nil, fmt.Errorf("another speaker is listening on %s: stop it first", path)
	}
	return ipc.Listen(path)
}

// handler answers on the socket.
func (a *announcer) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+pathStatus, func(w http.ResponseWriter, r *http.Request) {
		st, err := a.status(r.Context())
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		ipc.Write(w, http.StatusOK, st)
	})
	mux.HandleFunc("POST "+pathWithhold, func(w http.ResponseWriter, r *http.Request) {
		var req withholdRequest
		if err := ipc.Read(w, r, maxBody, &req); err != nil || !req.Prefix.IsValid() {
			http.Error(w, `expected {"prefix": "ADDRESS/LENGTH", "withheld": true or false}`, http.StatusBadRequest)
			return
		}
		if err := a.withhold(r.Context(), req.Prefix, req.Withheld, r.URL.Query().Get("cause")); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		w.WriteHeader(http.StatusNoContent)
	})
	mux.HandleFunc("POST "+pathReload, func(w http.ResponseWriter, _ *http.Request) {
		select {
		case a.asked <- struct{}{}:
		default: // it is about to read the plan anyway
		}
		w.WriteHeader(http.StatusNoContent)
	})
	return mux
}

// Client talks to the speaker of this server.
type Client struct{ ipc *ipc.Client }

// NewClient returns a client of the speaker's socket. Calls end with their
// context.
func NewClient(socket string) *Client { return &Client{service.Client(socket)} }

// Status asks for the speaker's state.
func (c *Client) Status(ctx context.Context) (Status, error) {
	var st Status
	if err := c.ipc.Get(ctx, pathStatus, &st); err != nil {
		return Status{}, fmt.Errorf("getting the BGP speaker status: %w", err)
	}
	return st, nil
}

// Withhold keeps a prefix back or lets it go again. When it returns after a
// withdrawal, the routers have been told; they need a moment (200 ms is plenty)
// to act on it before the address may go. The order lasts until the speaker
// restarts.
func (c *Client) Withhold(ctx context.Context, p netip.Prefix, withheld bool) error {
	if err := c.ipc.Post(ctx, pathWithhold, withholdRequest{Prefix: p, Withheld: withheld}, nil); err != nil {
		return fmt.Errorf("updating %s (withheld=%t) on the BGP speaker: %w", p, withheld, err)
	}
	return nil
}

// WithholdUnhealthy withholds a prefix because the caller has found the API server unhealthy. The
// speaker records an unplanned withdrawal with that cause, even if its own probe has not failed yet.
func (c *Client) WithholdUnhealthy(ctx context.Context, p netip.Prefix, cause string) error {
	// Speakers of earlier releases ignore a query, but reject an unknown field.
	if err := c.ipc.Post(ctx, pathWithhold+"?cause="+url.QueryEscape(cause), withholdRequest{Prefix: p, Withheld: true}, nil); err != nil {
		return fmt.Errorf("withholding %s on the BGP speaker: %w", p, err)
	}
	return nil
}

// Reload has the speaker read its plan again, as SIGHUP does. It does so after the
// call returns.
func (c *Client) Reload(ctx context.Context) error {
	if err := c.ipc.Post(ctx, pathReload, nil, nil); err != nil {
		return fmt.Errorf("reloading the BGP speaker's plan: %w", err)
	}
	return nil
}
