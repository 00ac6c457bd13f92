// Package health decides whether this server is fit to receive the traffic of an Elastic IP or of a
// Service address. The BGP speaker and the link process share it.
package health

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"os"
	"sync"
	"time"
)

const (
	// servicePeriod is how often the health ports are asked, and whether Services work as
	// long as they do not.
	servicePeriod = time.Second
	// portTimeout bounds one answer of kube-proxy, which is on this server.
	portTimeout = 2 * time.Second
	// portsAtOnce are asked together, so that one that is silent does not hold up all.
	portsAtOnce = 8
	// portsKept connections stay open: a new one costs four times the processor of one
	// that is there, and each takes memory here and in kube-proxy.
	portsKept = 64
)

// proxyURL is the liveness check of kube-proxy, at the address that muster configures.
const proxyURL = "http://127.0.0.1:10256/livez"

const notTried = "Service reachability from this server has not been checked yet"

// Address is a Service address. HealthURL is kube-proxy's health port, and is set with policy Local.
type Address struct {
	Prefix    netip.Prefix
	HealthURL string
	Affinity  bool // one server gets all the traffic, so ProxyDown matters
}

// Services tracks the health checks of Service addresses. It is safe for concurrent use.
type Services struct {
	worked  string
	log     *slog.Logger
	planned chan struct{} // the plan has changed; holds one

	mu          sync.Mutex
	url, caFile string
	list        []Address
	unready     string              // why Services do not work on this server yet; empty once they do
	pods        map[string]*podGate // by health URL
	proxy       podGate             // kube-proxy itself; probed only for addresses with affinity
	past        past
}

// NewServices returns a tracker without addresses. The file worked records that Services have worked
// on this server since boot. One check per boot is enough, because kube-proxy's rules outlast it.
func NewServices(worked string, log *slog.Logger) *Services {
	s := &Services{worked: worked, log: log, planned: make(chan struct{}, 1), past: past{}}
	if _, err := os.Stat(worked); err != nil {
		s.unready = notTried
	}
	return s
}

// Set replaces the addresses. url is /readyz at the API server's Service address.
func (s *Services) Set(url, caFile string, list []Address, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.url, s.caFile, s.list, s.pods = url, caFile, list, podGates(list, s.pods, s.past, now)
	select {
	case s.planned <- struct{}{}:
	default: // Watch has not seen the previous plan yet
	}
}

// Against returns why this server must not receive the traffic of an address, or "" if it may.
func (s *Services) Against(a Address, now time.Time) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unready != "" {
		return s.unready
	}
	if gate := s.pods[a.HealthURL]; gate != nil && !gate.open {
		return gate.against(a.HealthURL)
	}
	if rest := s.past.rest(a.Prefix, now); rest > 0 {
		return fmt.Sprintf("the address flapped %d times and will be announced again in %v", s.past[a.Prefix].withdrawn, rest.Round(time.Second))
	}
	return ""
}

// ProxyDown reports whether kube-proxy has failed its liveness check, or has not passed it yet. Its
// rules still work, but no longer follow the Services' endpoints.
func (s *Services) ProxyDown() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.proxy.open
}

// Note records which addresses this server offers now. Each withdrawal counts towards flap damping.
func (s *Services) Note(offered []netip.Prefix, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.past.note(s.list, offered, now)
}

// Noted returns whether an address is offered, and since when that has been so. known is false unless
// the address is or recently was in the plan.
func (s *Services) Noted(p netip.Prefix) (offered bool, since time.Time, known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.past[p]; c != nil {
		return c.announced, c.since, true
	}
	return false, time.Time{}, false
}

// Watch runs the checks once a second, and at once after Set, until ctx ends. It calls checked after
// each round.
func (s *Services) Watch(ctx context.Context, checked func()) {
	ports := &http.Client{
		Timeout:       portTimeout,
		Transport:     &http.Transport{MaxIdleConns: portsKept, MaxIdleConnsPerHost: 1}, // and no proxy: kube-proxy is on this server
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	defer ports.CloseIdleConnections()
	for {
		began := time.Now()
		s.mu.Lock()
		url, caFile, list, unready := s.url, s.caFile, s.list, s.unready
		s.mu.Unlock()
		works := url != "" && (unready == "" || s.try(ctx, url, caFile))
		var answers map[string]answer
		if works {
			answers = askPorts(ctx, ports, list)
		}
		if ctx.Err() != nil {
			return
		}
		s.record(answers, time.Now())
		checked()
		var again <-chan time.Time // nil while there is nothing to poll
		if url != "" && !works || len(list) > 0 {
			again = time.After(servicePeriod - time.Since(began))
		}
		select {
		case <-ctx.Done():
			return
		case <-again:
		case <-s.planned:
		}
	}
}

func (s *Services) record(answers map[string]answer, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for url, got := range answers {
		if url == proxyURL {
			s.proxy.next(got, now)
		} else if gate := s.pods[url]; gate != nil { // the plan may have changed
			gate.next(got, now)
		}
	}
}

// try checks whether Services work on this server: kube-proxy has written its rules when the API
// server answers at its Service address.
func (s *Services) try(ctx context.Context, url, caFile string) bool {
	prober := NewProber(url, caFile)
	defer prober.Close()
	err := prober.once(ctx)
	if ctx.Err() != nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.unready = fmt.Sprintf("Services are not reachable from this server yet (%v)", err)
		return false
	}
	s.unready = ""
	s.log.Info("Services are reachable from this server", "url", url)
	if err := os.WriteFile(s.worked, nil, 0o600); err != nil {
		s.log.Warn("cannot record that Services are reachable; after a restart of this unit, Service addresses will not be announced until the next probe", "err", err)
	}
	return true
}

// askPorts asks every health port of the Services once.
func askPorts(ctx context.Context, client *http.Client, services []Address) map[string]answer {
	answers := map[string]answer{}
	for _, s := range services {
		if s.HealthURL != "" {
			answers[s.HealthURL] = answer{}
		}
		if s.Affinity {
			answers[proxyURL] = answer{}
		}
	}
	urls := make(chan string, len(answers))
	for url := range answers {
		urls <- url
	}
	close(urls)
	var mu sync.Mutex
	var wg sync.WaitGroup
	for range min(portsAtOnce, len(answers)) {
		wg.Go(func() {
			for url := range urls {
				got := get(ctx, client, url)
				mu.Lock()
				answers[url] = got
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	return answers
}
