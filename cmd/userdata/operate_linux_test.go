package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/released"
)

// TestRemoteReleasedProgram runs the bootstrap program of 6396cf5, with a fake agent behind its socket.
func TestRemoteReleasedProgram(t *testing.T) {
	if testing.Short() {
		t.Skip("builds the programs of a release; run without -short")
	}
	cache, _ := os.UserCacheDir()
	programs, err := released.All[1].Programs(t.Context(), cmp.Or(os.Getenv("MUSTER_CACHE"), filepath.Join(cache, "muster")), os.Stderr)
	if err != nil {
		t.Fatal(err)
	}
	r := newRemoteRack(t)
	r.cp1.Install(fmt.Sprintf(`exec %q "$@"`, filepath.Join(programs, "bootstrap")))
	r.Configure("10.99.14.2", "ProxyCommand false")
	var applied atomic.Value
	mux := http.NewServeMux()
	mux.HandleFunc("/v1/servers", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, statusJSON(member.UpkeepStatus{})) })
	mux.HandleFunc("/v1/histories", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "[]") })
	mux.HandleFunc("/v1/apply", func(w http.ResponseWriter, request *http.Request) {
		body, _ := io.ReadAll(request.Body)
		applied.Store(string(body))
		fmt.Fprint(w, `{"version": 1, "was": 3, "is": 4}`)
	})
	go func() { _ = http.Serve(r.cp1.Agent, mux) }()

	r.expect(0, "cp2", "status")
	r.expect(0, "healthy", "wait", "--servers", "2")
	r.expect(0, "ca: "+remoteCA, "render", "--join")
	if r.expect(0, "", "report", "page"); !strings.Contains(r.Read("page"), "cp2") {
		t.Error("the report lacks cp2")
	}
	r.write("site/my cluster.yml", remoteClusterFile+`  addons: [{name: a, file: "../-it's $(id).yaml"}]`)
	r.write("-it's $(id).yaml", "{apiVersion: v1, kind: Namespace, metadata: {name: from-the-addon}}\n")
	r.expect(0, "rolled out", "apply", "-f", "site/my cluster.yml", "--yes")
	for _, want := range []string{"from-the-addon", `"expected":3`, `"yes":true`} {
		if got := fmt.Sprint(applied.Load()); !strings.Contains(got, want) {
			t.Errorf("the request lacks %s: %s", want, got)
		}
	}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	frame := &firstFrame{stop: cancel}
	if code := program().Run(ctx, []string{"status", "--watch"}, cli.Streams{Out: frame, Err: io.Discard}); code != 0 || !strings.Contains(frame.text, "2 of 2") {
		t.Errorf("status --watch exited with %d:\n%s", code, frame.text)
	}
}

type firstFrame struct {
	text string
	stop func()
}

func (f *firstFrame) Write(p []byte) (int, error) {
	f.text += string(p)
	f.stop()
	return len(p), nil
}
