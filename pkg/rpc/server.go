package rpc

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/limit"
	"github.com/mustermetal/muster/pkg/member"
)

// Enrolling answers on the enrolment port.
type Enrolling interface {
	// Fence hands a fence message in and returns the replies for the caller.
	Fence(ctx context.Context, from agent.Caller, message []byte) (replies [][]byte, err error)
	// Enrol signs the caller's certificate request with the agent CA.
	Enrol(ctx context.Context, from agent.Caller, request agent.EnrolRequest) (agent.Enrolment, error)
	Status(ctx context.Context) member.Status
	// Standing tells the caller whether it was removed: its certificate of the agent
	// CA is refused then, so it cannot ask elsewhere.
	Standing(ctx context.Context, from agent.Caller) (agent.Standing, error)
}

// Serving answers on the agent port. All but Status and Snapshots need the directory, which
// only control planes have; the others answer ErrNotReady.
type Serving interface {
	Status(ctx context.Context) member.Status
	Members(ctx context.Context) ([]member.Member, error)
	agent.ControlPlane[agent.Caller]
	agent.Upkeep[agent.Caller]
}

// Identify reads the caller from a verified TLS connection.
type Identify func(tls.ConnectionState) (agent.Caller, error)

// EnrolmentHandler routes the enrolment port.
func EnrolmentHandler(e Enrolling, who Identify) http.Handler {
	mux := http.NewServeMux()
	handle(mux, who, "POST /v1/fence", func(ctx context.Context, from agent.Caller, m json.RawMessage) ([]json.RawMessage, error) {
		replies, err := e.Fence(ctx, from, m)
		raw := make([]json.RawMessage, len(replies))
		for i, reply := range replies {
			raw[i] = reply
		}
		return raw, err
	})
	handle(mux, who, "POST /v1/enrol", e.Enrol)
	handle(mux, who, "GET /v1/status", func(ctx context.Context, _ agent.Caller, _ none) (member.Status, error) { return e.Status(ctx), nil })
	handle(mux, who, "GET /v1/standing", bare(e.Standing))
	return mux
}

// AgentHandler routes the agent port.
func AgentHandler(s Serving, who Identify) http.Handler {
	mux := http.NewServeMux()
	handle(mux, who, "GET /v1/status", func(ctx context.Context, _ agent.Caller, _ none) (member.Status, error) { return s.Status(ctx), nil })
	handle(mux, who, "GET /v1/members", func(ctx context.Context, _ agent.Caller, _ none) ([]member.Member, error) { return s.Members(ctx) })
	handle(mux, who, "POST /v1/role", s.ClaimRole)
	handle(mux, who, "POST /v1/phase", silent(s.ReportPhase))
	handle(mux, who, "POST /v1/authorities", s.Authorities)
	handle(mux, who, "POST /v1/join/acquire", bare(s.AcquireJoin))
	handle(mux, who, "POST /v1/join/renew", silent(s.RenewJoin))
	handle(mux, who, "POST /v1/join/release", silent(s.ReleaseJoin))
	handle(mux, who, "POST /v1/join/material", bare(s.JoinMaterial))
	handle(mux, who, "POST /v1/leave", s.Leave)
	handle(mux, who, "POST /v1/upkeep", s.Upkeep)
	handle(mux, who, "POST /v1/snapshots", s.Snapshots)
	handle(mux, who, "POST /v1/look", s.Look)
	handle(mux, who, "POST /v1/spec", s.Spec)
	handle(mux, who, "POST /v1/keys", s.Keys)
	handle(mux, who, "POST /v1/encryption", s.Encryption)
	handle(mux, who, "POST /v1/encryption/set", silent(s.SetEncryption))
	if a, ok := s.(allowlistServer); ok {
		handle(mux, who, "POST /v1/allowlist", a.Allowlist)
	}
	if p, ok := s.(probeServer); ok {
		handle(mux, who, "POST /v1/probe", p.Probe)
	}
	return mux
}

// WithRestore adds the vote on restores to a port. Both have it: a new server has not enrolled,
// and one that was off for long may have another secret.
func WithRestore(port http.Handler, who Identify, answer func(context.Context, []byte) ([]byte, error)) *http.ServeMux {
	mux := http.NewServeMux()
	mux.Handle("/", port)
	handle(mux, who, "POST /v1/restore", func(ctx context.Context, _ agent.Caller, m json.RawMessage) (json.RawMessage, error) {
		return answer(ctx, m)
	})
	return mux
}

// bare is for a request, silent for a reply, that says nothing more.
func bare[A any](do func(context.Context, agent.Caller) (A, error)) func(context.Context, agent.Caller, none) (A, error) {
	return func(ctx context.Context, from agent.Caller, _ none) (A, error) { return do(ctx, from) }
}

func silent[Q any](do func(context.Context, agent.Caller, Q) error) func(context.Context, agent.Caller, Q) (none, error) {
	return func(ctx context.Context, from agent.Caller, request Q) (none, error) {
		return none{}, do(ctx, from, request)
	}
}

