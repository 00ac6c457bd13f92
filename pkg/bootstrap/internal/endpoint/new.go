package endpoint

import (
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
)

// Deps are the dependencies for maintaining the cluster-local endpoint.
type Deps struct {
	Host seam.LocalEndpoint
}

// New returns a Follower. It does nothing unless the cluster has a local endpoint.
func New(s *session.Session, d Deps) *Follower {
	return &Follower{Session: s, host: d.Host, enabled: s.Cluster.Spec.Kubernetes.Endpoint.Local && d.Host != nil}
}
