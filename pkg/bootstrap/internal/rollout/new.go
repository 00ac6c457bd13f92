package rollout

import (
	"context"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
	"github.com/mustermetal/muster/pkg/member"
)

// Deps are what following the spec and upgrading the agent need.
type Deps struct {
	Revisions seam.Revisions
	Program   seam.Program // nil is never upgraded
	Programs  seam.Programs
	Upgrades  seam.Upgrades
	Gate      *turns.Gate
	Servers   func(context.Context) []member.Status
}

// Components are the components of this package.
type Components struct {
	Spec     *SpecState
	Follower *specFollower
	Server   *specServer
	Agent    *AgentUpgrader
	Version  *VersionInstaller
}

// New wires the components.
func New(s *session.Session, d Deps) Components {
	known := &SpecState{}
	upgrader := &AgentUpgrader{Session: s, program: d.Program, servers: d.Servers, gate: d.Gate, heard: turns.LastSeen{}}
	return Components{
		Spec:     known,
		Follower: &specFollower{Session: s, revisions: d.Revisions, known: known, exchange: upgrader},
		Server:   &specServer{Session: s, known: known, program: d.Program},
		Agent:    upgrader,
		Version:  &VersionInstaller{Session: s, programs: d.Programs, upgrades: d.Upgrades},
	}
}
