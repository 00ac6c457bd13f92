package kubeconfig

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestConcurrentCallsShareOneRenewal(t *testing.T) {
	cache := Cache(t.TempDir() + "/credentials/lab.json")
	var renewals atomic.Int32
	var all sync.WaitGroup
	for range 20 {
		all.Go(func() {
			got, err := cache.Get(t.Context(), io.Discard, func() (Credential, error) {
				time.Sleep(50 * time.Millisecond) // the latency of SSH
				return NewCredential(fmt.Sprint(renewals.Add(1)), "key", time.Hour), nil
			})
			if err != nil || got.Certificate != "1" {
				t.Errorf("got certificate %q, error %v", got.Certificate, err)
			}
		})
	}
	all.Wait()
	wantMode(t, string(cache), 0o600)
}

func TestRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cache, calls := Cache(t.TempDir()+"/lab.json"), 0
		var failure error
		expect := func(when string, after time.Duration, want string, wantWarning bool) {
			t.Helper()
			time.Sleep(after)
			var warning strings.Builder
			got, err := cache.Get(t.Context(), &warning, func() (Credential, error) {
				calls++
				return NewCredential(fmt.Sprint(calls), "key", time.Hour), failure
			})
			if got.Certificate != want || (err != nil) != (want == "") || (warning.Len() > 0) != wantWarning {
				t.Errorf("%s: got certificate %q, error %v, warning %q; want certificate %q", when, got.Certificate, err, &warning, want)
			}
		}
		check(t, write(string(cache), `{"certificate":`))
		expect("damaged file", 0, "1", false)
		expect("fresh", 44*time.Minute, "1", false)
		expect("due", time.Minute, "2", false)
		failure = errors.New("no server is reachable")
		expect("renewal fails", 50*time.Minute, "2", true)
		expect("just after a failure", time.Second, "2", false)
		expect("expired", 10*time.Minute, "", false)
		failure = nil
		check(t, cache.Put(t.Context(), Credential{Obtained: time.Now().Add(time.Hour), Renew: time.Now().Add(2 * time.Hour)}))
		expect("clock set back", 0, "5", false)
	})
}
