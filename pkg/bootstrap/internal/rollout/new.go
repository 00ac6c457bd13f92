package rollout

import (
	"context"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
	"github.com/mustermetal/muster/pkg/member"
)

// Deps are the dependencies of this package.
type Deps struct {
	Revisions seam.Revisions
	Program   seam.Program // nil disables agent upgrades
	Programs  seam.Programs
	Upgrades  seam.Upgrades
	Turns     seam.Turns
	Trials    seam.Trials // nil disables trials
	Host      seam.HostTester
	Gate      *turns.Gate
	Servers   func(context.Context) []member.Status
}

// Components are the components of this package.
type Components struct {
	Spec     *SpecState        // the active and the newest revision
	Follower *SpecFollower     // adopts new revisions
	Host     *HostChecker      // answers the dry run
	Server   *SpecServer       // serves the spec to other servers
	Agent    *AgentUpgrader    // upgrades the agent
	Version  *VersionInstaller // installs Kubernetes before a join
}

// New wires the components.
func New(s *session.Session, d Deps) Components {
	state := newSpecState(d.Trials)
	if d.Revisions != nil {
		running, lag := d.Revisions.Running()
		state.SetActive(running.Revision, lag)
	}
	upgrader := &AgentUpgrader{Session: s, program: d.Program, servers: d.Servers, gate: d.Gate, turns: d.Turns, lastSeen: turns.LastSeen{}}
	return Components{
		Spec:     state,
		Follower: &SpecFollower{Session: s, revisions: d.Revisions, trials: d.Trials, state: state, upgrader: upgrader, informed: make(chan struct{})},
		Host:     &HostChecker{Session: s, trials: d.Trials, host: d.Host},
		Server:   &SpecServer{Session: s, state: state, revisions: d.Revisions, program: d.Program},
		Agent:    upgrader,
		Version:  &VersionInstaller{Session: s, programs: d.Programs, upgrades: d.Upgrades},
	}
}
