package rpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
)

// Servers give artefacts to a few others at once, so that a rack that is installed
// anew does not take the link of its control planes; the rest hear "not ready" and
// ask another, or a mirror.
const (
	givenAtOnce = 4
	// givenWithin bounds one transfer: 300 MB in it are 500 KB/s. Larger files get that rate too.
	givenWithin = 10 * time.Minute
	slowestRate = 500_000
)

// ArtifactHandler answers GET /v1/artifacts/SHA256 on the agent port with a
// verified artefact, from an offset on when the request has a range.
func ArtifactHandler(open func(sha256 string) (*os.File, error), who Identify) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /v1/artifacts/{sha256}", sendFiles(open, who))
	return mux
}

// sendFiles sends the file that the path's sha256 names, to at most givenAtOnce callers at a time.
func sendFiles(open func(sha256 string) (*os.File, error), who Identify) http.Handler {
	slots := make(chan struct{}, givenAtOnce)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS == nil {
			reply(w, http.StatusForbidden, failure{"not a TLS connection"})
			return
		}
		if _, err := who(*r.TLS); err != nil {
			reply(w, http.StatusForbidden, failure{err.Error()})
			return
		}
		f, err := open(r.PathValue("sha256"))
		if err != nil {
			reply(w, http.StatusNotFound, failure{"artifact not found on this server"})
			return
		}
		defer f.Close()
		select {
		case slots <- struct{}{}:
			defer func() { <-slots }()
		default:
			reply(w, http.StatusServiceUnavailable, failure{fmt.Sprintf("this server is already sending artifacts to %d other servers", givenAtOnce)})
			return
		}
		within := givenWithin
		if info, err := f.Stat(); err == nil {
			within = max(within, time.Duration(info.Size()/slowestRate)*time.Second)
		}
		w.Header().Set("Content-Type", "application/octet-stream")
		http.ServeContent(transfer{w, time.Now().Add(within)}, r, "", time.Time{}, f)
	})
}

// transfer ends a response at its deadline, or when the receiver stops reading. Otherwise a
// few receivers that lost power would hold all slots until the deadline.
type transfer struct {
	http.ResponseWriter
	deadline time.Time
}

func (t transfer) Write(b []byte) (int, error) {
	wait := min(answerTime, time.Until(t.deadline))
	if err := http.NewResponseController(t.ResponseWriter).SetWriteDeadline(time.Now().Add(wait)); err != nil {
		return 0, err
	}
	return t.ResponseWriter.Write(b)
}

// Artifact opens a server's copy of an artefact from an offset on. The caller
// compares the sha256: a peer is no authority.
func (c *Client) Artifact(ctx context.Context, p agent.Peer, sha256 string, offset int64) (io.ReadCloser, error) {
	return c.openFile(ctx, p, "/v1/artifacts/"+sha256, offset)
}

func (c *Client) openFile(ctx context.Context, p agent.Peer, path string, offset int64) (io.ReadCloser, error) {
	at := netip.AddrPortFrom(p.Address, c.port)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+at.String()+path, nil)
	if err != nil {
		return nil, fmt.Errorf("request to %s failed: %w", at, err)
	}
	want := http.StatusOK
	if offset > 0 {
		request.Header.Set("Range", fmt.Sprintf("bytes=%d-", offset))
		want = http.StatusPartialContent
	}
	response, err := c.http(p).Do(request)
	if err != nil {
		var long *url.Error // repeats the address
		if errors.As(err, &long) {
			err = long.Err
		}
		return nil, fmt.Errorf("request to %s failed: %w", at, err)
	}
	if response.StatusCode == want {
		return response.Body, nil
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, maxBody))
	err = errors.Join(err, response.Body.Close(), refusal(at, path, response.StatusCode, body))
	if response.StatusCode == http.StatusNotFound {
		return nil, fmt.Errorf("%w: %w", fs.ErrNotExist, err)
	}
	return nil, err
}
