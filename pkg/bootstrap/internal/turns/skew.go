package turns

import (
	"fmt"

	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// precondition returns what must be true of the cluster before a request is even queued, or "". It looks
// only at what the servers run, so it holds whichever tasks they have.
func (r Request) precondition(servers []Server) string {
	if !r.Task.IsRollout() {
		return ""
	}
	var newest uint64
	for i := range servers {
		p := &servers[i]
		if p.ControlPlane && !p.Unreachable {
			newest = max(newest, p.Spec.Newest)
		}
		if why := r.skew(p); why != "" && p.Inst != r.Self.Inst {
			return why
		}
	}
	switch wanted := max(r.Revision, r.Self.Spec.Revision); {
	case wanted < newest:
		return fmt.Sprintf("waiting for spec revision %d to reach this server", newest)
	case r.Revision > newest:
		return fmt.Sprintf("no control plane has spec revision %d; if etcd was restored, apply the intended cluster file again", r.Revision)
	}
	return ""
}

// skew applies Kubernetes' version skew policy to an upgrade of the requester, with respect to one server.
func (r Request) skew(p *Server) string {
	target, known := plan.ParseVersion(r.Ordered)
	if r.Task != member.TaskUpgrade || !known {
		return ""
	}
	apiServer, serves := plan.ParseVersion(p.Upkeep.APIServer)
	kubelet, runs := plan.ParseVersion(p.Upkeep.Kubelet)
	switch serves = serves && p.ControlPlane; {
	case serves && !r.Self.ControlPlane && apiServer.Compare(target) < 0:
		return fmt.Sprintf("waiting for the API server on %s, which still runs %s", p.Name, p.Upkeep.APIServer)
	case serves && target.Minor-apiServer.Minor > 1:
		return fmt.Sprintf("the API server on %s runs %s, and API servers can differ by one minor version at most; upgrade to the version in between first", p.Name, p.Upkeep.APIServer)
	case runs && r.Self.ControlPlane && !p.Unreachable && target.Minor-kubelet.Minor > plan.KubeletSkew:
		return fmt.Sprintf("the kubelet on %s runs %s, and can be at most %d minor versions behind the API server; reinstall or remove that server", p.Name, p.Upkeep.Kubelet, plan.KubeletSkew)
	}
	return ""
}

// awaitsUpgrade reports whether a control plane runs an older version than its spec orders.
func (s *Server) awaitsUpgrade() bool {
	runs, known := plan.ParseVersion(s.Upkeep.APIServer)
	ordered, _ := plan.ParseVersion(s.Upkeep.Ordered)
	return s.ControlPlane && known && runs.Compare(ordered) < 0
}
