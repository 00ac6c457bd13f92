package bootstrap

import (
	"context"
	"errors"
	"fmt"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/status"
	"github.com/mustermetal/muster/pkg/member"
)

// fakeCalls reach the other servers' real handlers.
type fakeCalls struct {
	w    *world
	self *testServer
}

func (c fakeCalls) to(ctx context.Context, p agent.Peer) (*Server, agent.Caller, error) {
	if err := session.Sleep(ctx, c.w.turns.latency()); err != nil {
		return nil, agent.Caller{}, err
	}
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	for _, s := range c.w.servers {
		if s.address == p.Address && s.running && c.self.running && c.self.reaches(s) {
			return s.server(), agent.Caller{Inst: c.self.inst, HW: c.self.state.Hardware.HW, Address: c.self.address}, nil
		}
	}
	return nil, agent.Caller{}, fmt.Errorf("no answer from %s", p.Address)
}

func (c fakeCalls) Fence(ctx context.Context, p agent.Peer, m []byte) ([][]byte, agent.Caller, error) {
	server, from, err := c.to(ctx, p)
	if err != nil {
		return nil, agent.Caller{}, err
	}
	replies, err := server.Fence(ctx, from, m)
	peer := &server.statusHandler.(*status.Reporter).Self
	return replies, agent.Caller{Inst: peer.Inst, HW: peer.HW}, err
}
func (c fakeCalls) Enrol(ctx context.Context, p agent.Peer, r agent.EnrolRequest) (agent.Enrolment, error) {
	return reach(ctx, c, p, func(s *Server, from agent.Caller) (agent.Enrolment, error) { return s.Enrol(ctx, from, r) })
}
func (c fakeCalls) Status(ctx context.Context, p agent.Peer) (member.Status, error) {
	return reach(ctx, c, p, func(s *Server, _ agent.Caller) (member.Status, error) { return c.w.turns.shown(s.Status(ctx)), nil })
}
func (c fakeCalls) Members(ctx context.Context, p agent.Peer) ([]member.Member, error) {
	return reach(ctx, c, p, func(s *Server, _ agent.Caller) ([]member.Member, error) { return s.Members(ctx) })
}
func (c fakeCalls) ClaimRole(ctx context.Context, p agent.Peer, r agent.RoleRequest) (agent.RoleReply, error) {
	return reach(ctx, c, p, func(s *Server, from agent.Caller) (agent.RoleReply, error) {
		from.Key = c.self.key
		return s.ClaimRole(ctx, from, r)
	})
}
func (c fakeCalls) Keys(ctx context.Context, p agent.Peer, r agent.KeysRequest) (agent.KeysReply, error) {
	return reach(ctx, c, p, func(s *Server, from agent.Caller) (agent.KeysReply, error) {
		from.Key = c.self.key
		return s.Keys(ctx, from, r)
	})
}
func (c fakeCalls) ReportPhase(ctx context.Context, p agent.Peer, r agent.PhaseReport) error {
	_, err := reach(ctx, c, p, func(s *Server, from agent.Caller) (int, error) { return 0, s.ReportPhase(ctx, from, r) })
	return err
}
func (c fakeCalls) Authorities(ctx context.Context, p agent.Peer, r agent.AuthoritiesRequest) (agent.AuthoritiesReply, error) {
	r.Encryption = r.Encryption && c.self.name != c.w.book.vault.unaware
	return reach(ctx, c, p, func(s *Server, from agent.Caller) (agent.AuthoritiesReply, error) { return s.Authorities(ctx, from, r) })
}
func (c fakeCalls) AcquireJoin(ctx context.Context, p agent.Peer) (agent.JoinTurn, error) {
	return reach(ctx, c, p, func(s *Server, from agent.Caller) (agent.JoinTurn, error) { return s.AcquireJoin(ctx, from) })
}
func (c fakeCalls) RenewJoin(ctx context.Context, p agent.Peer, t agent.JoinTurn) error {
	_, err := reach(ctx, c, p, func(s *Server, from agent.Caller) (int, error) { return 0, s.RenewJoin(ctx, from, t) })
	return err
}
func (c fakeCalls) ReleaseJoin(ctx context.Context, p agent.Peer, t agent.JoinTurn) error {
	_, err := reach(ctx, c, p, func(s *Server, from agent.Caller) (int, error) { return 0, s.ReleaseJoin(ctx, from, t) })
	return err
}
func (c fakeCalls) JoinMaterial(ctx context.Context, p agent.Peer) (agent.JoinMaterial, error) {
	return reach(ctx, c, p, func(s *Server, from agent.Caller) (agent.JoinMaterial, error) { return s.JoinMaterial(ctx, from) })
}

func (c fakeCalls) Leave(ctx context.Context, p agent.Peer, r agent.LeaveRequest) (agent.LeaveReply, error) {
	c.w.mu.Lock()
	refused, lost := c.w.removed == c.self.inst, c.w.graves.answersLost[r.Step]
	c.w.mu.Unlock()
	if refused {
		return agent.LeaveReply{}, errors.New("remote error: tls: bad certificate")
	}
	return reach(ctx, c, p, func(s *Server, from agent.Caller) (agent.LeaveReply, error) {
		reply, err := s.Leave(ctx, from, r)
		if lost && err == nil {
			err = errors.New("the connection was cut")
		}
		return reply, err
	})
}
func (c fakeCalls) Encryption(ctx context.Context, p agent.Peer, r agent.EncryptionRequest) (agent.EncryptionReply, error) {
	return reach(ctx, c, p, func(s *Server, from agent.Caller) (agent.EncryptionReply, error) { return s.Encryption(ctx, from, r) })
}
func (c fakeCalls) SetEncryption(ctx context.Context, p agent.Peer, r agent.NewEncryption) error {
	_, err := reach(ctx, c, p, func(s *Server, from agent.Caller) (int, error) { return 0, s.SetEncryption(ctx, from, r) })
	return err
}
func (c fakeCalls) Standing(ctx context.Context, p agent.Peer) (agent.Standing, error) {
	return reach(ctx, c, p, func(s *Server, from agent.Caller) (agent.Standing, error) { return s.Standing(ctx, from) })
}

func (c fakeCalls) Spec(ctx context.Context, p agent.Peer, r agent.SpecRequest) (member.Spec, error) {
	return reach(ctx, c, p, func(s *Server, from agent.Caller) (member.Spec, error) { return s.Spec(ctx, from, r) })
}

func reach[A any](ctx context.Context, c fakeCalls, p agent.Peer, do func(*Server, agent.Caller) (A, error)) (A, error) {
	server, from, err := c.to(ctx, p)
	if err != nil {
		var none A
		return none, err
	}
	return do(server, from)
}
