package turns

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

type previewer interface {
	Preview(ctx context.Context, n plan.Node, spec, proposed cluster.Kubernetes) (agent.DriftReply, error)
}

// HostCheckFunc reports what a spec would do to this server's host settings.
type HostCheckFunc func(ctx context.Context, spec string) (agent.HostCheck, error)

// dryRun answers the dry run of a control plane. Unlike the other steps, it also runs on workers.
func (s *Service) dryRun(ctx context.Context, from agent.Caller, r agent.UpkeepRequest) (reply agent.UpkeepReply, err error) {
	// A worker has no directory, and reveals only its kubelet's settings, so gossip is sufficient there.
	allowed := slices.ContainsFunc(s.Fabric.Gossip.Peers(), func(p seam.Peer) bool { return p.Inst == from.Inst && p.ControlPlane })
	if s.IsControlPlane() {
		row, err := s.Directory.Member(ctx, from)
		if err != nil {
			return reply, err
		}
		allowed = row.Role == member.ControlPlane
	}
	if !allowed {
		return reply, fmt.Errorf("only control planes can request a dry run: %w", agent.ErrRefused)
	}
	if r.Step == agent.UpkeepCheckHost {
		reply.Host, err = s.checkHost(ctx, r.Text)
	} else {
		reply.Drift, err = s.drift(ctx, r.Drift)
	}
	return reply, err
}

func (s *Service) drift(ctx context.Context, r agent.DriftRequest) (reply agent.DriftReply, err error) {
	if s.configuration == nil || !s.HasNode() {
		return reply, nil
	}
	var spec, proposed cluster.Kubernetes
	if err := errors.Join(yaml.Unmarshal([]byte(r.Current), &spec), yaml.Unmarshal([]byte(r.Proposed), &proposed)); err != nil {
		return reply, fmt.Errorf("%w: invalid settings: %w", agent.ErrRefused, err)
	}
	return s.configuration.Preview(ctx, s.Self.Node, spec, proposed)
}
