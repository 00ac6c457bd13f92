package health

import (
	"fmt"
	"time"
)

// How long an API server may go without a 200 while its processes are running. Moving clients resets
// their connections, and on an overloaded server it also moves the overload.
const (
	holdSilent     = 20 * time.Second // then it is slow; holdEtcd applies if only the etcd checks fail
	holdSlow       = time.Minute      // then it is given up
	holdOverloaded = 2 * time.Minute  // replaces holdSilent and holdEtcd
	holdStarved    = 10 * time.Minute // replaces holdSlow
	// holdIdle is how long an unresponsive API server may use no CPU time at all.
	holdIdle = 5 * time.Second
	// maxStep limits what one observation adds to these times, so that a pause of the prober is not
	// held against the API server.
	maxStep = 2 * time.Second
)

// observation is the result of a probe, or the state of one that is still waiting.
type observation struct {
	verdict Verdict
	why     string
	silent  bool // there is no response yet, so verdict does not apply

	// These are set if silent is, or if the verdict is EtcdOnly.
	api, etcd  activity
	overloaded bool
}

// condition is what a sequence of observations says about an API server. It only gets worse until
// the next 200.
type condition int

const (
	unknown condition = iota // the address stays where a previous process left it
	serving
	slow // other control planes should be preferred
	hung // it accepts connections, but does not serve them
	dead
)

// judge tells a slow API server from one that is hung or dead.
type judge struct {
	condition condition
	why       string

	failures, stops int
	waited, idled   time.Duration
	last            time.Time // of the previous observation that was silent or EtcdOnly
	overloaded      bool      // at any time since the last 200
}

func (j *judge) next(o observation, now time.Time) {
	switch {
	case o.silent || o.verdict == EtcdOnly:
		j.wait(o, now)
	case o.verdict == Ready:
		*j = judge{condition: serving}
	case o.verdict == Busy:
		j.failures, j.why = 0, o.why
	default:
		if j.failures, j.why = j.failures+1, o.why; j.failures >= failuresToWithdraw {
			j.condition = dead
		}
	}
}

func (j *judge) wait(o observation, now time.Time) {
	var step time.Duration
	if !j.last.IsZero() {
		step = min(now.Sub(j.last), maxStep)
	}
	j.last, j.waited, j.overloaded = now, j.waited+step, j.overloaded || o.overloaded
	if j.stops++; o.api != stopped {
		j.stops = 0
	}
	if j.idled += step; o.api != idle || !o.silent {
		j.idled = 0
	}
	hold, limit, final, load := holdSilent, holdSlow, hung, ""
	if !o.silent {
		hold, final = holdEtcd, dead
	}
	if j.overloaded {
		hold, limit, load = holdOverloaded, holdStarved, ", and the server is overloaded"
	}
	found, why := unknown, o.why
	switch {
	case j.stops >= failuresToWithdraw:
		found, why = hung, "the API server did not respond: its process is stopped"
	case j.idled >= holdIdle:
		found, why = hung, fmt.Sprintf("the API server did not respond: its process has used no CPU time for %v", holdIdle)
	case !o.silent && j.waited >= holdEtcd && (o.etcd == absent || o.etcd == stopped):
		found, why = dead, fmt.Sprintf("%s: etcd is not running, and there was no successful probe for %v", o.why, holdEtcd)
	case j.waited >= limit:
		found, why = final, fmt.Sprintf("%s: no successful probe for %v%s", o.why, limit, load)
	case j.waited >= hold:
		found, why = slow, fmt.Sprintf("%s: no successful probe for %v%s", o.why, hold, load)
	}
	j.condition, j.why = max(j.condition, found), why
}
