package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"

	"github.com/mustermetal/muster/pkg/ipc"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/test/lan"
)

// musterContender runs `bootstrap link` with the plan of a control plane that has one Elastic IP.
func (b *bench) musterContender(_ context.Context, r *linkRack) (linkContender, error) {
	for i, s := range r.servers {
		data, err := json.Marshal(plan.Link{
			Version: plan.LinkVersion, Cluster: fmt.Sprintf("%032x", 1), Instance: fmt.Sprintf("%032x", i+1), Node: s.Name, Port: 9765,
			ElasticIPs: []netip.Addr{linkAddress.Addr()}, HealthURL: lan.ReadyURL, HealthCA: s.file("ca.crt"),
		})
		if err := errors.Join(err, os.WriteFile(s.file("link.json"), data, 0o600)); err != nil {
			return linkContender{}, err
		}
	}
	service := ipc.Service{Away: errors.New("bootstrap link is not responding"), MaxAnswer: 1 << 10}
	return linkContender{
		period: linkBeat, nextCheck: nextReadyz,
		start: func(_ context.Context, s *linkServer) error {
			return s.exec(nil, b.agent, "link", "--config", s.file("link.json"), "--socket", s.file("link.sock"))
		},
		// The agent sends the same request before upkeep.
		drain: func(ctx context.Context, s *linkServer, on bool) error {
			return service.Client(s.file("link.sock")).Post(ctx, "/v1/yield", map[string]bool{"yield": on}, nil)
		},
	}, nil
}
