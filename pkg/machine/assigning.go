package machine

import (
	"context"
	"log/slog"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/loadbalancer"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/services"
)

// assigner gives addresses to Services through the API server of this control plane.
type assigner struct {
	spec       cluster.Spec
	kubernetes *loadbalancer.Kubernetes
	log        *slog.Logger
}

func newAssigner(spec cluster.Spec, log *slog.Logger) assigner {
	return assigner{spec: spec, kubernetes: &loadbalancer.Kubernetes{Open: openAdminAPI, Now: time.Now}, log: log}
}

func (a assigner) Run(ctx context.Context, self bootstrap.Self, report func(member.AssigningStatus)) {
	a.RunWithNodes(ctx, self, nil, report)
}

func (a assigner) RunWithNodes(ctx context.Context, self bootstrap.Self, addresses func(context.Context, []services.Node) ([]services.Node, error), report func(member.AssigningStatus)) {
	w := loadbalancer.Assigner{Cluster: a.kubernetes, Rules: services.AssignerRules(a.spec.Network, self.Device.Platform), Now: time.Now, Log: a.log}
	if addresses != nil {
		w.Nodes, w.Rules.Reserved = &loadbalancer.Nodes{Kubernetes: a.kubernetes, Addresses: addresses}, services.ReservedPorts(a.spec)
	}
	w.Run(ctx, func(s loadbalancer.State) {
		status := member.AssigningStatus{Waiting: s.Waiting}
		if s.Problem != nil {
			status.Failing, status.Problem = true, s.Problem.Error()
		}
		report(status)
	})
}

func (a assigner) Stranded(ctx context.Context, was, is cluster.Network) ([]string, error) {
	all, err := a.kubernetes.Services(ctx)
	if err != nil {
		return nil, err
	}
	return services.StrandedBy(was, is, all), nil
}
