package health

import (
	"context"
	"encoding/pem"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/plan"
)

func TestAloneSuffix(t *testing.T) {
	if aloneSuffix != plan.Alone {
		t.Errorf("aloneSuffix is %q, but plan.Alone is %q", aloneSuffix, plan.Alone)
	}
}

func TestRefusedConnectionIsConfirmed(t *testing.T) {
	server := httptest.NewTLSServer(nil)
	server.Close()
	ca := filepath.Join(t.TempDir(), "ca.crt")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	for eager, want := range map[bool]time.Duration{false: probePeriod, true: 0} {
		synctest.Test(t, func(t *testing.T) {
			p, dials := NewProber(server.URL, ca), 0
			if err := p.load(); err != nil {
				t.Fatal(err)
			}
			p.client.Transport.(*http.Transport).DialContext = func(context.Context, string, string) (net.Conn, error) {
				dials++
				return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
			}
			ctx, cancel := context.WithTimeout(t.Context(), 10*probePeriod-time.Millisecond)
			defer cancel()
			begin, shut := time.Now(), time.Duration(-1)
			p.watch(ctx, eager, func(Result) { shut = time.Since(begin) })
			if shut != want || dials > 11 {
				t.Errorf("eager=%t: the gate shut after %v with %d probes in all, want %v and at most 11", eager, shut, dials, want)
			}
		})
	}
}
