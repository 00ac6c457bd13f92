package ipc_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/ipc"
)

var (
	errAway = errors.New("the clerk does not answer")
	errBusy = errors.New("busy")
	clerk   = ipc.Service{
		Away: errAway, Units: []string{"clerk", "clerk-fetch"},
		Errors: ipc.Errors{{errBusy, "busy", http.StatusConflict}}, Other: "failed",
		MaxRequest: 100, MaxAnswer: 200, Idle: 1,
	}
)

type word struct {
	Text string `json:"text"`
}

// serve answers as a clerk that repeats what it is told, until end is called.
func serve(t *testing.T, path string) (end func() error) {
	t.Helper()
	l, err := ipc.Listen(path)
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	ipc.Handle(mux, clerk, "GET /v1/hello", func(context.Context, struct{}) (word, error) { return word{"hello"}, nil })
	ipc.Handle(mux, clerk, "POST /v1/repeat", func(_ context.Context, w word) (word, error) {
		switch w.Text {
		case "busy":
			return word{}, fmt.Errorf("the desk: %w", errBusy)
		case "fail":
			return word{}, errors.New("the pen broke")
		}
		return word{strings.Repeat(w.Text, 3)}, nil
	})
	mux.HandleFunc("GET /v1/plain", func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "closed", http.StatusServiceUnavailable)
	})
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- ipc.Serve(ctx, l, mux, time.Minute) }()
	return func() error { stop(); return <-ended }
}

// TestSocket: it is for root alone, replaces whatever a killed process left, and is gone
// when the process ends.
func TestSocket(t *testing.T) {
	path := filepath.Join(t.TempDir(), "sock")
	for _, left := range []string{path, path + ".new"} {
		if err := os.WriteFile(left, nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if ipc.Answers(t.Context(), path) {
		t.Error("a file answers")
	}
	end := serve(t, path)
	if info, err := os.Stat(path); err != nil || info.Mode() != fs.ModeSocket|0o600 {
		t.Errorf("the socket: %v, %v", info, err)
	}
	if !ipc.Answers(t.Context(), path) {
		t.Error("the socket does not answer")
	}
	if err := end(); err != nil {
		t.Errorf("told to stop: %v", err)
	}
	if left, err := os.ReadDir(filepath.Dir(path)); err != nil || len(left) > 0 {
		t.Errorf("left after the end: %v, %v", left, err)
	}
	if _, err := ipc.Listen(filepath.Join(path, "x")); err == nil {
		t.Error("a socket in a directory that is not there")
	}
}

// TestCalls: documents and errors come out as they went in.
func TestCalls(t *testing.T) {
	path := filepath.Join(t.TempDir(), "sock")
	defer serve(t, path)()
	c, ctx := clerk.Client(path), t.Context()
	var got word
	if err := c.Get(ctx, "/v1/hello", &got); err != nil || got.Text != "hello" {
		t.Errorf("GET: %q, %v", got.Text, err)
	}
	if err := c.Post(ctx, "/v1/repeat", word{"a"}, &got); err != nil || got.Text != "aaa" {
		t.Errorf("POST: %q, %v", got.Text, err)
	}
	ended, end := context.WithCancel(ctx)
	end()
	for _, tt := range []struct {
		name string
		err  error
		kind error
		text string
	}{
		{"an error that callers tell apart", c.Post(ctx, "/v1/repeat", word{"busy"}, &got), errBusy, "the desk: busy"},
		{"any other", c.Post(ctx, "/v1/repeat", word{"fail"}, &got), nil, "the pen broke"},
		{"an unknown key", c.Post(ctx, "/v1/repeat", map[string]int{"times": 2}, &got), nil,
			`reading the request for /v1/repeat: json: unknown field "times"; if the client is newer than the service, run systemctl restart clerk`},
		{"a long request", c.Post(ctx, "/v1/repeat", word{strings.Repeat("a", 100)}, nil), nil,
			"reading the request for /v1/repeat: http: request body too large; if the client is newer than the service, run systemctl restart clerk"},
		{"a long answer", c.Post(ctx, "/v1/repeat", word{strings.Repeat("a", 80)}, &got), nil, "too large"},
		{"a request that the service does not know", c.Get(ctx, "/v1/other", &got), errAway,
			path + " returned 404 Not Found, expected 200 OK: the service and this program are different versions; run systemctl restart clerk"},
		{"a reason in plain text", c.Get(ctx, "/v1/plain", &got), nil, "503 Service Unavailable: closed"},
		{"nobody there", clerk.Client(path+"x").Get(ctx, "/v1/hello", &got), errAway,
			"the clerk does not answer at " + path + "x: dial unix " + path + "x: connect: no such file or directory (systemctl status clerk; journalctl -u clerk -u clerk-fetch)"},
		{"the caller went away", c.Get(ended, "/v1/hello", &got), context.Canceled, "context canceled"},
	} {
		if tt.err == nil || !strings.HasSuffix(tt.err.Error(), tt.text) || tt.kind != nil && !errors.Is(tt.err, tt.kind) {
			t.Errorf("%s: %v; expected %q of the kind %v", tt.name, tt.err, tt.text, tt.kind)
		}
		if errors.Is(tt.err, errAway) != errors.Is(tt.kind, errAway) {
			t.Errorf("%s: %v; is it %v?", tt.name, tt.err, errAway)
		}
	}
}

// TestGrace: what was asked for before the end is answered, while the grace lasts.
func TestGrace(t *testing.T) {
	for _, grace := range []time.Duration{time.Minute, 0} {
		path := filepath.Join(t.TempDir(), "sock")
		l, err := ipc.Listen(path)
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		mux := http.NewServeMux()
		ipc.Handle(mux, clerk, "GET /v1/slow", func(asked context.Context, _ struct{}) (word, error) {
			stop()
			<-asked.Done() // the end of ctx
			return word{"done"}, nil
		})
		ended := make(chan error, 1)
		go func() { ended <- ipc.Serve(ctx, l, mux, grace) }()
		var got word
		err = clerk.Client(path).Get(t.Context(), "/v1/slow", &got)
		if grace > 0 && (err != nil || got.Text != "done") {
			t.Errorf("with a grace of %s: %q, %v", grace, got.Text, err)
		}
		if err := <-ended; err != nil {
			t.Errorf("with a grace of %s: %v", grace, err)
		}
	}
}
