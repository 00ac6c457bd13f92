package membership

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// Each unmet condition blocks the replacement on its own.
func TestReinstalledWaitsFor(t *testing.T) {
	at := func(n byte) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, n}) }
	good := func() reinstalled {
		return reinstalled{
			Old: member.Member{Inst: "a1", Name: "cp2", Address: at(2)}, At: at(2), From: at(2), Absent: 10 * time.Minute,
			Etcd: []plan.EtcdMember{{Name: "cp1", Address: at(1), Healthy: true}, {Name: "cp2", Address: at(2)}, {Name: "cp3", Address: at(3), Healthy: true}},
		}
	}
	for _, c := range []struct {
		name   string
		change func(*reinstalled)
		want   string
	}{
		{"all conditions met", func(*reinstalled) {}, ""},
		{"by the operator", func(s *reinstalled) { s.By = cluster.ReplaceOperator }, "to replace the previous instance, run bootstrap replace cp2 on a control plane"},
		{"reachable", func(s *reinstalled) { s.Reachable = true }, "is still reachable at 10.0.0.2"},
		{"a second too early", func(s *reinstalled) { s.Absent -= time.Second }, "has been unreachable for 10m0s (currently 9m59s); to replace it now, run bootstrap replace cp2"},
		{"a shorter time", func(s *reinstalled) { s.Absent, s.After = 2*time.Minute, 2*time.Minute }, ""},
		{"a longer time", func(s *reinstalled) { s.After = time.Hour }, "for 1h0m0s (currently 10m0s)"},
		{"reports another address", func(s *reinstalled) { s.At = at(9) }, "reports 10.0.0.9 and connects from 10.0.0.2"},
		{"calls from another address", func(s *reinstalled) { s.From = at(9) }, "connects from 10.0.0.9"},
		{"its etcd answers", func(s *reinstalled) { s.Etcd[1].Healthy = true }, "the previous instance's etcd member is still responding"},
		{"another etcd is unhealthy", func(s *reinstalled) { s.Etcd[2].Healthy = false }, "waiting for cp3"},
		{"another is a learner", func(s *reinstalled) { s.Etcd[2].Learner = true }, "waiting for cp3"},
		{"one has not started", func(s *reinstalled) { s.Etcd = append(s.Etcd, plan.EtcdMember{Address: at(4), Learner: true}) }, "waiting for 10.0.0.4"},
		{"its own had not started", func(s *reinstalled) { s.Etcd[1].Name, s.Etcd[1].Learner = "", true }, ""},
		{"a worker", func(s *reinstalled) { s.Etcd = s.Etcd[:1] }, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := good()
			c.change(&s)
			if got := s.waitsFor(); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
				t.Errorf("%q, expected %q", got, c.want)
			}
		})
	}
}
