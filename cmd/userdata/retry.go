package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/cli"
)

// Tests shorten these.
var (
	// firstRetryDelay doubles with each retry.
	firstRetryDelay = 500 * time.Millisecond
	// mirrorTimeout is how long the first attempt waits for a response if there is another mirror.
	mirrorTimeout = 3 * time.Second
)

const maxRetries = 4

// transientError is a failure that a retry may fix.
type transientError struct {
	error
	received int64 // how far a download got; getting further than before resets the retry count
}

func (e transientError) Unwrap() error { return e.error }

// unreachableError is a failure to get any response from a host.
type unreachableError struct{ error }

func (e unreachableError) Unwrap() error { return e.error }

// hostHealth remembers which hosts did not respond, so that later files do not wait for them.
type hostHealth struct {
	mu   sync.Mutex
	down map[string]hostFailure
}

type hostFailure struct {
	err   error
	final bool // retries did not help
}

func (h *hostHealth) failure(host string) hostFailure {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.down[host]
}

// record saves the result of a request, and reports whether the host has just gone down.
func (h *hostHealth) record(host string, err error, final bool) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	unreachable, ok := errors.AsType[unreachableError](err)
	if !ok {
		delete(h.down, host)
		return false
	}
	was, known := h.down[host]
	h.down[host] = hostFailure{fmt.Errorf("%s is unreachable: %w", host, unreachable.error), final || was.final}
	return !known
}

// tryEach calls try with each URL until one call succeeds, and returns the failures of the hosts
// that responded before it. While any failure is transient, it starts again after a delay. A file
// that fails verification ends the search.
func (s source) tryEach(ctx context.Context, urls []string, try func(s source, url string) error) (notes []string, err error) {
	var furthest int64
	for round, retries := 0, 0; ; round++ {
		var failures []string
		retry, before := false, furthest
		notes = nil
		for i, address := range urls {
			host := hostOf(address)
			s.hurry = round == 0 && i < len(urls)-1
			if down := s.hosts.failure(host); down.final || down.err != nil && s.hurry {
				failures, retry = append(failures, down.err.Error()), retry || !down.final
				continue
			}
			err := try(s, address)
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			if s.hosts.record(host, err, retries == maxRetries) && s.hurry {
				s.progress.printf("%v; using the next mirror", s.hosts.failure(host).err)
			}
			if err == nil || cli.CodeOf(err) == cli.Data {
				return notes, err
			}
			failures = append(failures, err.Error())
			if _, unreachable := errors.AsType[unreachableError](err); !unreachable && s.from == "" {
				notes = append(notes, err.Error())
			}
			if transient, ok := errors.AsType[transientError](err); ok {
				retry, furthest = true, max(furthest, transient.received)
			}
		}
		if furthest > before {
			retries = 0
		}
		err := errors.New(strings.Join(failures, "; "))
		if !retry || retries == maxRetries {
			return nil, err
		}
		select {
		case <-time.After(firstRetryDelay << retries):
			retries++
			s.progress.retrying(err)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// hostOf returns the host and port of a URL, or "" if it has none.
func hostOf(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return ""
	}
	return u.Host
}
