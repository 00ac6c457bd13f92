package bootstrap

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// What testServer is to the flow as Kubernetes.

func (s *testServer) EnsureAuthorities(void []string) (string, error) {
	s.ownCAs++
	if slices.Contains(void, s.caHash()) {
		s.ca = makeTestCA()
	}
	return s.caHash(), nil
}
func (s *testServer) Keep(pinned string) error {
	if s.agentCA != "" && s.agentCA != pinned {
		s.enrolled.Store(false)
		s.signs.Store(false)
	}
	return nil
}
func (s *testServer) SetStaticPod(manifest string, content []byte) error {
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	if s.pods == nil {
		s.pods = map[string]string{}
	}
	delete(s.pods, manifest)
	if content != nil {
		s.pods[manifest] = string(content)
	}
	return nil
}
func (s *testServer) NodeCA() string {
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	return s.nodeCA
}
func (s *testServer) StandDown(context.Context) error {
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	s.down.Store(true)
	return nil
}
func (s *testServer) caHash() string {
	hash, err := plan.CAHash(s.ca)
	if err != nil {
		s.world.t.Fatal(err)
	}
	return hash
}
func (s *testServer) Authorities() ([]byte, error) { return s.ca, nil }
func (s *testServer) AdoptAuthorities(bundle []byte, pinned string) error {
	if err := plan.PinnedCA(bundle, pinned); err != nil {
		return err
	}
	s.ca = bundle
	return nil
}
func (s *testServer) CA() ([]byte, error) { return s.ca, nil }
func (s *testServer) Init(ctx context.Context, _ plan.Node) error {
	s.world.mu.Lock()
	state, stands := s.state, s.stands
	s.world.mu.Unlock()
	if err := CheckInit(Traces{State: &state, SpecID: s.world.cluster.Spec.ID, CAHash: s.caHash(), Stands: stands, StandsEpoch: s.standsEpoch, InitStarted: true}); err != nil {
		s.world.t.Errorf("kubeadm init on %s: %v", s.name, err)
		return err
	}
	s.world.mu.Lock()
	s.nodeCA = s.caHash()
	s.world.mu.Unlock()
	if s.initFails > 0 {
		s.initFails--
		return errors.New("kubeadm init failed")
	}
	if s.initBlocks != nil {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-s.initBlocks:
		}
	}
	if err := session.Sleep(ctx, 10*time.Second); err != nil {
		return err
	}
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	s.world.inits = append(s.world.inits, s.name)
	s.world.encryptFirst(s)
	s.journal["init"] = "done"
	s.promoted = true
	s.setHealthy(true)
	return nil
}

func (s *testServer) setHealthy(ok bool) {
	s.healthy = ok
	s.health <- ok
}

func (s *testServer) Join(ctx context.Context, _ plan.Node, j plan.Join) error {
	if onLo, _ := s.Addresses(); len(onLo) > 0 {
		s.world.t.Errorf("%s joins with Elastic IPs on lo: it would dial itself", s.name)
	}
	if s.joinNever {
		return Permanent(errors.New("a node that muster did not make"))
	}
	if j.ControlPlane {
		if s.world.onJoin != nil {
			s.world.onJoin(s)
		}
		if err := s.mayJoin(); err != nil {
			return err
		}
		if err := s.joinEtcd(ctx, j); err != nil {
			return err
		}
	}
	if err := session.Sleep(ctx, 5*time.Second); err != nil {
		return err
	}
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	s.world.joins = append(s.world.joins, s.name)
	s.journal["join"] = "done"
	s.joinedWith = j
	s.nodeCA = s.caHash()
	if !j.ControlPlane {
		s.nodeCA, _ = plan.CAHash(j.CA)
	}
	if j.ControlPlane {
		s.setHealthy(true)
		s.world.book.vault.join(s, j.Encryption)
	}
	return nil
}

func (s *testServer) JoinUnderway(context.Context) (bool, error) {
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	return s.outlived, nil
}

// mayJoin looks whose turn it is, and takes it away when the join shall fail.
func (s *testServer) mayJoin() error {
	w := s.world
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.holder != s.inst {
		w.t.Errorf("%s joins though it is the turn of %q", s.name, w.holder)
	}
	if s.joinFails == 0 {
		return nil
	}
	s.joinFails--
	w.holder, w.token = "another", w.token+1
	return errors.New("kubeadm join failed")
}

