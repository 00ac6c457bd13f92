package turns

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/plan"
)

// Safety holds the facts that a server checks just before a disruptive step.
type Safety struct {
	Spec cluster.Spec
	Now  time.Time
	Self netip.Addr
	Etcd []plan.EtcdMember // nil on a worker
	Disk error             // why the step does not fit on the disk
}

// Why returns the reason why the step must not begin, or "" if it may.
func (s Safety) Why() string {
	if why := Closed(s.Spec.Upkeep, s.Now); why != "" {
		return why
	}
	if why := s.quorum(); why != "" {
		return why
	}
	if s.Disk != nil {
		return s.Disk.Error()
	}
	return ""
}

// quorum requires that etcd keeps its quorum without this server. A cluster that is configured with one
// control plane accepts the outage.
func (s Safety) quorum() string {
	voters, others := 0, 0
	for _, m := range s.Etcd {
		if m.Learner {
			continue
		}
		if voters++; m.Healthy && m.Address != s.Self {
			others++
		}
	}
	majority := voters/2 + 1
	if s.Etcd == nil || others >= majority || voters == 1 && s.Spec.Servers.ControlPlanes == 1 {
		return ""
	}
	return fmt.Sprintf("etcd would lose quorum without this server: it needs %d of its %d voters (other healthy voters: %d); repair or add a control plane",
		majority, voters, others)
}

// Closed returns the reason why the maintenance window is closed at the given time, or "" if it is open.
func Closed(u cluster.Upkeep, now time.Time) string {
	if u.Paused {
		return "upkeep is paused by spec.upkeep.paused in the cluster file"
	}
	open, next, err := u.Opens(now)
	switch {
	case err != nil:
		return "spec.upkeep.window: " + err.Error()
	case !open:
		return "the maintenance window opens at " + next.UTC().Format("2006-01-02 15:04 UTC")
	}
	return ""
}
