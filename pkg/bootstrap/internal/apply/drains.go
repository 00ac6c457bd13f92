package apply

import (
	"github.com/mustermetal/muster/pkg/bootstrap/internal/membership"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// drainedBy returns the nodes that are drained as a result of a new revision.
func drainedBy(was, is cluster.Spec, upgrade bool, rows []member.Member) (nodes []string) {
	if len(rows) < 2 {
		return nil
	}
	reboots := is.Upkeep.Reboots == cluster.RebootsRequired && was.Upkeep.Reboots != cluster.RebootsRequired
	if reboots || upgrade && is.Servers.Workloads == cluster.WorkloadsAll {
		nodes = session.MemberNames(rows, member.ControlPlane)
	} else {
		nodes = session.MemberNames(membership.SurplusControlPlanes(rows, is.Servers.ControlPlanes), member.ControlPlane)
	}
	if reboots || upgrade {
		nodes = append(nodes, session.MemberNames(rows, member.Worker)...)
	}
	return nodes
}