// joinEtcd is the part of a join in which etcd has a learner and takes no second.
func (s *testServer) joinEtcd(ctx context.Context, j plan.Join) error {
	if err := s.learn(j); err != nil {
		return err
	}
	err := session.Sleep(ctx, 3*time.Second)
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	if err == nil && s.world.learner != s && !s.promoted {
		return errors.New("the member was taken out while it learned")
	}
	if err == nil && s.world.learner == s {
		s.promoted, s.world.learner = true, nil
	}
	return err
}

func (s *testServer) Votes(ctx context.Context) (bool, error) { return s.Promoted(ctx, s.name) }

func (s *testServer) Promoted(_ context.Context, node string) (bool, error) {
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	return s.world.named(node).promoted, nil
}

func (s *testServer) Initialised() bool { return s.Done("init") }
func (s *testServer) Joined() bool      { return s.Done("join") }
func (s *testServer) Resume(context.Context) error {
	s.resumed++
	if s.name[0] == 'c' {
		s.world.mu.Lock()
		defer s.world.mu.Unlock()
		s.setHealthy(true)
	}
	return nil
}
func (s *testServer) Healthy(context.Context) error {
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	if !s.healthy || s.isolated() {
		return errors.New("connection refused")
	}
	return nil
}
func (s *testServer) NodeState(_ context.Context, name string) (plan.NodeState, error) {
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	if s.isolated() {
		return plan.NodeState{}, errors.New("no route to host")
	}
	if s.nodeDeleted {
		return plan.NodeState{Missing: true}, nil
	}
	return plan.NodeState{Ready: !s.notReady, EtcdFull: s.etcdFull, Cordoned: s.upkept.cordoned || slices.Contains(s.world.graves.departed, "cordon "+name)}, nil
}

func (s *testServer) JoinToken(_ context.Context, node string) (string, error) {
	if node == "" {
		return "", errors.New("a token for nobody")
	}
	return "abcdef.0123456789abcdef", nil
}

func (s *testServer) ApproveJoins(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }

func (s *testServer) NodeAt(_ context.Context, node string) (netip.Addr, error) {
	if node == byHand.name {
		return byHand.address, nil
	}
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	for _, x := range s.world.servers {
		if x.name == node && (x.journal["join"] == "done" || x.journal["init"] == "done") {
			return x.address, nil
		}
	}
	return netip.Addr{}, nil
}

// Return is what the kubelet and kubeadm's labels come to in memory.
func (s *testServer) Return(_ context.Context, n plan.Node, controlPlane bool) error {
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	role := member.Worker
	if controlPlane {
		role = member.ControlPlane
	}
	s.nodeDeleted, s.returned = false, append(s.returned, n.Name+" "+string(role))
	return nil
}

func (s *testServer) DeleteNode(_ context.Context, name string) error {
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	s.world.graves.departed = append(s.world.graves.departed, "node "+name)
	return nil
}

func (s *testServer) Cordon(_ context.Context, node string) error {
	return s.world.note("cordon " + node)
}

func (s *testServer) Pods(_ context.Context, node string) ([]plan.Pod, error) {
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	return slices.Clone(s.world.graves.pods[node]), nil
}

// Evict refuses a pod named "held". A pod with finalizers stays, terminating. One that tolerates
// the cordon is replaced on the same node, with a "+" added to its UID.
func (s *testServer) Evict(_ context.Context, p plan.Pod) error {
	w := s.world
	w.mu.Lock()
	defer w.mu.Unlock()
	if p.Name == "held" {
		return errors.New("the disruption budget web needs 2 healthy pods and has 2 currently")
	}
	for node, pods := range w.graves.pods {
		switch i := slices.IndexFunc(pods, func(x plan.Pod) bool { return x.String() == p.String() && x.UID == p.UID }); {
		case i < 0:
		case p.Finalizers != "":
			pods[i].Terminating, pods[i].Deleted = true, time.Now()
		case p.ToleratesCordon:
			pods[i].UID, pods[i].Created = p.UID+"+", time.Now()
		default:
			w.graves.pods[node] = slices.Delete(pods, i, i+1)
		}
	}
	return nil
}

func (s *testServer) EndKubeVIP(context.Context) error { return nil }

func (s *testServer) Reset(context.Context) error {
	s.world.mu.Lock()
	s.healthy, s.nodeCA = false, ""
	s.world.mu.Unlock()
	return s.world.note("kubeadm reset of " + s.name)
}
