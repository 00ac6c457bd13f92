package link

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/mustermetal/muster/pkg/ipc"
	"github.com/mustermetal/muster/pkg/member"
)

// handler serves the socket. Health checks that a reload starts run until running ends.
func (p *process) handler(running context.Context) http.Handler {
	type none = struct{}
	mux := http.NewServeMux()
	ipc.Handle(mux, service, "GET "+pathStatus, func(ctx context.Context, _ none) (st member.LinkStatus, err error) {
		err = p.call(ctx, func() { st = p.status() })
		return st, err
	})
	ipc.Handle(mux, service, "POST "+pathReload, func(ctx context.Context, _ none) (none, error) {
		var invalid error
		err := p.call(ctx, func() { invalid = p.reload(running) })
		return none{}, errors.Join(err, invalid)
	})
	ipc.Handle(mux, service, "POST "+pathWithhold, func(ctx context.Context, r withholdRequest) (none, error) {
		return none{}, p.call(ctx, func() {
			p.withheld = r.Withheld
			p.judge()
		})
	})
	ipc.Handle(mux, service, "POST "+pathYield, func(ctx context.Context, r yieldRequest) (none, error) {
		var moved <-chan struct{}
		if err := p.call(ctx, func() { moved = p.setYield(r.Yield) }); err != nil || !r.Yield {
			return none{}, err
		}
		select {
		case <-moved:
		case <-ctx.Done():
		case <-time.After(yieldTimeout):
		}
		return none{}, nil
	})
	return mux
}

// call runs f in the main loop, and returns once its effects have reached the kernel.
func (p *process) call(ctx context.Context, f func()) error {
	done := make(chan struct{})
	if !p.post(ctx, func() {
		defer close(done)
		f()
		p.tick()
	}) {
		return errors.New("muster-link is stopping")
	}
	<-done
	return nil
}

func (p *process) reload(running context.Context) error {
	next, err := ReadPlan(p.PlanFile)
	if err != nil {
		p.Log.Error("cannot load the new plan; keeping the previous one", "err", err)
		return err
	}
	p.setPlan(running, next)
	return nil
}
