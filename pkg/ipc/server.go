package ipc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"sync"
	"time"
)

const (
	headerTime = 5 * time.Second // for a caller to send the head of its request
	idleTime   = time.Minute     // between the requests of a connection
)

// Listen makes the socket at path, in the place of one that a killed process left.
func Listen(path string) (net.Listener, error) {
	// Made under another name and renamed, so that it never has another mode.
	staged := path + ".new"
	if err := os.Remove(staged); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("creating socket %s: %w", path, err)
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: staged, Net: "unix"})
	if err != nil {
		return nil, fmt.Errorf("creating socket %s: %w", path, err)
	}
	l.SetUnlinkOnClose(false)
	if err := errors.Join(os.Chmod(staged, 0o600), os.Rename(staged, path)); err != nil {
		return nil, errors.Join(fmt.Errorf("creating socket %s: %w", path, err), l.Close())
	}
	return &listener{l, path}, nil
}

type listener struct {
	net.Listener
	path string
}

// Close also removes the socket. One that stays is replaced at the next start.
func (l *listener) Close() error {
	_ = os.Remove(l.path)
	return l.Listener.Close()
}

// Answers says whether somebody listens on the socket at path.
func Answers(ctx context.Context, path string) bool {
	dialer := net.Dialer{Timeout: time.Second}
	c, err := dialer.DialContext(ctx, "unix", path)
	if err != nil {
		return false
	}
	_ = c.Close()
	return true
}

// Serve answers on l until ctx ends, and closes it. What is asked for at that moment
// has the grace to be answered.
func Serve(ctx context.Context, l net.Listener, h http.Handler, grace time.Duration) error {
	server := &http.Server{Handler: h, ReadHeaderTimeout: headerTime, IdleTimeout: idleTime,
		BaseContext: func(net.Listener) context.Context { return ctx }}
	failed := make(chan error, 1)
	var serving sync.WaitGroup
	defer serving.Wait() // then the socket is gone
	serving.Go(func() { failed <- server.Serve(l) })
	select {
	case err := <-failed:
		return fmt.Errorf("serving requests on a socket: %w", err)
	case <-ctx.Done():
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), grace)
	defer cancel()
	if server.Shutdown(last) != nil {
		_ = server.Close() // cuts off who asked
	}
	return nil
}

// Handle answers the requests of a pattern of http.ServeMux with a document. Those
// that are a POST come with one, which f gets.
func Handle[Request, Answer any](mux *http.ServeMux, s Service, pattern string, f func(context.Context, Request) (Answer, error)) {
	mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		var request Request
		if r.Method == http.MethodPost {
			if err := Read(w, r, s.MaxRequest, &request); err != nil {
				Write(w, http.StatusBadRequest, problem{"invalid", fmt.Sprintf("reading the request for %s: %v; if the client is newer than the service, run systemctl restart %s", r.URL.Path, err, s.Units[0])})
				return
			}
		}
		answer, err := f(r.Context(), request)
		if err == nil {
			Write(w, http.StatusOK, answer)
			return
		}
		for _, known := range s.Errors {
			if errors.Is(err, known.Err) {
				Write(w, known.Status, problem{known.Code, err.Error()})
				return
			}
		}
		Write(w, http.StatusInternalServerError, problem{s.Other, err.Error()})
	})
}

// Read reads the document of a request, of at most so many bytes. An unknown key is an
// error: it may be an order that a newer program gives.
func Read(w http.ResponseWriter, r *http.Request, most int64, into any) error {
	d := json.NewDecoder(http.MaxBytesReader(w, r.Body, most))
	d.DisallowUnknownFields()
	return d.Decode(into)
}

// Write answers with a document.
func Write(w http.ResponseWriter, status int, document any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(document) // an error here means that the caller went away
}
