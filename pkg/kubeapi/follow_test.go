package kubeapi

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/test/kubeapi"
)

// pipes is a network of one server within the virtual time of a test.
type pipes struct {
	conns chan net.Conn
	done  chan struct{}
}

func (p pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.done:
		return nil, net.ErrClosed
	}
}
func (p pipes) Close() error   { return nil }
func (p pipes) Addr() net.Addr { return &net.TCPAddr{} }

func (p pipes) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	here, there := net.Pipe()
	select {
	case p.conns <- there:
		return here, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// follower is what a Follower was told.
type follower struct {
	objects kubeapi.Server
	before  func(w http.ResponseWriter, r *http.Request) bool // answers in its place

	mu    sync.Mutex
	names string // of the objects last seen
	blind bool   // since it was told of a loss
	lost  []string
	asked []string
	files error // why the kubeconfig cannot be read
}

// start follows the Services until the test ends.
func start(t *testing.T, f *follower) (stop func()) {
	p := pipes{conns: make(chan net.Conn), done: make(chan struct{})}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		f.mu.Lock()
		f.asked = append(f.asked, r.URL.RawQuery)
		before := f.before
		f.mu.Unlock()
		if before == nil || !before(w, r) {
			f.objects.ServeHTTP(w, r)
		}
	})}
	go func() { _ = server.Serve(p) }()
	api := &API{base: &url.URL{Scheme: "http", Host: "api"}, http: &http.Client{Timeout: CallTimeout, Transport: &http.Transport{DialContext: p.dial, DisableKeepAlives: true}}}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		Follower[named]{
			Dial: func() (*API, error) {
				f.mu.Lock()
				defer f.mu.Unlock()
				return api, f.files
			},
			Path: At("/api/v1/services"),
			Changed: func(all []named) {
				f.mu.Lock()
				defer f.mu.Unlock()
				var names []string
				for _, o := range all {
					names = append(names, o.Metadata.Name)
				}
				f.names, f.blind = strings.Join(names, " "), false
			},
			Lost: func(err error) {
				f.mu.Lock()
				defer f.mu.Unlock()
				f.lost, f.blind = append(f.lost, err.Error()), true
			},
		}.Follow(ctx)
	}()
	return func() {
		cancel()
		<-ended
		close(p.done)
		if err := server.Close(); err != nil {
			t.Error(err)
		}
	}
}

func (f *follower) expect(t *testing.T, names string, lost int) {
	t.Helper()
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.names != names || len(f.lost) != lost {
		t.Errorf("saw %q, lost %q; expected %q, %d losses", f.names, f.lost, names, lost)
	}
}

func (f *follower) set(name string) {
	f.objects.Set("/api/v1/services/"+name, fmt.Sprintf(`{"metadata":{"name":%q}}`, name))
}

func TestFollowSeesChangesForHours(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &follower{}
		f.set("b")
		stop := start(t, f)
		defer stop()
		f.expect(t, "b", 0)
		f.set("a")
		f.expect(t, "a b", 0)
		f.objects.Delete("/api/v1/services/b")
		f.expect(t, "a", 0)
		time.Sleep(3 * time.Hour) // watches end and begin
		f.set("c")
		time.Sleep(time.Second)
		f.expect(t, "a c", 0)
		lists := 0
		for _, query := range f.asked {
			if !strings.Contains(query, "watch=true") {
				lists++
			}
		}
		// A watch lasts 5 to 10 minutes.
		if n := len(f.asked); lists != 1 || n < 18 || n > 38 {
			t.Errorf("%d lists in %d requests", lists, n)
		}
	})
}

