package doctor

import (
	"context"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

func TestProbes(t *testing.T) {
	works, skipped := member.Probe{Path: member.PathDNS}, member.Probe{Path: member.PathPod, Skipped: true}
	lost := member.Probe{Path: member.PathPod, To: "w2", Failure: member.RequestLost, Only: member.OnlyLarge}
	for _, c := range []struct {
		probes      *member.Probes
		state, text string
	}{
		{nil, "ok", "not checked: the agent reports no probes"},
		{&member.Probes{State: member.ProbesStarting}, "ok", "not checked"},
		{&member.Probes{State: member.ProbesOff}, "warn", "probes are disabled"},
		{&member.Probes{State: member.ProbesNoPod, Detail: "no addresses left"}, "fail", "no addresses left"},
		{&member.Probes{State: member.ProbesRunning, Results: []member.Probe{works, works, skipped}}, "ok", "all 2 recent probes"},
		{&member.Probes{State: member.ProbesRunning, Results: []member.Probe{works, lost}}, "fail", "pod probe to w2 (request-lost, large-packets)"},
	} {
		s := Server{Agent: func(context.Context) (Told, error) {
			return Told{Servers: []member.Status{{Time: time.Now(), Health: &member.Health{Probes: c.probes}}}}, nil
		}}
		want(t, s.probes(t.Context()), c.state, c.text)
	}
}
