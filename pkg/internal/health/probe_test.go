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
	for _, worst := range []condition{slow, hung} {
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
			p.watch(ctx, worst, func(Result) { shut = time.Since(begin) })
			if shut != 0 || dials > 11 {
				t.Errorf("the gate shut after %v with %d probes in all, want at once and at most 11", shut, dials)
			}
		})
	}
}
