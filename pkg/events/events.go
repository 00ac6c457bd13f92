// Package events posts the progress of a server's boot to the platform and to a
// webhook of the user. The platform's metadata names its URL. It is best effort:
// nothing waits for it, and what cannot be delivered is dropped.
//
// Floor 2, for muster's own programs.
package events

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/internal/egress"
	"github.com/mustermetal/muster/pkg/member"
)

// Bounds of what is spent on listeners.
const (
	queued   = 32               // notices kept for one; the oldest goes first
	patience = 5 * time.Second  // one attempt
	attempts = 3                // for one notice
	pause    = 2 * time.Second  // before the second, doubled for the third
	quiet    = 10 * time.Minute // a failure is not logged again meanwhile
)

// Events sends notices to at most two listeners.
type Events struct {
	log       *slog.Logger
	client    *http.Client
	platform  listener
	webhook   listener
	listeners []*listener
}

// listener is one URL with what it has not heard yet.
type listener struct {
	what       string // for the log
	client     *http.Client
	mu         sync.Mutex
	url        string
	lastLogged time.Time // when its failure was logged last
	// queue holds notices also before the URL is known.
	queue []member.Notice
	more  chan struct{} // holds one when the queue or the URL changed
}

// New prepares events. webhook may be empty; userState says whether the platform is
// told, once it is known where.
func New(webhook string, userState bool, log *slog.Logger) *Events {
	e := &Events{log: log, client: &http.Client{
		Timeout: patience,
		// A listener that moved has to be told so; what is posted goes where it was meant to.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
	e.platform = listener{what: "user_state", client: e.client, more: make(chan struct{}, 1)}
	e.webhook = listener{what: "webhook", client: e.client, url: webhook, more: make(chan struct{}, 1)}
	if userState {
		e.listeners = append(e.listeners, &e.platform)
	}
	if webhook != "" {
		e.listeners = append(e.listeners, &e.webhook)
	}
	return e
}

// For is New for a cluster. Only the webhook uses spec.proxy and spec.trust: like a metadata
// service, the platform identifies a server by its address.
func For(spec cluster.Spec, log *slog.Logger) *Events {
	e := New(spec.Report.Webhook, spec.Report.TellsPlatform(), log)
	e.webhook.client = egress.Client(spec, e.client)
	return e
}

// Aim says where the platform takes events; empty is nowhere.
func (e *Events) Aim(at string) {
	e.platform.mu.Lock()
	e.platform.url = at
	e.platform.mu.Unlock()
	e.platform.nudge()
}

// Tell queues a notice and returns at once.
func (e *Events) Tell(n member.Notice) {
	for _, l := range e.listeners {
		l.mu.Lock()
		if l.queue = append(l.queue, n); len(l.queue) > queued {
			l.queue = l.queue[1:]
		}
		l.mu.Unlock()
		l.nudge()
	}
}

func (l *listener) nudge() {
	select {
	case l.more <- struct{}{}:
	default: // one is there
	}
}

// Run sends until ctx ends. One listener does not hold up the other.
func (e *Events) Run(ctx context.Context) error {
	work, ctx := errgroup.WithContext(ctx)
	for _, l := range e.listeners {
		work.Go(func() error { e.serve(ctx, l); return nil })
	}
	return work.Wait()
}

func (e *Events) serve(ctx context.Context, l *listener) {
	for {
		n, to, found := l.next()
		if !found {
			select {
			case <-ctx.Done():
				return
			case <-l.more:
			}
			continue
		}
		if err := l.send(ctx, to, n); ctx.Err() != nil {
			return
		} else if err != nil {
			l.logFailure(ctx, e.log, n, err)
		}
	}
}

// next takes the oldest notice, when it is known where to send it.
func (l *listener) next() (n member.Notice, to string, found bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.url == "" || len(l.queue) == 0 {
		return n, "", false
	}
	n, l.queue = l.queue[0], l.queue[1:]
	return n, l.url, true
}

func (l *listener) logFailure(ctx context.Context, log *slog.Logger, n member.Notice, err error) {
	l.mu.Lock()
	again := time.Since(l.lastLogged) < quiet
	if !again {
		l.lastLogged = time.Now()
	}
	l.mu.Unlock()
	level := slog.LevelWarn
	if again {
		level = slog.LevelDebug
	}
	log.Log(ctx, level, "failed to deliver event", "to", l.what, "code", n.Code, "error", err)
}

// send makes the attempts for one notice.
func (l *listener) send(ctx context.Context, to string, n member.Notice) error {
	body, err := json.Marshal(n)
	if err != nil {
		return fmt.Errorf("encoding an event: %w", err)
	}
	wait := pause
	for try := 1; ; try++ {
		if err = l.post(ctx, to, body); err == nil || try == attempts {
			return err
		}
		t := time.NewTimer(wait)
		select {
		case <-ctx.Done():
			t.Stop()
			return ctx.Err()
		case <-t.C:
		}
		wait *= 2
	}
}

// post sends once. Its errors show the host only: the path of a webhook is often a
// secret.
func (l *listener) post(ctx context.Context, to string, body []byte) error {
	u, err := url.Parse(to)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return errors.New("invalid URL: must be an http or https URL")
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, to, bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("posting to %s: invalid URL", u.Host)
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := l.client.Do(request)
	if err != nil {
		var told *url.Error // its text has the whole URL
		if errors.As(err, &told) {
			err = told.Err
		}
		return fmt.Errorf("posting to %s: %w", u.Host, err)
	}
	defer response.Body.Close()
	const enough = 64 << 10 // a connection is used again when its answer was read
	_, _ = io.Copy(io.Discard, io.LimitReader(response.Body, enough))
	if response.StatusCode >= 300 {
		return fmt.Errorf("%s returned %s", u.Host, response.Status)
	}
	return nil
}
