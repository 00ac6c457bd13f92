package health

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"syscall"
	"time"
)

const (
	probePeriod  = 500 * time.Millisecond
	probeTimeout = 700 * time.Millisecond
	// slowAnswer is when a probe that has no answer yet also asks without etcd.
	slowAnswer = 200 * time.Millisecond
	// aloneTimeout is long because a request that is given up costs the next one a TLS
	// handshake, and those kept a slow API server from ever becoming ready.
	aloneTimeout = 10 * time.Second
)

// withoutEtcd excludes the etcd checks, and with them their whole groups
// (k8s.io/apiserver/pkg/server/healthz). It is asked for instead of reading the
// list of failed checks in the answer, because that answer comes too late: while
// etcd has no leader each of the two checks blocks for up to 2 s.
const withoutEtcd = "?exclude=etcd&exclude=etcd-readiness"

// aloneSuffix is plan.Alone, which is on the same layer. TestAloneSuffix compares them.
const aloneSuffix = withoutEtcd + "#alone"

// Prober looks at one API server. It is used by one goroutine at a time.
type Prober struct {
	// Rest is how long Watch leaves an API server alone that was ready, if longer than usual.
	Rest time.Duration

	url, caFile string
	alone       bool
	client      *http.Client
	loaded      os.FileInfo // of the CA file that client trusts
	refused     bool        // the last probe found the port closed
	timedOut    bool        // the last probe got no answer in time
}

// NewProber returns a prober of url, an API server's /readyz. The certificate
// must be signed by the CA in the PEM file caFile, which is read when it is
// there and again when it changes: it is made long after the speaker starts.
func NewProber(url, caFile string) *Prober {
	url, alone := strings.CutSuffix(url, aloneSuffix)
	return &Prober{url: url, caFile: caFile, alone: alone}
}

// answer is what came back for one request.
type answer struct {
	status int
	err    error
}

