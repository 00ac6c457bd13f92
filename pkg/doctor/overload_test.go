package doctor

import (
	"context"
	"errors"
	"syscall"
	"testing"

	"github.com/mustermetal/muster/pkg/member"
)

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