// What is too old is read anew, whether the watch says so before or within its answer,
// and never from a server that lags behind.
func TestFollowReadsAnew(t *testing.T) {
	for _, status := range []int{http.StatusOK, http.StatusGone} {
		synctest.Test(t, func(t *testing.T) {
			f := &follower{}
			f.set("a")
			refuse := true
			f.before = func(w http.ResponseWriter, r *http.Request) bool {
				if r.FormValue("watch") != "true" || !refuse {
					return false
				}
				refuse = false
				f.set("b")
				if status != http.StatusOK {
					w.WriteHeader(status)
					return true
				}
				f.objects.Compact()
				return false
			}
			stop := start(t, f)
			defer stop()
			time.Sleep(time.Second)
			f.expect(t, "a b", 0)
			if want := "limit=250&resourceVersion=1&resourceVersionMatch=NotOlderThan"; f.asked[2] != want {
				t.Errorf("asked %q, expected %s", f.asked, want)
			}
		})
	}
}

// A restored cluster has lower versions than the reader knows.
func TestFollowSurvivesARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &follower{}
		f.set("a")
		f.before = func(w http.ResponseWriter, r *http.Request) bool {
			switch {
			case r.FormValue("watch") == "true" && r.FormValue("resourceVersion") == "1":
				w.WriteHeader(http.StatusOK)
				_ = http.NewResponseController(w).Flush()
				<-r.Context().Done()
				return true
			case r.FormValue("resourceVersion") == "1":
				w.WriteHeader(http.StatusGatewayTimeout)
				fmt.Fprint(w, `{"message":"Too large resource version: 1, current: 0"}`)
				return true
			}
			return false
		}
		stop := start(t, f)
		defer stop()
		f.expect(t, "a", 0)
		f.set("b")
		time.Sleep(silence - time.Second)
		f.expect(t, "a", 0)
		time.Sleep(10 * time.Second)
		f.expect(t, "a b", 2)
		if !strings.Contains(f.lost[0], "no data received from the API server for 3m0s") {
			t.Errorf("lost: %q", f.lost)
		}
	})
}

// A kubeconfig that cannot be read for a moment, between two watches, is a loss that ends:
// nothing need change for that.
func TestFollowSaysThatALossIsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &follower{}
		f.set("a")
		stop := start(t, f)
		defer stop()
		f.expect(t, "a", 0)
		read := func(err error) {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.files = err
		}
		read(errors.New("it is being written"))
		time.Sleep(2 * watchTime)
		f.mu.Lock()
		losses := len(f.lost)
		f.mu.Unlock()
		read(nil)
		time.Sleep(2 * longestPause)
		f.expect(t, "a", losses)
		if losses == 0 || f.blind {
			t.Errorf("after %d losses, still blind: %v", losses, f.blind)
		}
	})
}

func TestFollowWaitsLonger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &follower{}
		down := true
		f.before = func(w http.ResponseWriter, _ *http.Request) bool {
			if down {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
			return down
		}
		f.set("a")
		stop := start(t, f)
		defer stop()
		time.Sleep(10 * time.Minute)
		synctest.Wait()
		if n := len(f.asked); n < 10*60/(2*15) || n > 100 || len(f.lost) != n {
			t.Errorf("%d attempts in 10 minutes, %d losses", n, len(f.lost))
		}
		f.mu.Lock()
		down = false
		f.mu.Unlock()
		time.Sleep(2 * longestPause)
		f.expect(t, "a", len(f.lost))
	})
}

func TestEventsAreBounded(t *testing.T) {
	long := `{"type":"ADDED","object":{"metadata":{"name":"` + strings.Repeat("x", eventLimit) + `"}}}`
	err := events(strings.NewReader(long), nil, func(Event) error { return nil })
	if !errors.Is(err, errLong) {
		t.Errorf("got %v", err)
	}
	n := 0
	many := strings.Repeat(`{"type":"ADDED","object":{"metadata":{"name":"`+strings.Repeat("x", eventLimit/3)+`"}}}`, 10)
	if err := events(strings.NewReader(many), nil, func(Event) error { n++; return nil }); err != nil || n != 10 {
		t.Errorf("%d events, %v", n, err)
	}
}

// An API server that sees its client hang up ends the stream in order, and the client may
// read that first.
func TestWatchThatIsGivenUpDoesNotEndWell(t *testing.T) {
	api := client(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"type":"ADDED","object":{}}`)
	}))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if err := api.Watch(ctx, At("/api/v1/nodes"), "", func(Event) error { cancel(); return nil }); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
