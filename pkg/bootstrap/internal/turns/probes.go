package turns

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
)

const (
	// VerifyInterval is the pause between two attempts to verify the data path.
	VerifyInterval = 5 * time.Second
	verifyTimeout  = time.Minute
	// baselineTimeout is how long the probes may take to pass before a task. The apply that ordered the
	// task may have just restarted the agents.
	baselineTimeout = time.Minute
)

// Prober probes the data path from and to this server.
type Prober interface {
	// Verify returns nil if the paths work, or if there is nothing to probe.
	Verify(ctx context.Context, since time.Time) error
	Report(ctx context.Context, person bool) *member.Probes
}

// ProbeGate keeps a turn from ending until the server's data path works again.
type ProbeGate struct {
	session *session.Session
	Prober  Prober // nil disables the gate
}

// Baseline reports whether the probes pass before a task. Only then must they pass after it: a
// failure that predates the task says nothing about the task, which may even be part of the repair.
func (g *ProbeGate) Baseline(ctx context.Context) (passed bool, err error) {
	if g.Prober == nil {
		return false, nil
	}
	limited, cancel := context.WithTimeout(ctx, baselineTimeout)
	defer cancel()
	for since := g.session.Now(); ; {
		failure := g.Prober.Verify(limited, since)
		if failure == nil {
			return true, nil
		}
		if session.Sleep(limited, VerifyInterval) != nil {
			if ctx.Err() == nil {
				g.session.Log.Warn("probes are already failing, so this upkeep turn will not wait for them", "error", failure)
			}
			return false, ctx.Err()
		}
	}
}

// Verify returns nil if the probes pass, and otherwise explains the wait that began at since.
func (g *ProbeGate) Verify(ctx context.Context, since time.Time) error {
	if g.Prober == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	if err := g.Prober.Verify(ctx, since); err != nil {
		return fmt.Errorf("waiting for this server's probes to pass (since %s): %s. The rollout is paused until they do. "+
			"Run bootstrap doctor --cluster to find the cause, or set spec.network.probes: off and run bootstrap apply to continue without probes",
			session.FormatTime(since), session.Sanitise(err.Error(), 500))
	}
	return nil
}

// OnlyBackendsFail reports whether all failing probes depend on pods that a drain can evict. Those pods
// may be pending because this node is cordoned.
func (g *ProbeGate) OnlyBackendsFail(ctx context.Context) bool {
	p := g.Prober.Report(ctx, false)
	if p == nil || p.State != member.ProbesRunning {
		return false
	}
	failed := slices.DeleteFunc(slices.Clone(p.Results), func(r member.Probe) bool { return r.Failure == "" })
	return len(failed) > 0 && !slices.ContainsFunc(failed, func(r member.Probe) bool { return r.Path != member.PathDNS && r.Path != member.PathLoadBalancer })
}
