package rpc

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/internal/share"
	"github.com/mustermetal/muster/pkg/ipc"
)

const sharedPath = "/v1/shared"

// HandleSharing adds the routes with which booting servers share artifacts to the enrolment
// port. Every holder of the cluster secret can call them, so open must return only pinned
// artifacts. Transfers have their own few slots, so they cannot use up the connections that
// votes need, nor the slots for snapshots. While closed returns true, both routes answer 404, as
// an older agent does.
func HandleSharing(mux *http.ServeMux, who Identify, closed func() bool, answer func(share.Request) share.Reply, open func(sha256 string) (*os.File, error)) {
	routes := http.NewServeMux()
	handle(routes, who, "POST "+sharedPath, func(_ context.Context, _ agent.Caller, r share.Request) (share.Reply, error) {
		return answer(r), nil
	})
	routes.Handle("GET "+sharedPath+"/{sha256}", sendFiles(open, who))
	whileOpen := func(w http.ResponseWriter, r *http.Request) {
		if closed() {
			reply(w, http.StatusNotFound, failure{"the join policy is closed, so artifacts are available only to enrolled servers"})
			return
		}
		routes.ServeHTTP(w, r)
	}
	mux.HandleFunc(sharedPath, whileOpen)
	mux.HandleFunc(sharedPath+"/", whileOpen)
}

// Offers asks a server which artifacts it has or is fetching.
func (c *Client) Offers(ctx context.Context, p share.Peer, request share.Request) (share.Reply, error) {
	reply, err := call[share.Reply](ctx, c, agent.Peer(p), http.MethodPost, sharedPath, request)
	if errors.Is(err, agent.ErrNoSuchCall) {
		err = ipc.OfKind(err, share.ErrUnsupported)
	}
	return reply, err
}

// Shared is like Artifact, for the enrolment port.
func (c *Client) Shared(ctx context.Context, p share.Peer, sha256 string, offset int64) (io.ReadCloser, error) {
	body, err := c.openFile(ctx, agent.Peer(p), sharedPath+"/"+sha256, offset)
	if errors.Is(err, agent.ErrNotReady) {
		err = ipc.OfKind(err, share.ErrBusy)
	}
	return body, err
}
