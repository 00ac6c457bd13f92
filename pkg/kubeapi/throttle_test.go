package kubeapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// refuser answers the first requests with an error. It needs no socket, so it runs in virtual time.
type refuser struct {
	code, times      int
	retryAfter, body string
	got              []string // the bodies of the requests
}

func (r *refuser) RoundTrip(req *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(req.Body)
	w := httptest.NewRecorder()
	if r.got = append(r.got, string(body)); len(r.got) <= r.times {
		w.Header().Set("Retry-After", r.retryAfter)
		w.WriteHeader(r.code)
		fmt.Fprint(w, r.body)
	}
	res := w.Result()
	res.Request = req
	return res, err
}

func (r *refuser) api() *API {
	return &API{base: &url.URL{Scheme: "https", Host: "api.invalid"}, http: &http.Client{Transport: r}}
}

func TestRetryAfter(t *testing.T) {
	const budget = `{"message":"Cannot evict pod.","details":{"causes":[{"reason":"DisruptionBudget","message":"Budget db is not processed yet."}]}}`
	for name, c := range map[string]struct {
		server   refuser
		deadline time.Duration
		requests int
		waits    time.Duration
		want     string
	}{
		"throttled twice":          {refuser{code: 429, times: 2, retryAfter: "2"}, 0, 3, 4 * time.Second, ""},
		"a long deadline":          {refuser{code: 429, times: 1, retryAfter: "32"}, time.Minute, 2, 32 * time.Second, ""},
		"beyond the deadline":      {refuser{code: 429, times: 9, retryAfter: "4"}, 7 * time.Second, 2, 4 * time.Second, "429"},
		"beyond CallTimeout":       {refuser{code: 429, times: 1, retryAfter: "32"}, 0, 1, 0, "429"},
		"always throttled":         {refuser{code: 429, times: 99, retryAfter: "0"}, time.Hour, maxRetries + 1, maxRetries * time.Second, "429"},
		"no Retry-After":           {refuser{code: 429, times: 1}, time.Hour, 1, 0, "429"},
		"a malformed Retry-After":  {refuser{code: 429, times: 1, retryAfter: "-1"}, time.Hour, 1, 0, "429"},
		"it may have been applied": {refuser{code: 504, times: 1, retryAfter: "1"}, time.Hour, 1, 0, "504"},
		"a disruption budget":      {refuser{code: 429, times: 1, retryAfter: "10", body: budget}, time.Hour, 1, 0, "429: Cannot evict pod. Budget db is not processed yet."},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, began := t.Context(), time.Now()
				if c.deadline > 0 {
					var cancel context.CancelFunc
					ctx, cancel = context.WithTimeout(ctx, c.deadline)
					defer cancel()
				}
				err := c.server.api().Call(ctx, http.MethodPost, At("/api/v1/pods"), []byte("{}"), nil)
				if (err == nil) != (c.want == "") || err != nil && (!HasCode(err, c.server.code) || !strings.Contains(err.Error(), c.want)) {
					t.Errorf("got %v, want %q", err, c.want)
				}
				if got := strings.Join(c.server.got, ""); got != strings.Repeat("{}", c.requests) {
					t.Errorf("the server got %q, want %d requests", c.server.got, c.requests)
				}
				if took := time.Since(began); took < c.waits || took > c.waits*5/4 {
					t.Errorf("the call took %s, want %s and at most a quarter more", took, c.waits)
				}
			})
		})
	}
}

func TestThrottledWatchAndHealth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		throttled := func() *API { return (&refuser{code: 429, times: 1, retryAfter: "1"}).api() }
		if err := throttled().Watch(t.Context(), At("/api/v1/pods"), "1", nil); err != nil {
			t.Errorf("a watch is not repeated: %v", err)
		}
		if err := throttled().Readyz(t.Context()); !HasCode(err, http.StatusTooManyRequests) {
			t.Errorf("a health check returns %v, want the first answer", err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Millisecond, cancel)
		if err := throttled().Call(ctx, http.MethodGet, At("/api/v1/pods"), nil, nil); !errors.Is(err, context.Canceled) {
			t.Errorf("a cancelled call returns %v", err)
		}
	})
}
