package health

import (
	"errors"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestPodGate(t *testing.T) {
	ready, none, silent := answer{status: http.StatusOK}, answer{status: http.StatusServiceUnavailable}, answer{err: errors.New("connection refused")}
	for _, tc := range []struct {
		name    string
		answers []answer // one a second
		against string
	}{
		{"a pod", []answer{ready}, ""},
		{"none", []answer{none}, "no ready pod on this server (health port 31999 returned 503)"},
		{"one refusal is borne", []answer{ready, none}, ""},
		{"two are not", []answer{ready, none, none}, "returned 503"},
		{"also with silence between", []answer{ready, none, silent, none}, "returned 503"},
		{"a pod between two refusals", []answer{ready, none, ready, none}, ""},
		{"one 200 opens it again", []answer{ready, none, none, none, ready}, ""},
		{"silence is borne", append([]answer{ready}, slices.Repeat([]answer{silent}, 29)...), ""},
		{"for thirty seconds", append([]answer{ready}, slices.Repeat([]answer{silent}, 30)...), "kube-proxy health port 31999 is not responding: connection refused"},
		{"silence from the start", []answer{silent}, "is not responding"},
		{"something else", []answer{{status: http.StatusNotFound}}, "health port 31999 returned 404, expected 200 or 503"},
	} {
		var g podGate
		now := time.Date(2026, 12, 22, 0, 0, 0, 0, time.UTC)
		for _, a := range tc.answers {
			g.next(a, now)
			now = now.Add(time.Second)
		}
		if got := g.against("http://10.70.1.1:31999/healthz"); !strings.Contains(got, tc.against) || (got == "") != (tc.against == "") {
			t.Errorf("%s: %q, want %q", tc.name, got, tc.against)
		}
	}
}

// TestFlapping: an address whose pod comes and goes every few seconds is announced ever
// less often, and at once again after it was calm.
func TestFlapping(t *testing.T) {
	service := netip.MustParsePrefix("147.75.40.1/32")
	const port = "http://10.70.1.1:31999/healthz"
	address := Address{Prefix: service, HealthURL: port}
	now := time.Date(2026, 12, 22, 0, 0, 0, 0, time.UTC)
	s := NewServices(t.TempDir(), nil)
	s.Set("", "", []Address{address}, now)
	past := s.past
	var rests []time.Duration
	second := func(status int) (out bool) {
		was := past[service]
		s.record(map[string]answer{port: {status: status}}, now)
		var want []netip.Prefix
		if len(s.list) > 0 && s.Against(address, now) == "" {
			want = append(want, service)
		}
		if out = slices.Contains(want, service); out && was != nil && !was.announced && was.withdrawn > 0 {
			rests = append(rests, now.Sub(was.last))
		}
		s.Note(want, now)
		now = now.Add(time.Second)
		return out
	}
	for range 60 { // ten minutes
		for range 5 {
			second(http.StatusOK)
		}
		for range 5 {
			second(http.StatusServiceUnavailable)
		}
	}
	if n := past[service].withdrawn; n > 15 || n < 5 {
		t.Errorf("%d withdrawals in ten minutes, want at most 15", n)
	}
	// The pod has to be there when the rest is over.
	for i, least := range []time.Duration{2, 4, 8, 16, 32, 60, 60} {
		if rests[i] < least*time.Second || rests[i] > least*time.Second+10*time.Second {
			t.Errorf("rest %d took %v, want %d s and the time to the next pod", i+1, rests[i], least)
		}
	}
	for range int((calm + lastRest) / time.Second) {
		second(http.StatusOK)
	}
	second(http.StatusServiceUnavailable)
	second(http.StatusServiceUnavailable)
	if rest := past.rest(service, now); rest > firstRest {
		t.Errorf("after %v without a withdrawal it rests for %v, want %v", calm, rest, firstRest)
	}
	s.Set("", "", nil, now)
	now = now.Add(calm)
	if second(http.StatusOK); len(past) > 0 {
		t.Errorf("remembered forever: %v", past)
	}
}

func TestRestIsExplained(t *testing.T) {
	now, service := time.Date(2026, 12, 22, 0, 0, 0, 0, time.UTC), netip.MustParsePrefix("147.75.40.1/32")
	s := NewServices(t.TempDir(), nil)
	s.past[service] = &course{withdrawn: 3, last: now.Add(-3 * time.Second)}
	if got, want := s.Against(Address{Prefix: service}, now), "the address flapped 3 times and will be announced again in 5s"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
