package doctor

import (
	"context"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/internal/enforcer"
)

func enforcerHas(listening, rules bool, err error) setup {
	return func(_ *testing.T, s *Server) {
		s.Cluster.Spec.Network.PodNetwork, s.Cluster.Spec.Network.NetworkPolicy.Enforce = cluster.PodNetworkFlannel, true
		s.Enforcer = func(context.Context) (enforcer.State, error) {
			return enforcer.State{Listening: listening, Rules: rules}, err
		}
	}
}

func enforcerIsStuck(t *testing.T, s *Server) {
	enforcerHas(true, true, nil)(t, s)
	s.Enforcer = func(context.Context) (enforcer.State, error) {
		return enforcer.State{Listening: true, Rules: true, Stuck: true}, nil
	}
}
