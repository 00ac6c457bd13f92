package turns

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/internal/probe"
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

// VerifyFunc probes the data path from and to this server, and returns nil if it works or there is
// nothing to probe. It returns a probe.PathError for DNS only if the other paths work.
type VerifyFunc func(ctx context.Context, since time.Time) error

// ProbeGate keeps a turn from ending until the server's data path works again.
type ProbeGate struct {
	session *session.Session
	Probe   VerifyFunc // nil disables the gate
}

// Baseline reports whether the probes pass before a task. Only then must they pass after it: a
// failure that predates the task says nothing about the task, which may even be part of the repair.
func (g *ProbeGate) Baseline(ctx context.Context) (passed bool, err error) {
	if g.Probe == nil {
		return false, nil
	}
	limited, cancel := context.WithTimeout(ctx, baselineTimeout)
	defer cancel()
	for since := g.session.Now(); ; {
		failure := g.Probe(limited, since)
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
	if g.Probe == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	if err := g.Probe(ctx, since); err != nil {
		return fmt.Errorf("waiting for this server's probes to pass (since %s): %w. The rollout is paused until they do. "+
			"Run bootstrap doctor --cluster to find the cause, or set spec.network.probes: off and run bootstrap apply to continue without probes",
			session.FormatTime(since), err)
	}
	return nil
}

// IsBackendFailure reports whether an error from Verify concerns pods that a drain can evict. Those
// pods may be pending because this node is cordoned.
func IsBackendFailure(err error) bool {
	var failure probe.PathError
	return errors.As(err, &failure) && failure.Path == member.PathDNS
}
