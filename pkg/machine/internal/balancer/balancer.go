// Package balancer is the TCP balancer behind the cluster-local endpoint on a worker. It forwards
// connections from a loopback address to the API servers, and does not terminate TLS.
package balancer

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/internal/localendpoint"
	"github.com/mustermetal/muster/pkg/ipc"
)

// Errors of Run that a restart does not fix.
var (
	ErrNoPlan = errors.New("the agent has not written a plan for the balancer")
	ErrPlan   = errors.New("invalid plan")
)

var service = ipc.Service{
	Away: errors.New("the balancer is not responding"), Units: []string{"muster-balancer"}, Other: "failed", MaxRequest: 1 << 10, MaxAnswer: 1 << 20,
}

// Options configure Run.
type Options struct {
	PlanFile string
	Socket   string // for status requests
	CAFile   string // the cluster CA; it does not exist until the worker joins
	Port     uint16 // of the listener and of the API servers
	Ready    func() // called once the balancer accepts connections
	Log      *slog.Logger
}

// Run serves until ctx is done.
func Run(ctx context.Context, o Options) error {
	p, err := readPlan(o.PlanFile)
	if err != nil {
		return err
	}
	address := netip.AddrPortFrom(p.Loopback, o.Port)
	clients, err := new(net.ListenConfig).Listen(ctx, "tcp", address.String())
	if err != nil {
		return fmt.Errorf("%w; see which process uses the port with ss -ltnp", err)
	}
	defer clients.Close()
	socket, err := ipc.Listen(o.Socket)
	if err != nil {
		return err
	}
	work, ctx := errgroup.WithContext(ctx)
	b := newPool(ctx, o.Port, o.Log, func(a netip.AddrPort) prober { return newProber(a, o.CAFile) })
	defer b.wait()
	b.update(p.ControlPlanes)

	mux := http.NewServeMux()
	ipc.Handle(mux, service, "GET /status", func(context.Context, struct{}) (localendpoint.Status, error) { return b.status(), nil })
	ipc.Handle(mux, service, "POST /reload", func(context.Context, struct{}) (struct{}, error) {
		p, err := readPlan(o.PlanFile)
		if err == nil {
			b.update(p.ControlPlanes)
		}
		return struct{}{}, err
	})
	work.Go(func() error { return ipc.Serve(ctx, socket, mux, time.Second) })
	work.Go(func() error { return b.serve(ctx, clients) })
	o.Log.Info("listening", "address", address, "name", p.Name)
	o.Ready()
	return work.Wait()
}

// Reload makes a running balancer read its plan again. Connections to the control planes that remain
// in the plan are not affected.
func Reload(ctx context.Context, socket string) error {
	return service.Client(socket).Post(ctx, "/reload", struct{}{}, &struct{}{})
}

// Status asks a running balancer for the state of its backends.
func Status(ctx context.Context, socket string) (s localendpoint.Status, err error) {
	err = service.Client(socket).Get(ctx, "/status", &s)
	return s, err
}

func readPlan(file string) (localendpoint.Plan, error) {
	data, err := input.ReadState(file)
	if errors.Is(err, fs.ErrNotExist) {
		return localendpoint.Plan{}, fmt.Errorf("%w: %s does not exist", ErrNoPlan, file)
	}
	if err != nil {
		return localendpoint.Plan{}, err
	}
	p, err := localendpoint.ParsePlan(data)
	if err != nil {
		return p, fmt.Errorf("%w in %s: %w; run systemctl restart muster to rewrite it", ErrPlan, file, err)
	}
	return p, nil
}

// serve accepts connections until ctx is done. If accepting fails, it closes the listener and returns,
// so that clients fall through to the control planes' own addresses instead of hanging.
func (p *pool) serve(ctx context.Context, l net.Listener) error {
	defer l.Close()
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	for {
		client, err := l.Accept()
		if ctx.Err() != nil && err != nil {
			return nil
		}
		if err != nil {
			return err
		}
		p.running.Go(func() { p.forward(ctx, client.(*net.TCPConn)) })
	}
}

// forward connects a client to the first healthy backend that accepts, or else to any that accepts.
func (p *pool) forward(ctx context.Context, client *net.TCPConn) {
	defer client.Close() //nolint:errcheck // the copy has already reported any error
	var unhealthy []*backend
	for _, b := range p.ordered() {
		if !b.check(localendpoint.ProbeFresh).Healthy() {
			unhealthy = append(unhealthy, b)
		} else if b.forward(ctx, client) {
			return
		}
	}
	for _, b := range unhealthy {
		if b.forward(ctx, client) {
			return
		}
	}
}

// each runs f for all backends concurrently.
func each(backends []*backend, f func(*backend)) {
	var all sync.WaitGroup
	for _, b := range backends {
		all.Go(func() { f(b) })
	}
	all.Wait()
}
