// Package quiet is an agent that does nothing, for tests of what talks to one.
package quiet

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/device"
)

// still is a machine on which nothing happens.
type still struct {
	bootstrap.Network
	asked func() // for its metadata
}

func (still) Addresses() ([]netip.Prefix, error) { return nil, nil }
func (s still) Device(ctx context.Context, _ func(error)) (device.Device, error) {
	s.asked()
	<-ctx.Done()
	return device.Device{}, ctx.Err()
}

// Server answers as an agent does that still waits for its metadata.
func Server(t *testing.T) *bootstrap.Server {
	t.Helper()
	asked := make(chan struct{})
	machine := still{asked: sync.OnceFunc(func() { close(asked) })}
	a := bootstrap.New(bootstrap.Machine{Log: slog.New(slog.DiscardHandler), Notify: func(string) {}, Now: time.Now, Network: machine, Metadata: machine})
	servers, done := make(chan *bootstrap.Server, 1), make(chan error, 1)
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		done <- a.Run(ctx, func(ctx context.Context, s *bootstrap.Server) error {
			servers <- s
			<-ctx.Done()
			return nil
		})
	}()
	t.Cleanup(func() {
		stop()
		if err := <-done; err != nil {
			t.Errorf("the agent: %v", err)
		}
	})
	<-asked // it serves before it has entered that phase
	return <-servers
}
