package upkeep

import (
	"context"
	"fmt"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
	"github.com/mustermetal/muster/pkg/member"
)

// baseline reports whether the turn will wait for the probes, and for which it will not.
func (s *Scheduler) baseline(ctx context.Context, t member.Task) (verify bool, exempt string, err error) {
	if !t.Traits().Probed || s.gate.Probes.Probe == nil {
		return false, "", nil
	}
	s.status.setDetail("probing the data path before starting")
	exempt, err = s.gate.Probes.Baseline(ctx)
	return true, exempt, err
}

// awaitProbes waits until the data path works. The node stays cordoned, unless the cordon may be what
// keeps the probes from passing.
func (s *Scheduler) awaitProbes(ctx context.Context, outcome, exempt string) error {
	s.status.setDetail(outcome + "; probing the data path")
	since, cordoned := s.Now(), true
	return s.await(ctx, outcome, func(ctx context.Context) error {
		failure := s.gate.Probes.Verify(ctx, since, exempt)
		if cordoned && turns.IsBackendFailure(failure) {
			if err := s.uncordon(ctx); err != nil {
				return fmt.Errorf("%w; %w", err, failure)
			}
			cordoned = false
		}
		return failure
	})
}
