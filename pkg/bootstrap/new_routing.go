package bootstrap

import (
	"context"

	"github.com/mustermetal/muster/pkg/member"
)

// routingDeps are what routes, Elastic IPs and the addresses of Services need.
type routingDeps struct {
	Network  Network
	Firewall Firewall
	Speaker  Speaker
	Health   Health
	Journal  Journal
	Pods     StaticPods
	Services ServiceWatch
	Assigner Assigner
	Servers  func(context.Context) []member.Status
	// EtcdDiverged reports whether this member's data differs from the majority's.
	EtcdDiverged func(context.Context) bool
}

// routingParts are the components of this package.
type routingParts struct {
	network    *hostNetwork
	elasticIPs *elasticIPs
	announcer  *announcer
	services   *serviceFollower
	assigner   *addressAssigner
}

// newRouting wires the components.
func newRouting(s *session, d routingDeps) routingParts {
	a := &announcer{session: s, speaker: d.Speaker, pods: d.Pods, servers: d.Servers, wake: make(chan struct{}, 1), heard: lastHeard{}}
	return routingParts{
		network:    &hostNetwork{session: s, network: d.Network, firewall: d.Firewall, speaker: d.Speaker, journal: d.Journal},
		elasticIPs: &elasticIPs{session: s, network: d.Network, speaker: d.Speaker, announcer: a, health: d.Health, pods: d.Pods, differs: d.EtcdDiverged},
		announcer:  a,
		services:   &serviceFollower{session: s, watch: d.Services, announcer: a, network: d.Network},
		assigner:   &addressAssigner{session: s, assigner: d.Assigner},
	}
}
