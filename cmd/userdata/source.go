package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/input"
)

// source opens files by URL: over the network, from a disk, or, with --from, all
// of them from one directory.
type source struct {
	from         string
	registry     string // is asked in place of all others
	http         *http.Client
	downloads    downloadDir
	hosts        *hostHealth
	progress     *lockProgress
	loginWarning *sync.Once
	hurry        bool // wait only mirrorTimeout for a response
}

// stall is how long a server may be silent before it counts as dead.
const stall = 30 * time.Second

func newSource(from string) source {
	dialer := net.Dialer{Timeout: stall}
	return source{from: from, hosts: &hostHealth{down: map[string]hostFailure{}}, progress: newLockProgress(io.Discard), loginWarning: new(sync.Once), http: &http.Client{Transport: &http.Transport{
		Proxy:                 http.ProxyFromEnvironment,
		TLSHandshakeTimeout:   stall,
		ResponseHeaderTimeout: stall,
		DisableCompression:    true, // a digest is of the file as it lies there
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			c, err := dialer.DialContext(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return lively{c}, nil
		},
	}}}
}

// lively is a connection on which silence ends a read.
type lively struct{ net.Conn }

func (c lively) Read(b []byte) (int, error) {
	if err := c.SetReadDeadline(time.Now().Add(stall)); err != nil {
		return 0, err
	}
	n, err := c.Conn.Read(b)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = fmt.Errorf("no data received for %s: %w", stall, err)
	}
	return n, err
}

// openAt opens a file from an offset. start is 0 if the source cannot resume. The error names the
// file, and is fs.ErrNotExist if the server does not have it.
func (s source) openAt(ctx context.Context, address string, offset int64) (body io.ReadCloser, start int64, err error) {
	u, err := url.Parse(address)
	if err != nil {
		return nil, 0, err
	}
	switch {
	case s.from != "":
		body, err = openRegular(filepath.Join(s.from, u.Host, filepath.FromSlash(u.Path)))
		return body, 0, err
	case u.Scheme == "file":
		body, err = openRegular(filepath.FromSlash(u.Path))
		return body, 0, err
	case u.Scheme != "http" && u.Scheme != "https":
		return nil, 0, fmt.Errorf("%s: userdata downloads only http, https and file URLs; add such a URL, or use --from", address)
	}
	response, err := s.request(ctx, address, offset)
	if err != nil {
		return nil, 0, err
	}
	code := response.StatusCode
	switch {
	case code == http.StatusOK:
		return response.Body, 0, nil
	case code == http.StatusPartialContent && strings.HasPrefix(response.Header.Get("Content-Range"), fmt.Sprintf("bytes %d-", offset)):
		return response.Body, offset, nil
	}
	_ = response.Body.Close() // the status says it all
	err = statusError{address, code}
	switch {
	case offset > 0 && (code == http.StatusPartialContent || code == http.StatusRequestedRangeNotSatisfiable):
		return s.openAt(ctx, address, 0)
	case code >= http.StatusInternalServerError || code == http.StatusTooManyRequests || code == http.StatusRequestTimeout:
		err = transientError{error: err}
	}
	return nil, 0, err
}

// openRegular refuses devices and pipes, which could fill the download cache before any limit applies.
func openRegular(path string) (io.ReadCloser, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() && !info.IsDir() {
		return nil, cli.Exit(cli.Data, fmt.Errorf("%s is not a regular file; copy the artifact to that path", path))
	}
	return os.Open(path)
}

// request sends a GET request for a file from an offset.
func (s source) request(ctx context.Context, address string, offset int64) (*http.Response, error) {
	if s.hurry {
		var cancel context.CancelCauseFunc
		ctx, cancel = context.WithCancelCause(ctx) // after a response, it ends with its parent
		timeout := mirrorTimeout
		defer time.AfterFunc(timeout, func() { cancel(fmt.Errorf("no response within %s", timeout)) }).Stop()
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	if offset > 0 {
		request.Header.Set("Range", fmt.Sprintf("bytes=%d-", offset))
	}
	response, err := s.http.Do(request) // an error names the method and URL
	if _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); err != nil && !untrusted {
		return nil, transientError{error: unreachableError{err}}
	}
	return response, err
}

// read returns a file of at most limit bytes.
func (s source) read(ctx context.Context, address string, limit int64) ([]byte, error) {
	body, _, err := s.openAt(ctx, address, 0)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	data, err := input.Read(address, body, limit)
	if err != nil && !isFileError(err) && !errors.Is(err, input.ErrTooLarge) {
		err = transientError{error: err}
	}
	return data, err
}

// download puts a file into the download cache. sum is its sha256 according to sumFrom, or "".
func (s source) download(ctx context.Context, address, sum, sumFrom string) (cluster.Digest, error) {
	return s.downloads.get(download{url: address, sum: sum, sumFrom: sumFrom, open: func(offset int64) (io.ReadCloser, int64, error) {
		body, start, err := s.openAt(ctx, address, offset)
		return s.progress.counted(body), start, err
	}})
}

// statusError is an answer without the file.
type statusError struct {
	url  string
	code int
}

func (e statusError) Error() string {
	return fmt.Sprintf("%s: HTTP status %d %s", e.url, e.code, http.StatusText(e.code))
}

// Is counts 403 as a missing file: S3 answers with it if the client may not list the bucket.
func (e statusError) Is(target error) bool {
	return target == fs.ErrNotExist && (e.code == http.StatusNotFound || e.code == http.StatusGone || e.code == http.StatusForbidden)
}
