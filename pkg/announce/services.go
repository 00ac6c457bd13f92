package announce

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/plan"
)

const (
	// servicePeriod is how often the health ports are asked, and whether Services work as
	// long as they do not.
	servicePeriod = time.Second
	// portTimeout bounds one answer of kube-proxy, which is on this server.
	portTimeout = 500 * time.Millisecond
	// portsAtOnce are asked together, so that one that is silent does not hold up all.
	portsAtOnce = 8
	// portsKept connections stay open: a new one costs four times the processor of one
	// that is there, and each takes memory here and in kube-proxy.
	portsKept = 64
)

// notTried is why addresses of Services wait when the speaker starts.
const notTried = "Service reachability from this server has not been checked yet"

// readWorked returns why Services do not work on this server, as far as a speaker before
// this one left word: kube-proxy's rules stay when it ends, so once a boot is enough.
func readWorked(file string) string {
	if _, err := os.Stat(file); err != nil {
		return notTried
	}
	return ""
}

// watchServices asks what the Services of the plan depend on, until ctx ends: once a
// second, and at once for a new plan.
func (a *announcer) watchServices(ctx context.Context) {
	ports := &http.Client{
		Timeout:       portTimeout,
		Transport:     &http.Transport{MaxIdleConns: portsKept, MaxIdleConnsPerHost: 1}, // and no proxy: kube-proxy is on this server
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	defer ports.CloseIdleConnections()
	tick := time.NewTicker(servicePeriod)
	defer tick.Stop()
	for {
		a.mu.Lock()
		p, unready := a.plan, a.unready
		a.mu.Unlock()
		if p.ServiceURL != "" && (unready == "" || a.tryServices(ctx, p)) && len(p.Services) > 0 {
			a.setPods(ctx, askPorts(ctx, ports, p.Services))
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-a.planned:
		}
	}
}

// tryServices finds out whether Services work on this server: kube-proxy has written its
// rules when the API server answers at its Service address.
func (a *announcer) tryServices(ctx context.Context, p plan.Announcement) bool {
	prober := NewProber(p.ServiceURL, p.HealthCA)
	defer prober.Close()
	err := prober.once(ctx)
	if ctx.Err() != nil {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if err != nil {
		a.unready = fmt.Sprintf("Services are not reachable from this server yet (%v)", err)
		return false
	}
	a.unready = ""
	a.log.Info("Services are reachable from this server", "url", p.ServiceURL)
	if err := os.WriteFile(a.worked, nil, 0o600); err != nil {
		a.log.Warn("cannot record that Services are reachable; after a speaker restart, Service addresses will not be announced until the next probe", "err", err)
	}
	return true
}

// askPorts asks every health port of the Services once.
func askPorts(ctx context.Context, client *http.Client, services []plan.ServiceAddress) map[string]answer {
	answers := map[string]answer{}
	for _, s := range services {
		if s.HealthURL != "" {
			answers[s.HealthURL] = answer{}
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

// setPods takes what the health ports answered. It also has the addresses announced that
// have rested.
func (a *announcer) setPods(ctx context.Context, answers map[string]answer) {
	if ctx.Err() != nil {
		return // then they are no answers
	}
	now := time.Now()
	a.mu.Lock()
	for url, got := range answers {
		if gate := a.pods[url]; gate != nil { // the plan may be another one by now
			gate.next(got, now)
		}
	}
	a.mu.Unlock()
	switch changed, err := a.announce(ctx); {
	case err != nil:
		a.log.Error("cannot update the announced routes", "err", err)
	case changed:
		a.sayStatus(ctx)
	}
}
