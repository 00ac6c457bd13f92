package health

import (
	"context"
	"encoding/pem"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// remote is an API server behind a network, in virtual time.
type remote struct {
	delay, etcdDelay time.Duration
	status           int
	poweredOff       bool
}

func (s remote) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.RawQuery == "" {
		s.delay += s.etcdDelay
	}
	select {
	case <-r.Context().Done():
		return nil, r.Context().Err()
	case <-time.After(s.delay):
		return &http.Response{StatusCode: s.status, Body: http.NoBody}, nil
	}
}

func (s remote) dial(context.Context, string, string) (net.Conn, error) {
	if s.poweredOff {
		time.Sleep(probeTimeout - slowAnswer)
		return nil, os.ErrDeadlineExceeded
	}
	conn, _ := net.Pipe()
	return conn, nil
}

func TestPatientTellsSlowFromDead(t *testing.T) {
	server := httptest.NewTLSServer(nil)
	server.Close()
	ca := filepath.Join(t.TempDir(), "ca.crt")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	const never, period = 0, 5 * time.Second
	for _, tc := range []struct {
		name   string
		remote remote
		shutAt int // the number of the probe that shuts the gate
		why    string
	}{
		{"slow", remote{delay: 3 * time.Second, status: 200}, never, "slow"},
		{"very slow", remote{delay: 20 * time.Second, status: 200}, never, "slow"},
		{"slow etcd", remote{etcdDelay: 1500 * time.Millisecond, status: 200}, never, "slow"},
		{"etcd does not respond", remote{etcdDelay: time.Hour, status: 200}, 3, "etcd"},
		{"powered off", remote{delay: time.Hour, poweredOff: true}, 2, "within 700ms"},
		{"shutting down", remote{status: 500}, 2, "status 500"},
		{"hung", remote{delay: time.Hour}, 7, "accepts connections"},
		{"slow and never ready", remote{delay: time.Second, status: 500}, 14, "in a row"},
		{"sheds all requests", remote{status: 429}, 14, "in a row"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := NewPatient(server.URL, ca)
				defer p.Close()
				if err := p.prober.load(); err != nil {
					t.Fatal(err)
				}
				p.prober.client.Transport, p.dial = tc.remote, tc.remote.dial
				gate, shutAt, why := Gate{open: true}, never, ""
				for n := 1; n < 100 && shutAt == never; n++ {
					var verdict Verdict
					began := time.Now()
					if verdict, why = p.Probe(t.Context()); !gate.Next(verdict, time.Now()) {
						shutAt = n
					}
					if took := time.Since(began); took > probeTimeout {
						t.Fatalf("probe %d took %v", n, took)
					}
					time.Sleep(period)
				}
				if shutAt != tc.shutAt || !strings.Contains(why, tc.why) {
					t.Errorf("the gate shut at probe %d (%s), want %d (%s)", shutAt, why, tc.shutAt, tc.why)
				}
				p.prober.client = &http.Client{Transport: remote{status: 200}}
				if verdict, why := p.Probe(t.Context()); verdict != Ready || why != "" {
					t.Errorf("after recovery: verdict %d, %q", verdict, why)
				}
			})
		})
	}
}
