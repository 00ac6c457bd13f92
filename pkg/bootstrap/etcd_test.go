package bootstrap

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/plan"
)

// learn makes a server etcd's learner, if there is none. A member that was taken out
// does not start again with the data that it has.
func (s *testServer) learn(j plan.Join) error {
	w := s.world
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.learner == s, s.promoted:
		return nil
	case w.learner != nil:
		return errors.New("etcdserver: too many learner members in cluster")
	case s.etcdData && !j.EtcdGone:
		return errors.New("the member has been permanently removed from the cluster")
	}
	w.learner, s.etcdData = s, true
	return nil
}

func (s *testServer) EtcdHas(_ context.Context, _ string, address netip.Addr) (bool, error) {
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	s.behind = "" // the answer is the majority's, so its own etcd has heard it
	if l := s.world.learner; l != nil && l.address == address {
		return true, nil
	}
	return slices.ContainsFunc(s.world.etcdVoters(), func(x *testServer) bool { return x.address == address }), nil
}

// etcdVoters are the servers whose etcd votes, living and dead.
func (w *world) etcdVoters() []*testServer {
	all := slices.Clone(w.graves.buried)
	for _, s := range w.servers {
		all = append(all, s)
	}
	all = slices.DeleteFunc(all, func(s *testServer) bool { return !s.promoted })
	slices.SortFunc(all, func(a, b *testServer) int { return strings.Compare(a.inst, b.inst) })
	return all
}

func (s *testServer) EtcdMembers(context.Context) ([]plan.EtcdMember, error) {
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	var out []plan.EtcdMember
	for _, x := range s.world.etcdVoters() {
		m := plan.EtcdMember{ID: uint64(x.address.As4()[3]), Name: x.name, Address: x.address, Answers: x.running && s.reaches(x), Healthy: x.running && !x.isolated() && !s.isolated()}
		if m.Learner = s.behind == x.name; m.Learner && !s.knowsLearner {
			continue
		}
		out = append(out, m)
	}
	if x := s.world.learner; x != nil {
		out = append(out, plan.EtcdMember{ID: uint64(x.address.As4()[3]), Address: x.address, Learner: true})
	}
	return out, nil
}

func (s *testServer) EtcdLearners(ctx context.Context) ([]plan.EtcdMember, error) {
	members, err := s.EtcdMembers(ctx)
	return slices.DeleteFunc(members, func(m plan.EtcdMember) bool { return !m.Learner }), err
}

func (s *testServer) RemoveEtcdMember(_ context.Context, id uint64) error {
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	if x := s.world.learner; x != nil && uint64(x.address.As4()[3]) == id {
		s.world.learner = nil
		s.world.graves.departed = append(s.world.graves.departed, "learner of "+x.name)
	}
	for _, x := range s.world.etcdVoters() {
		if uint64(x.address.As4()[3]) == id {
			x.promoted = false
			s.world.graves.departed = append(s.world.graves.departed, "etcd of "+x.name)
		}
	}
	return nil
}
