package doctor

import (
	"context"
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

func TestOverloadExplainsOnlyASilentEtcd(t *testing.T) {
	for _, tc := range []struct {
		etcd           member.EtcdStatus
		starved, fails bool
	}{{member.EtcdStatus{}, true, false}, {member.EtcdStatus{}, false, true}, {member.EtcdStatus{Down: true}, true, true}, {member.EtcdStatus{Index: 7}, true, true}} {
		s := Server{Starved: func(...string) bool { return tc.starved }, Agent: func(context.Context) (Told, error) {
			return Told{Servers: []member.Status{{Time: time.Now(), Health: &member.Health{Etcd: &tc.etcd}}}}, nil
		}}
		if got := s.etcd(t.Context()); (got.State == member.CheckFail) != tc.fails {
			t.Errorf("%+v: got %+v", tc, got)
		}
	}
}

func TestTimeoutOfACheckIsNotAProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all, delay := checks, make(chan time.Duration, 1)
		defer func() { checks = all }()
		checks = []check{{"endpoint", outside, func(Server, context.Context) member.Check { time.Sleep(<-delay); return ok("") }}}
		var w Watch
		for _, d := range []time.Duration{0, 2 * limit} {
			delay <- d
			w.Failed(t.Context(), Server{Role: member.Worker}, Ask{})
			time.Sleep(time.Minute)
			if failed := w.Failed(t.Context(), Server{Role: member.Worker}, Ask{}); len(failed) > 0 {
				t.Errorf("after a delay of %v: %+v", d, failed)
			}
			time.Sleep(time.Hour)
		}
	})
}

func TestOverloadExplainsOnlyASlowAPIServer(t *testing.T) {
	for _, tc := range []struct {
		err            error
		starved, fails bool
	}{{errors.New("etcd failed"), true, false}, {errors.New("etcd failed"), false, true}, {syscall.ECONNREFUSED, true, true}} {
		s := Server{
			Root: t.TempDir(), Role: member.ControlPlane,
			APIServer: func(context.Context) error { return tc.err }, Starved: func(...string) bool { return tc.starved },
		}
		if got := s.apiServer(t.Context()); (got.State == member.CheckFail) != tc.fails {
			t.Errorf("%v, starved=%t: got %+v", tc.err, tc.starved, got)
		}
	}
}
