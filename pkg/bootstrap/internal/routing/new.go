package routing

import (
	"context"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
	"github.com/mustermetal/muster/pkg/member"
)

// Deps are what routes, Elastic IPs and the addresses of Services need.
type Deps struct {
	Network  seam.Network
	Firewall seam.Firewall
	Speaker  seam.Speaker
	Health   seam.Health
	Journal  seam.Journal
	Pods     seam.StaticPods
	Services seam.ServiceWatch
	Assigner seam.Assigner
	Servers  func(context.Context) []member.Status
	// EtcdDiverged reports whether this member's data differs from the majority's.
	EtcdDiverged func(context.Context) bool
}

// Components are the components of this package.
type Components struct {
	Network    *hostNetwork
	ElasticIPs *elasticIPs
	Announcer  *announcer
	Services   *serviceFollower
	Assigner   *addressAssigner
}

// New wires the components.
func New(s *session.Session, d Deps) Components {
	a := &announcer{Session: s, speaker: d.Speaker, pods: d.Pods, servers: d.Servers, wake: make(chan struct{}, 1), heard: turns.LastSeen{}}
	return Components{
		Network:    &hostNetwork{Session: s, network: d.Network, firewall: d.Firewall, speaker: d.Speaker, journal: d.Journal},
		ElasticIPs: &elasticIPs{Session: s, network: d.Network, speaker: d.Speaker, announcer: a, health: d.Health, pods: d.Pods, differs: d.EtcdDiverged},
		Announcer:  a,
		Services:   &serviceFollower{Session: s, watch: d.Services, announcer: a, network: d.Network},
		Assigner:   &addressAssigner{Session: s, assigner: d.Assigner},
	}
}
