package probe

import (
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// Patient extends a wait for a process, up to six times, while this server is short of CPU time.
// pressure is the percentage of recent time in which tasks waited for a CPU.
func Patient(wait time.Duration, pressure float64) time.Duration {
	return time.Duration(float64(wait) * (1 + min(max(pressure-60, 0), 40)/8))
}

// Grace is how long after the start of a probe pod a path may fail if it has never worked.
func Grace(path member.Path, pressure float64) time.Duration {
	if path == member.PathPod {
		return Patient(30*time.Second, pressure) // for the routes to a new node
	}
	return Patient(90*time.Second, pressure) // for kube-proxy and CoreDNS, whose images may need a download
}

// PodState tracks the state of this server's probe pod.
type PodState struct {
	State member.ProbesState
	Since time.Time
	// Lost is set while a pod is missing that was running before, with no reason to stop.
	Lost    bool
	missing time.Time // since when the pod is expected but not running
}

// Observe records whether the pod is expected to work, and whether it is running.
func (s *PodState) Observe(now time.Time, expected, running bool, pressure float64) {
	next := member.ProbesStarting
	switch {
	case !expected:
		s.missing, s.Lost = time.Time{}, false
	case running:
		next, s.missing, s.Lost = member.ProbesRunning, time.Time{}, false
	default:
		if s.missing.IsZero() {
			s.missing, s.Lost = now, s.State == member.ProbesRunning
		}
		wait := 90 * time.Second
		if s.Lost {
			wait = 10 * time.Second // in addition to the part of a round in which nobody noticed
		}
		if s.State == member.ProbesNoPod || now.Sub(s.missing) >= Patient(wait, pressure) {
			next = member.ProbesNoPod
		}
	}
	if next != s.State {
		s.State, s.Since = next, now
	}
}