func handle[Q, A any](mux *http.ServeMux, who Identify, pattern string, do func(context.Context, agent.Caller, Q) (A, error)) {
	mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { serve(w, r, who, do) })
}

func serve[Q, A any](w http.ResponseWriter, r *http.Request, who Identify, do func(context.Context, agent.Caller, Q) (A, error)) {
	if r.TLS == nil {
		reply(w, http.StatusForbidden, failure{"not a TLS connection"})
		return
	}
	from, err := who(*r.TLS)
	if err != nil {
		reply(w, http.StatusForbidden, failure{err.Error()})
		return
	}
	if remote, err := netip.ParseAddrPort(r.RemoteAddr); err == nil {
		from.Address = remote.Addr().Unmap()
	}
	var request Q
	body, err := readBody(w, r)
	if err == nil && len(body) > 0 {
		err = json.Unmarshal(body, &request)
	}
	if err != nil {
		reply(w, http.StatusBadRequest, failure{fmt.Sprintf("reading the request for %s: %v", r.URL.Path, err)})
		return
	}
	answer, err := do(r.Context(), from, request)
	switch {
	case err == nil:
		reply(w, http.StatusOK, answer)
	case errors.Is(err, agent.ErrUnapproved):
		reply(w, http.StatusUnauthorized, failure{err.Error()})
	case errors.Is(err, agent.ErrNotReady):
		reply(w, http.StatusServiceUnavailable, failure{err.Error()})
	case errors.Is(err, agent.ErrRefused):
		reply(w, http.StatusForbidden, failure{err.Error()})
	default:
		reply(w, http.StatusInternalServerError, failure{err.Error()})
	}
}

// bodyTime bounds how long a caller may take to send its request's body.
const bodyTime = 10 * time.Second

// readBody bounds the read alone: http.Server.ReadTimeout would also end an
// answer that takes longer, such as the making of a token.
func readBody(w http.ResponseWriter, r *http.Request) ([]byte, error) {
	c := http.NewResponseController(w)
	if err := c.SetReadDeadline(time.Now().Add(bodyTime)); err != nil {
		return nil, fmt.Errorf("setting a deadline: %w", err)
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxRequest))
	if err != nil {
		return nil, err // the deadline stays: the server still drains what comes
	}
	return body, c.SetReadDeadline(time.Time{})
}

// answerTime bounds how long a caller may take to read an answer.
const answerTime = 30 * time.Second

func reply(w http.ResponseWriter, code int, body any) {
	data, err := json.Marshal(body)
	if err != nil {
		code, data = http.StatusInternalServerError, []byte(`{"error":"the reply could not be encoded"}`)
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(len(data)))
	// http.Server.WriteTimeout would also count the time in which the answer is made.
	c := http.NewResponseController(w)
	_ = c.SetWriteDeadline(time.Now().Add(answerTime)) // fails for a connection that is gone
	w.WriteHeader(code)
	if _, err := w.Write(data); err == nil && c.Flush() == nil {
		_ = c.SetWriteDeadline(time.Time{}) // of the next answer
	}
}

// Listen opens a port of the private address. The error of a taken port names
// the field of the cluster file that moves it.
func Listen(ctx context.Context, at netip.AddrPort, field string) (net.Listener, error) {
	var config net.ListenConfig
	l, err := config.Listen(ctx, "tcp", at.String())
	if err != nil {
		return nil, fmt.Errorf("listening on %s: %w (check with ss -ltnp whether another process is using the port, or change spec.ports.%s)", at, err, field)
	}
	return l, nil
}

// How many connections a port holds. A server keeps up to two for each instance that it
// took another for, and for each port; a thousand servers ask a control plane every few
// seconds.
const (
	perPeer  = 32
	allPeers = 8192
)

// Serve answers on l with TLS until ctx ends. A caller that fails to present a
// good certificate is logged at debug: scans are no news. A panic in an answer is
// logged as the error that it is.
func Serve(ctx context.Context, l net.Listener, config *tls.Config, h http.Handler, logger *slog.Logger) error {
	server := &http.Server{
		Handler:           h,
		ReadHeaderTimeout: 10 * time.Second,
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    16 << 10,
		ErrorLog:          log.New(serverLog{logger}, "", 0),
		BaseContext:       func(net.Listener) context.Context { return ctx },
	}
	stop := context.AfterFunc(ctx, func() { _ = server.Close() })
	defer stop()
	err := server.Serve(tls.NewListener(limit.New(perPeer, allPeers, logger).Listen(l), config))
	if ctx.Err() != nil {
		return nil
	}
	return fmt.Errorf("serving %s: %w", l.Addr(), err)
}

// serverLog takes the lines of http.Server.
type serverLog struct{ log *slog.Logger }

func (l serverLog) Write(line []byte) (int, error) {
	tell := l.log.Debug
	if bytes.HasPrefix(line, []byte("http: panic serving")) {
		tell = l.log.Error
	}
	tell("rpc server", "message", string(line))
	return len(line), nil
}
