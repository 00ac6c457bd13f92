package health

import (
	"context"
	"net/http"
	"syscall"
	"testing"
	"time"
)

func TestJudge(t *testing.T) {
	const never = time.Duration(-1)
	for name, tc := range map[string]struct {
		o             observation
		slow, givenUp time.Duration
	}{
		"refused":                  {observation{}, never, probePeriod},
		"stopped":                  {observation{silent: true, api: stopped, overloaded: true}, never, probePeriod},
		"frozen":                   {observation{silent: true, api: idle, overloaded: true}, never, 5 * time.Second},
		"busy":                     {observation{silent: true, api: working}, 20 * time.Second, time.Minute},
		"process not visible":      {observation{silent: true}, 20 * time.Second, time.Minute},
		"starved":                  {observation{silent: true, api: working, overloaded: true}, 2 * time.Minute, 10 * time.Minute},
		"etcd is not running":      {observation{verdict: EtcdOnly, api: working, overloaded: true}, never, 10 * time.Second},
		"etcd has no leader":       {observation{verdict: EtcdOnly, api: idle, etcd: working}, 10 * time.Second, time.Minute},
		"etcd is starved":          {observation{verdict: EtcdOnly, api: working, etcd: working, overloaded: true}, 2 * time.Minute, 10 * time.Minute},
		"stopped during an outage": {observation{verdict: EtcdOnly, api: stopped, etcd: working}, never, probePeriod},
		"the only control plane":   {observation{verdict: Busy}, never, never},
	} {
		j, start, slowAt, givenUp := judge{condition: serving}, time.Unix(1, 0), never, never
		for at := time.Duration(0); at < time.Hour && givenUp == never; at += probePeriod {
			if j.next(tc.o, start.Add(at)); j.condition > slow {
				givenUp = at
			} else if j.condition == slow && slowAt == never {
				slowAt = at
			}
		}
		if slowAt != tc.slow || givenUp != tc.givenUp {
			t.Errorf("%s: slow after %v and given up after %v, want %v and %v", name, slowAt, givenUp, tc.slow, tc.givenUp)
		}
		if j.next(observation{verdict: Ready}, start.Add(time.Hour)); j != (judge{condition: serving}) {
			t.Errorf("%s: %+v after a 200", name, j)
		}
	}
}

func TestPauseOfTheProberDoesNotCount(t *testing.T) {
	j := judge{condition: serving}
	for _, second := range []int64{1, 3600} {
		j.next(observation{silent: true, api: idle}, time.Unix(second, 0))
	}
	if j.condition != serving {
		t.Errorf("condition %d: %s", j.condition, j.why)
	}
}

func TestExceedsCPUs(t *testing.T) {
	for loadavg, want := range map[string]bool{"": false, "3.10 90.0 90.0 2/900 1": false, "1.0 1.0 1.0 20/900 1": false, "40.2 9.0 3.0 1/900 1": true, "1.0 1.0 1.0 60/900 1": true} {
		if exceedsCPUs(loadavg, 2) != want {
			t.Errorf("%q on two CPUs: want overloaded=%t", loadavg, want)
		}
	}
}

func TestSlowKubeProxyKeepsTheAddress(t *testing.T) {
	for _, tc := range []struct {
		err   error
		after time.Duration
		open  bool
	}{{context.DeadlineExceeded, 4 * time.Minute, true}, {context.DeadlineExceeded, 5 * time.Minute, false}, {syscall.ECONNREFUSED, 30 * time.Second, false}} {
		var g podGate
		start := time.Unix(1, 0)
		g.next(answer{status: http.StatusOK}, start)
		if g.next(answer{err: tc.err}, start.Add(tc.after)); g.open != tc.open {
			t.Errorf("%v for %v: open=%t", tc.err, tc.after, g.open)
		}
	}
}
