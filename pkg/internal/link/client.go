package link

import (
	"context"
	"errors"
	"fmt"

	"github.com/mustermetal/muster/pkg/ipc"
	"github.com/mustermetal/muster/pkg/member"
)

const (
	pathStatus   = "/v1/status"
	pathReload   = "/v1/reload"
	pathYield    = "/v1/yield"
	pathWithhold = "/v1/withhold"
)

var service = ipc.Service{
	Away: errors.New("no response"), Units: []string{"muster-link"}, Other: "failed", MaxRequest: 1 << 10, MaxAnswer: 16 << 20,
}

type yieldRequest struct {
	Yield bool `json:"yield"`
}

type withholdRequest struct {
	Withheld bool `json:"withheld"`
}

// Client talks to muster-link.service on this server.
type Client struct{ ipc *ipc.Client }

// NewClient returns a client for the socket. Calls end with their context.
func NewClient(socket string) *Client { return &Client{service.Client(socket)} }

// Status returns this server's view of all addresses in the plan.
func (c *Client) Status(ctx context.Context) (member.LinkStatus, error) {
	var st member.LinkStatus
	if err := c.ipc.Get(ctx, pathStatus, &st); err != nil {
		return member.LinkStatus{}, fmt.Errorf("getting the status of muster-link: %w", err)
	}
	return st, nil
}

// Reload returns once the process has read its plan again. Addresses that are still in the plan do
// not move. If the plan is invalid, the previous one stays in effect.
func (c *Client) Reload(ctx context.Context) error {
	if err := c.ipc.Post(ctx, pathReload, struct{}{}, nil); err != nil {
		return fmt.Errorf("reloading the plan of muster-link: %w", err)
	}
	return nil
}

// Yield starts or ends a planned handover. A yielding server keeps serving each address until another
// server has taken it, and takes an address only if no other server does. Yield(true) returns when
// all addresses have moved, or after about 2 s if no server takes them. The order lasts until it is
// lifted or the process restarts.
func (c *Client) Yield(ctx context.Context, yield bool) error {
	if err := c.ipc.Post(ctx, pathYield, yieldRequest{yield}, nil); err != nil {
		return fmt.Errorf("setting yield=%t on muster-link: %w", yield, err)
	}
	return nil
}

// Withhold releases the Elastic IPs and stops this server from taking them, even if no other server
// does. The order lasts until it is lifted or the process restarts.
func (c *Client) Withhold(ctx context.Context, withheld bool) error {
	if err := c.ipc.Post(ctx, pathWithhold, withholdRequest{withheld}, nil); err != nil {
		return fmt.Errorf("setting withheld=%t on muster-link: %w", withheld, err)
	}
	return nil
}
