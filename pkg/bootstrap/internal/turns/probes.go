package turns

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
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

// GatedPaths are the kinds of path that the gate probes. DNS is last, so that it is the reported failure only
// if the others work.
var GatedPaths = []member.Path{member.PathPod, member.PathClusterIP, member.PathKubelet, member.PathDNS}

// VerifyFunc probes one kind of path from and to this server, and returns nil if it works or there is
// nothing to probe.
type VerifyFunc func(ctx context.Context, since time.Time, path member.Path) error

// ProbeGate keeps a turn from ending until the server's data path works again.
type ProbeGate struct {
	session *session.Session
	Probe   VerifyFunc // nil disables the gate
}

// Baseline returns the kinds of path that fail before a task, separated by commas. They need not pass
// after it: a failure that predates the task says nothing about the task, which may even be part of the
// repair.
func (g *ProbeGate) Baseline(ctx context.Context) (exempt string, err error) {
	if g.Probe == nil {
		return "", nil
	}
	var work sync.WaitGroup
	failures := make([]error, len(GatedPaths))
	for i, path := range GatedPaths {
		work.Go(func() { failures[i] = g.awaitPass(ctx, path) })
	}
	if work.Wait(); ctx.Err() != nil {
		return "", ctx.Err()
	}
	var failing []string
	for i, path := range GatedPaths {
		failure := failures[i]
		if path == member.PathDNS { // a drain can move CoreDNS behind the pod path that fails
			failure = cmp.Or(failure, failures[slices.Index(GatedPaths, member.PathPod)])
		}
		if failure != nil {
			g.session.Log.Warn("probes are already failing, so this upkeep turn will not wait for them", "path", path, "error", failure)
			failing = append(failing, string(path))
		}
	}
	return strings.Join(failing, ","), nil
}

func (g *ProbeGate) awaitPass(ctx context.Context, path member.Path) error {
	ctx, cancel := context.WithTimeout(ctx, baselineTimeout)
	defer cancel()
	for since := g.session.Now(); ; {
		if failure := g.Probe(ctx, since, path); failure == nil || session.Sleep(ctx, VerifyInterval) != nil {
			return failure
		}
	}
}

// Verify returns nil if all paths that are not exempt work, and otherwise explains the wait that began
// at since.
func (g *ProbeGate) Verify(ctx context.Context, since time.Time, exempt string) error {
	for _, path := range GatedPaths {
		if g.Probe == nil || slices.Contains(strings.Split(exempt, ","), string(path)) {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, verifyTimeout)
		err := g.Probe(limited, since, path)
		if cancel(); err != nil {
			return fmt.Errorf("waiting for this server's probes to pass (since %s): %w. The rollout is paused until they do. "+
				"Run bootstrap doctor --cluster to find the cause, or set spec.network.probes: off and run bootstrap apply to continue without probes",
				session.FormatTime(since), err)
		}
	}
	return nil
}

// IsBackendFailure reports whether an error from Verify concerns pods that a drain can evict. Those
// pods may be pending because this node is cordoned.
func IsBackendFailure(err error) bool {
	var failure probe.PathError
	return errors.As(err, &failure) && failure.Path == member.PathDNS
}