// Probe asks once and takes at most 700 ms, unless the control plane is alone. The sentence
// says what was found when the verdict is not Ready.
func (p *Prober) Probe(ctx context.Context) (Verdict, string) {
	p.refused, p.timedOut = false, false
	if err := p.load(); err != nil {
		return Failed, err.Error()
	}
	if p.alone {
		return p.probeAlone(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	whole := p.ask(ctx, p.url)
	slow := time.NewTimer(slowAnswer)
	defer slow.Stop()
	var a answer
	var rest <-chan answer
	select {
	case a = <-whole:
	case <-slow.C:
		rest = p.ask(ctx, p.url+withoutEtcd)
		a = <-whole
	}
	timedOut := errors.Is(a.err, context.DeadlineExceeded)
	switch {
	case a.status == http.StatusOK:
		return Ready, ""
	case a.err != nil && !timedOut:
		p.refused = errors.Is(a.err, syscall.ECONNREFUSED)
		return Failed, fmt.Sprintf(noAnswer, a.err)
	}
	if rest == nil {
		rest = p.ask(ctx, p.url+withoutEtcd)
	}
	if b := <-rest; b.status == http.StatusOK {
		return EtcdOnly, "the API server is ready except for its etcd check"
	}
	if p.timedOut = timedOut; timedOut {
		return Failed, fmt.Sprintf("the API server did not respond to %s within %v", p.url, probeTimeout)
	}
	return Failed, fmt.Sprintf("the API server responded to %s with status %d, expected 200", p.url, a.status)
}

const noAnswer = "the API server is not responding: %v; see crictl ps -a and journalctl -u kubelet"

func (p *Prober) probeAlone(ctx context.Context) (Verdict, string) {
	ctx, cancel := context.WithTimeout(ctx, aloneTimeout)
	defer cancel()
	switch a := get(ctx, p.client, p.url); {
	case a.status == http.StatusOK:
		return Ready, ""
	case a.err != nil && !errors.Is(a.err, context.DeadlineExceeded):
		return Failed, fmt.Sprintf(noAnswer, a.err)
	}
	return Busy, "the API server is slow or not ready; this server keeps any Elastic IP it holds because no other control plane can take over"
}

// ask sends one request; its one answer comes at the latest when ctx ends.
func (p *Prober) ask(ctx context.Context, url string) <-chan answer {
	out := make(chan answer, 1)
	go func() { out <- get(ctx, p.client, url) }()
	return out
}

// get sends one request and waits for its answer.
func get(ctx context.Context, client *http.Client, address string) answer {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return answer{err: err}
	}
	resp, err := client.Do(req)
	if err != nil {
		return answer{err: err}
	}
	defer resp.Body.Close()
	// Read to the end so that the connection is used again.
	_, err = io.Copy(io.Discard, io.LimitReader(resp.Body, 1<<20))
	return answer{status: resp.StatusCode, err: err}
}

// once asks once, and says what is wrong unless the answer is 200.
func (p *Prober) once(ctx context.Context) error {
	if err := p.load(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	a := get(ctx, p.client, p.url)
	switch {
	case a.err != nil:
		return fmt.Errorf("%s is not responding: %w", p.url, cause(a.err))
	case a.status != http.StatusOK:
		return fmt.Errorf("%s returned %d, expected 200", p.url, a.status)
	}
	return nil
}

// cause is an error of a request without the address, for a sentence that has it.
func cause(err error) error {
	var long *url.Error
	if errors.As(err, &long) {
		return long.Err
	}
	return err
}

// load reads the CA file when it is new or changed.
func (p *Prober) load() error {
	info, err := os.Stat(p.caFile)
	if err != nil {
		return fmt.Errorf("the cluster CA does not exist yet: %w", err)
	}
	if p.loaded != nil && os.SameFile(p.loaded, info) && info.ModTime().Equal(p.loaded.ModTime()) && info.Size() == p.loaded.Size() {
		return nil
	}
	pem, err := os.ReadFile(p.caFile)
	if err != nil {
		return fmt.Errorf("reading the cluster CA: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return fmt.Errorf("reading the cluster CA: no PEM certificate found in %s", p.caFile)
	}
	p.Close()
	p.client = &http.Client{Transport: &http.Transport{
		// No proxy: the API server is on this server.
		DialContext:         (&net.Dialer{Timeout: probeTimeout}).DialContext,
		TLSClientConfig:     &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
		MaxIdleConnsPerHost: 2,
	}}
	p.loaded = info
	return nil
}

// Close ends the connections that are kept for the next probe.
func (p *Prober) Close() {
	if p.client != nil {
		p.client.CloseIdleConnections()
	}
}

// Watch probes every 500 ms, or after Rest, until ctx ends and reports whether the gate is open,
// with the last sentence, each time one of the two changes. The first report waits for a
// verdict that would shut an open gate too: an agent that restarts finds its address announced.
func (p *Prober) Watch(ctx context.Context, report func(open bool, why string)) {
	p.watch(ctx, false, func(r Result) { report(r.Open, r.Why) })
}

// Result is the state of an API server's gate.
type Result struct {
	Open bool
	Slow bool // the gate is shut only because probes time out
	Why  string
}

// WatchForLink is like p.Watch, but for an address with a single holder. It confirms a refused
// connection at once, because every request fails until the gate shuts. It also reports whether the
// API server is merely slow, because that is better than no holder.
func WatchForLink(ctx context.Context, p *Prober, report func(Result)) {
	p.watch(ctx, true, report)
}

func (p *Prober) watch(ctx context.Context, forLink bool, report func(Result)) {
	defer p.Close()
	gate, inherited, patient := Gate{}, Gate{open: true}, Gate{}
	first, last := true, Result{}
	for {
		began := time.Now()
		verdict, why := p.Probe(ctx)
		if ctx.Err() != nil {
			return
		}
		pause := probePeriod - time.Since(began)
		if p.alone { // nobody waits for the verdict, so a slow one is left in peace
			pause = min(probePeriod+8*time.Since(began), aloneTimeout)
		}
		if verdict == Ready {
			pause = max(pause, p.Rest)
		}
		now, lenient := time.Now(), verdict
		if p.timedOut {
			lenient = Busy
		}
		r := Result{Open: gate.Next(verdict, now), Why: why}
		r.Slow = patient.Next(lenient, now) && !r.Open && forLink
		if sure := inherited.Next(verdict, now) == r.Open; sure && (first || r != last) {
			report(r)
			first, last = false, r
		}
		if forLink && p.refused && (inherited.open || patient.open) {
			pause = 0
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}
