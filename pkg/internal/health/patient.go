package health

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"time"
)

// maxMisses is how many late responses in a row may have a status other than 200.
const maxMisses = 12

// Patient probes an API server on demand, and tells slow from dead without access to its process. A
// slow API server's kernel still accepts connections, and a request that is left running gets its 200.
// It is not safe for concurrent use.
type Patient struct {
	prober *Prober
	dial   func(ctx context.Context, network, address string) (net.Conn, error)

	pending <-chan answer // the request that is left running, or nil
	cancel  func()
	misses  int
	hung    string // why the API server was given up; empty after a 200
}

// NewPatient takes the same arguments as NewProber.
func NewPatient(url, caFile string) *Patient {
	return &Patient{prober: NewProber(url, caFile), dial: (&net.Dialer{Timeout: probeTimeout - slowAnswer}).DialContext, cancel: func() {}}
}

// Probe takes as long as Prober.Probe. For a slow API server, the verdict is Busy, or Ready if a late
// 200 has arrived since the previous call. The text is empty only after a prompt 200.
func (p *Patient) Probe(ctx context.Context) (Verdict, string) {
	accepts := make(chan bool, 1)
	timer := time.AfterFunc(slowAnswer, func() { accepts <- p.accepts(ctx) })
	verdict, why, late := p.prober.probe(ctx)
	if dialled := !timer.Stop(); !late || verdict == Failed && dialled && !<-accepts {
		p.reset()
		return verdict, why
	}
	slowly := "the API server is slow to respond to " + p.prober.url
	switch {
	case p.collect(ctx):
		return Ready, slowly
	case verdict == EtcdOnly:
		return verdict, why
	case p.hung != "":
		return Failed, p.hung
	}
	return Busy, slowly
}

func (p *Patient) accepts(ctx context.Context) bool {
	u, err := url.Parse(p.prober.url)
	if err != nil {
		return false
	}
	conn, err := p.dial(ctx, "tcp", u.Host)
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}

// collect reports whether the pending request has returned 200, and starts another if it has ended.
func (p *Patient) collect(ctx context.Context) (ready bool) {
	if p.pending != nil {
		select {
		case a := <-p.pending:
			p.misses++
			switch ready = a.status == http.StatusOK; {
			case ready:
				p.misses, p.hung = 0, ""
			case a.err != nil && a.late():
				p.hung = fmt.Sprintf("the API server accepts connections, but did not respond to %s within %v", p.prober.url, patientTimeout)
			case p.misses >= maxMisses:
				p.hung = fmt.Sprintf("the API server is slow, and %d probes of %s in a row have failed", maxMisses, p.prober.url)
			}
		default:
			return false
		}
	}
	p.cancel()
	ctx, p.cancel = context.WithTimeout(ctx, patientTimeout)
	p.pending = p.prober.ask(ctx, p.prober.url)
	return ready
}

func (p *Patient) reset() {
	p.cancel()
	p.pending, p.misses, p.hung = nil, 0, ""
}

// Close ends the pending request and closes idle connections.
func (p *Patient) Close() {
	p.reset()
	p.prober.Close()
}
