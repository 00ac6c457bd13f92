package bootstrap

import (
	"context"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/services"
)

// fakeAssigner is one of a cluster with one Service.
type fakeAssigner struct{}

func (fakeAssigner) Run(ctx context.Context, _ Self, report func(member.AssigningStatus)) {
	for _, problem := range []string{"", "no API", "no API"} {
		report(member.AssigningStatus{Waiting: 1, Problem: problem})
		if session.Sleep(ctx, time.Minute) != nil {
			return
		}
	}
	<-ctx.Done()
}

func (fakeAssigner) Stranded(_ context.Context, was, is cluster.Network) ([]string, error) {
	web := services.Service{Namespace: "web", Name: "a", Addresses: []netip.Addr{netip.MustParseAddr("147.75.40.9")}}
	return services.RulesOf(was, "").Stranded(services.RulesOf(is, ""), []services.Service{web}), nil
}

// TestPoolsInUseStay: an apply brings addresses for Services, control planes say how it
// stands, and a pool that is in use leaves only once it was retired and nothing uses it.
func TestPoolsInUseStay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := withWorker(t)
		defer w.shutdown()
		if s := w.status("cp1"); s.Assigning != nil {
			t.Errorf("without builtin: %+v", s.Assigning)
		}
		apply := func(pools string) Revision {
			t.Helper()
			r, err := w.apply("cp1", true, nil, "  network: {", "  network: {bgp: {services: builtin}, loadBalancer: {pools: ["+pools+"]}, ")
			if err != nil {
				t.Fatal(err)
			}
			w.pass(6 * time.Minute)
			return r
		}
		if r := apply("{name: a, addresses: [147.75.40.8/29]}"); r.Refused != "" || r.Is != 1 {
			t.Fatalf("%+v", r)
		}
		if s := w.status("cp1"); s.Assigning == nil || s.Assigning.Waiting != 1 || s.Assigning.Problem != "no API" || w.named("cp1").now().Sub(s.Assigning.Since) < 2*time.Minute {
			t.Errorf("the control plane: %+v", s.Assigning)
		}
		if s := w.status("w2"); s.Assigning != nil {
			t.Errorf("the worker: %+v", s.Assigning)
		}
		if r := apply("{name: b, addresses: [147.75.40.16/29]}"); !strings.Contains(r.Refused, "web/a (147.75.40.9)") || r.Is != r.Was {
			t.Errorf("a pool in use goes: %+v", r)
		}
		if r := apply("{name: a, addresses: [147.75.40.8/29], retired: true}, {name: b, addresses: [147.75.40.16/29]}"); r.Refused != "" || r.Is != 2 {
			t.Errorf("it is retired: %+v", r)
		}
		// Without a speaker for Services there can be no pools.
		if r, err := w.apply("cp1", true, nil); err != nil || r.Refused != "" || r.Is != 3 {
			t.Errorf("muster serves no Services any more: %+v, %v", r, err)
		}
	})
}
