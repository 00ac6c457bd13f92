package kubeapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Event is what a watch tells of one object, or a bookmark: an object that has nothing
// but a resource version.
type Event struct {
	Type   string          `json:"type"`
	Object json.RawMessage `json:"object"`
}

// Types of events.
const (
	Added    = "ADDED"
	Modified = "MODIFIED"
	Deleted  = "DELETED"
	Bookmark = "BOOKMARK"
)

const (
	// watchTime is how long the API server is asked to keep a watch, at least, and up to
	// twice that at random: all servers of a cluster begin at about the same time.
	watchTime = 5 * time.Minute
	// silence ends a watch: bookmarks come about once a minute, and the connection to a
	// server that is gone stays open for ever.
	silence = 3 * time.Minute
	// eventLimit bounds one event. etcd takes objects of 1.5 MiB.
	eventLimit = 4 << 20
)

var (
	errSilent = errors.New("no data received from the API server for " + silence.String())
	errSlow   = errors.New("the API server did not respond within " + CallTimeout.String())
	errLong   = fmt.Errorf("watch event exceeds %d MiB", eventLimit>>20)
)

// Watch hands on the events of a collection after a resource version, or everything
// that is there first, without one. It returns nil when the API server ends the watch,
// after some minutes, and with 410 when the version is too old.
func (a *API) Watch(ctx context.Context, p Path, version string, each func(Event) error) error {
	return retryThrottled(ctx, func() error { return a.watch(ctx, p, version, each) })
}

func (a *API) watch(ctx context.Context, p Path, version string, each func(Event) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	slow := time.AfterFunc(CallTimeout, func() { cancel(errSlow) })
	defer slow.Stop()
	query := url.Values{
		"watch": {"true"}, "allowWatchBookmarks": {"true"},
		"timeoutSeconds": {strconv.Itoa(int((watchTime + rand.N(watchTime)).Seconds()))},
	}
	if version != "" {
		query.Set("resourceVersion", version)
	}
	client := &http.Client{Transport: a.http.Transport} // without the time-out of a call
	res, err := a.send(ctx, client, http.MethodGet, p.with(query), nil)
	if err != nil {
		return because(ctx, err)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		data, err := ReadAnswer(res.Body)
		if err != nil {
			return because(ctx, err)
		}
		return statusError(res, data)
	}
	slow.Stop()
	return because(ctx, events(res.Body, cancel, each))
}

// because is the reason for which a watch was given up, if it was: also where its stream
// ended in order, as an API server ends it when the client hangs up.
func because(ctx context.Context, err error) error {
	return cmp.Or(context.Cause(ctx), err)
}

func events(body io.Reader, cancel context.CancelCauseFunc, each func(Event) error) error {
	quiet := time.AfterFunc(silence, func() { cancel(errSilent) })
	defer quiet.Stop()
	bounded := &bounded{from: body}
	for stream := json.NewDecoder(bounded); ; {
		bounded.left = eventLimit
		var e Event
		switch err := stream.Decode(&e); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return fmt.Errorf("reading watch events: %w", err)
		}
		quiet.Reset(silence)
		if e.Type == "ERROR" {
			status := struct{ Code int }{}
			_ = json.Unmarshal(e.Object, &status) // what is no Status has no code
			return &StatusError{Code: status.Code, Message: Sentence(e.Object)}
		}
		if err := each(e); err != nil {
			return err
		}
	}
}

// bounded fails where one event is longer than it may be.
type bounded struct {
	from io.Reader
	left int
}

func (b *bounded) Read(p []byte) (int, error) {
	if b.left <= 0 {
		return 0, errLong
	}
	n, err := b.from.Read(p[:min(len(p), b.left)])
	b.left -= n
	return n, err
}
