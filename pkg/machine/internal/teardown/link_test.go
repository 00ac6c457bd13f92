package teardown

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// kubeadm reset runs between the two steps, and needs the endpoint even on the last control plane.
func TestResetHandsOverBeforeItStopsLink(t *testing.T) {
	dir := t.TempDir()
	listener, err := net.Listen("unix", filepath.Join(dir, "link.sock"))
	if err != nil {
		t.Fatal(err)
	}
	var yielded atomic.Bool
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { yielded.Store(r.URL.Path == "/v1/yield") })}
	go func() { _ = server.Serve(listener) }()
	defer server.Close()
	stops, stuck := 0, errors.New("the unit is stuck")
	reset := NetworkReset{
		State: filepath.Join(dir, "network.json"), Link: listener.Addr().String(), LinkPlan: filepath.Join(dir, "link.json"),
		StopLink: func(context.Context) error { stops++; return stuck },
		Guarded:  func(context.Context) (bool, error) { return false, nil },
	}
	if err := os.WriteFile(reset.LinkPlan, []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	remains, err := reset.Look(t.Context(), slog.New(slog.DiscardHandler))
	if err != nil || !slices.ContainsFunc(remains.Lines(), func(l string) bool { return strings.HasPrefix(l, "stop muster-link.service") }) {
		t.Fatalf("%q, %v", remains.Lines(), err)
	}
	if err := remains.withdraw(t.Context()); err != nil || !yielded.Load() || stops > 0 {
		t.Errorf("first step: %v, yielded: %t, stopped %d times", err, yielded.Load(), stops)
	}
	if err := remains.clear(t.Context()); !errors.Is(err, stuck) {
		t.Errorf("second step: %v, expected it to fail before it removes anything", err)
	}
	if _, err := os.Stat(reset.LinkPlan); err != nil {
		t.Errorf("the plan of a running unit: %v", err)
	}
	err = ClearLink(reset.LinkPlan)
	if _, gone := os.Stat(reset.LinkPlan); err != nil || !errors.Is(gone, fs.ErrNotExist) {
		t.Errorf("the plan of a stopped unit: %v, %v", err, gone)
	}
}
