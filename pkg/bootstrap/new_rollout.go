package bootstrap

import (
	"context"

	"github.com/mustermetal/muster/pkg/member"
)

// rolloutDeps are what following the spec and upgrading the agent need.
type rolloutDeps struct {
	Revisions Revisions
	Program   Program // nil is never upgraded
	Programs  Programs
	Upgrades  Upgrades
	Gate      *gate
	Servers   func(context.Context) []member.Status
}

// rolloutParts are the components of this package.
type rolloutParts struct {
	known    *specWatch
	follower *specFollower
	server   *specServer
	agent    *agentExchange
	version  *joinVersion
}

// newRollout wires the components.
func newRollout(s *session, d rolloutDeps) rolloutParts {
	known := &specWatch{}
	upgrader := &agentExchange{session: s, program: d.Program, servers: d.Servers, gate: d.Gate, heard: lastHeard{}}
	return rolloutParts{
		known:    known,
		follower: &specFollower{session: s, revisions: d.Revisions, known: known, exchange: upgrader},
		server:   &specServer{session: s, known: known, program: d.Program},
		agent:    upgrader,
		version:  &joinVersion{session: s, programs: d.Programs, upgrades: d.Upgrades},
	}
}
