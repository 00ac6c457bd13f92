package machine

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/announce"
	"github.com/mustermetal/muster/pkg/cluster"
	checks "github.com/mustermetal/muster/pkg/internal/health"
)

// health probes this server's API server by the same rule as the speaker.
type health struct {
	rest time.Duration
	why  *atomic.Value // a string
}

// Why returns the problem that the last probe found.
func (h health) Why() string {
	why, _ := h.why.Load().(string)
	return why
}

// healthFor asks a healthy one less often where muster's own speaker watches it too: that
// takes the route away, and only clients on this server wait for the address to leave lo.
func healthFor(spec cluster.Spec) health {
	if spec.Network.BGP.ControlPlane == cluster.SpeakerBuiltin {
		return health{rest: 2 * time.Second, why: new(atomic.Value)}
	}
	return health{why: new(atomic.Value)}
}

func (h health) Watch(ctx context.Context, url, caFile string) <-chan bool {
	out := make(chan bool)
	go func() {
		defer close(out)
		prober := announce.NewProber(url, caFile)
		prober.Rest = h.rest
		changed := changes(func(open bool) {
			select {
			case out <- open:
			case <-ctx.Done():
			}
		})
		prober.Watch(ctx, func(open bool, why string) {
			h.why.Store(why)
			changed(open, why)
		})
	}()
	return out
}

func starved(programs ...string) bool { return checks.Starved(programs...) }

// changes passes on that the gate opened or closed, not another reason for the same.
func changes(report func(open bool)) func(open bool, why string) {
	said, was := false, false
	return func(open bool, _ string) {
		if said && open == was {
			return
		}
		said, was = true, open
		report(open)
	}
}
