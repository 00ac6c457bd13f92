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
	verdict, why, _ := p.probe(ctx)
	return verdict, why
}

// probe also reports whether the verdict rests on a timeout or on load shedding.
func (p *Prober) probe(ctx context.Context) (verdict Verdict, why string, late bool) {
	if err := p.load(); err != nil {
		return Failed, err.Error(), false
	}
	if p.alone {
		verdict, why = p.probeAlone(ctx)
		return verdict, why, false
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
		return Ready, "", false
	case a.err != nil && !timedOut:
		return Failed, fmt.Sprintf(noAnswer, a.err), a.late()
	}
	if rest == nil {
		rest = p.ask(ctx, p.url+withoutEtcd)
	}
	if b := <-rest; b.status == http.StatusOK {
		return EtcdOnly, etcdOnly, a.late()
	}
	if timedOut {
		return Failed, fmt.Sprintf("the API server did not respond to %s within %v", p.url, probeTimeout), true
	}
	return Failed, fmt.Sprintf(badStatus, p.url, a.status), a.late()
}

const (
	noAnswer  = "the API server is not responding: %v; see crictl ps -a and journalctl -u kubelet"
	badStatus = "the API server responded to %s with status %d, expected 200"
	etcdOnly  = "the API server is ready except for its etcd check"
)

func (p *Prober) probeAlone(ctx context.Context) (Verdict, string) {
	ctx, cancel := context.WithTimeout(ctx, aloneTimeout)
	defer cancel()
	switch a := get(ctx, p.client, p.url); {
	case a.status == http.StatusOK:
		return Ready, ""
	case a.err != nil && !a.late():
		return Failed, fmt.Sprintf(noAnswer, a.err)
	}
	return Busy, "the API server is slow or not ready; this server keeps any Elastic IP it holds because no other control plane can take over"
}

// ask sends one request; its one answer comes at the latest when ctx ends.
func (p *Prober) ask(ctx context.Context, url string) <-chan answer {
	out, client := make(chan answer, 1), p.client
	go func() { out <- get(ctx, client, url) }()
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
		TLSHandshakeTimeout: patientTimeout, // a handshake outlives its request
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
