package routing

import (
	"context"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// Deps are the dependencies for managing routes and Service addresses.
type Deps struct {
	Network  seam.Network
	Firewall seam.Firewall
	Speaker  seam.Speaker
	Link     linkServices
	Journal  seam.Journal
	Pods     seam.StaticPods
	Services seam.ServiceWatch
	Assigner seam.Assigner
	Servers  func(context.Context) []member.Status
}

// linkServices manages the Service addresses that this server may hold on the link.
type linkServices interface {
	// PlannedServices returns the addresses in the stored plan, which may be a previous agent's.
	PlannedServices() []plan.ServiceAddress
	SetServices([]plan.ServiceAddress)
}

// Components are the parts of this package that the agent runs.
type Components struct {
	// Network manages the routes and the firewall.
	Network *HostNetwork
	// Announcer manages the BGP speaker.
	Announcer *Announcer
	// Services selects the Service addresses that this server announces.
	Services *ServiceWatcher
	// Assigner assigns addresses to LoadBalancer Services.
	Assigner *AddressAssigner
}

// New wires the components.
func New(s *session.Session, d Deps) Components {
	s.Board.Update(func(st *member.Status) { st.Network.Supports = []string{cluster.ViaLink, cluster.ViaNodes} })
	a := &Announcer{Session: s, speaker: d.Speaker, pods: d.Pods, servers: d.Servers, wake: make(chan struct{}, 1), lastSeen: turns.LastSeen{}}
	return Components{
		Network:   &HostNetwork{Session: s, network: d.Network, firewall: d.Firewall, speaker: d.Speaker, link: d.Link, journal: d.Journal},
		Announcer: a,
		Services:  &ServiceWatcher{Session: s, watch: d.Services, announcer: a, link: d.Link, network: d.Network},
		Assigner:  &AddressAssigner{Session: s, assigner: d.Assigner},
	}
}
