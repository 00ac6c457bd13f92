package bootstrap

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// mistakes records how far bad revisions have spread. world.mu guards it.
type mistakes struct {
	revisions map[string]int      // by mistake: how many revisions contain it
	reached   map[string][]string // by mistake and role: the instances on which it took effect
	forgiven  int                 // servers that were removed, any of which may have halted a rollout
	numbers   []uint64            // of all revisions
	rewound   bool                // a restore has rewound kubeadm's ConfigMaps
}

func (l *life) revisionSaved(number uint64, file cluster.Cluster) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mistakes.revisions == nil {
		l.mistakes.revisions, l.mistakes.reached = map[string]int{}, map[string][]string{}
	}
	for _, m := range allMistakes {
		if m.isIn(file) {
			l.mistakes.revisions[m.name]++
		}
	}
	for _, s := range l.servers {
		if s.kept.Revision > number || s.kept.Revision == number && slices.Contains(l.mistakes.numbers, number) {
			if s.stop != nil && s.journal[StepLeaving] == "" {
				l.t.Errorf("revision numbers repeat: the new revision is %d, and %s has revision %d", number, s.name, s.kept.Revision)
			}
		}
	}
	l.mistakes.numbers = append(l.mistakes.numbers, number)
}

// reach checks that each bad revision reaches at most one server of each role. The world is locked.
func (l *life) reach(m mistake, s *testServer) {
	key := m.name + " " + s.name[:1]
	if m.name == wrongInterface.name && s.name[0] == 'w' || slices.Contains(l.mistakes.reached[key], s.inst) {
		return // workers hold no address, so they do not use the interface
	}
	l.mistakes.reached[key] = append(l.mistakes.reached[key], s.inst)
	if got, revisions := len(l.mistakes.reached[key]), l.mistakes.revisions[m.name]; got > revisions+l.mistakes.forgiven {
		l.t.Errorf("a bad revision spreads: %s is server %d of its role to get the %s, which is in %d revisions", s.name, got, m.name, revisions)
	}
}

func (l *life) agentStarts(s *testServer, c cluster.Cluster) {
	if cut := cuttingFirewall.isIn(c); s.cutOff.Swap(cut) != cut {
		l.gossip()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range allMistakes {
		if m.tried == nil && m.isIn(c) {
			l.reach(m, s)
		}
	}
}

// controlPlaneJoins checks that kubeadm does not get the flags that a restore brought back.
func (l *life) controlPlaneJoins(s *testServer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, other := range l.servers {
		done, published := other.upkept.configuration, l.named("cp1").upkept.published
		if l.mistakes.rewound && other.promoted && done.Stage == plan.ReconfigureDone && published < done.Revision {
			l.t.Errorf("%s joins with the configuration of revision %d, but %s has that of revision %d", s.name, published, other.name, done.Revision)
		}
	}
	l.mistakes.rewound = false
}

// controlPlanesOut counts the control planes that muster has taken out of service or broken.
func (l *life) controlPlanesOut() (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.servers {
		u := s.upkept
		busy := u.turn.Begun && (u.last.Stage == plan.UpgradeKubeadm || u.configuration.Active())
		if s.promoted && s.running && (busy || s.cutOff.Load() || s.notReady || s.link.plan != nil && s.link.plan.Interface == missingInterface) {
			n++
		}
	}
	return n
}

// checkRules checks what must hold at every moment.
func (l *life) checkRules() {
	if n := l.controlPlanesOut(); n > 1 {
		l.t.Errorf("etcd's quorum is at risk: muster has taken %d control planes out of service", n)
	}
	settled := time.Since(l.calm) > 3*time.Minute && l.allControlPlanesJoined()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.book.vault.look(l.world) // every API server can read every Secret
	for _, s := range l.servers {
		for _, m := range allMistakes {
			if m.tried != nil && m.tried(s.upkept) {
				l.reach(m, s)
			}
		}
		for _, plane := range l.servers {
			kubelet, _ := plan.ParseVersion(s.upkept.version)
			apiServer, _ := plan.ParseVersion(plane.upkept.version)
			if plane.journal["join"]+plane.journal["init"] != "" && plane.promoted && s.name[0] == 'w' && s.nodeCA != "" && kubelet.Minor > apiServer.Minor {
				l.t.Errorf("version skew: %s runs %s, and the API server on %s runs %s", s.name, s.upkept.version, plane.name, plane.upkept.version)
			}
		}
	}
	if settled && !l.endpointAnswers() {
		l.t.Errorf("no control plane serves the %s endpoint", l.endpoint)
	}
}

// endpointAnswers needs a locked world.
func (l *life) endpointAnswers() bool {
	for _, s := range l.servers {
		serves := map[string]bool{
			"bgp":   len(s.addresses) > 0,
			"link":  s.fitFor(netip.MustParseAddr("203.0.113.10")),
			"local": slices.Contains(l.named("w1").localEndpoint.read().plan.ControlPlanes, s.address) || l.named("w1").nodeCA == "",
		}
		if s.promoted && s.healthy && !s.isolated() && serves[l.endpoint] {
			return true
		}
	}
	return false
}

// differences lists what the servers run that the operator's file does not say.
func (l *life) differences() (err error) {
	want := l.file.Spec
	for _, name := range l.members() {
		s := l.named(name)
		u, runs := fakeUpkeep{s}.get(), s.agent().Cluster.Spec
		compare := func(what string, got, want any) {
			if fmt.Sprint(got) != fmt.Sprint(want) {
				err = errors.Join(err, fmt.Errorf("%s: %s is %v, expected %v", name, what, got, want))
			}
		}
		compare("the revision", l.kept(name).Revision, l.revision)
		compare("Kubernetes", u.version, want.Kubernetes.Version)
		compare("containerd's configuration", runs.Containerd, want.Containerd)
		compare("the proxy", runs.Proxy.HTTPS, want.Proxy.HTTPS)
		compare("the firewall", runs.Network.Firewall.Trusted, want.Network.Firewall.Trusted)
		compare("the kubelet's configuration", u.configured.Kubelet, want.Kubernetes.Kubelet)
		if name[0] == 'c' {
			compare("the API server's configuration", u.configured.APIServer.ExtraArgs, want.Kubernetes.APIServer.ExtraArgs)
		}
		if pins := s.agent().Cluster.Runtime; len(pins) > 0 {
			compare("runc", cmp.Or(u.runc.version, "v1.5.3"), pins[0].Version)
		}
	}
	return err
}

// complaints returns everything in status that says that the cluster is not finished and healthy.
func (l *life) complaints() (text string) {
	for _, name := range l.members() {
		s := l.server(name).Status(l.t.Context())
		if u := s.Upkeep; s.Phase != member.Ready || s.Problem+s.Spec.Lag+u.Kubelet+u.Detail != u.Kubelet || u.Task != "" || u.Kubelet == "" || s.Spec.Revision < s.Spec.Newest {
			text += fmt.Sprintf("%s: %s %s; %s; %+v; %s %s %s\n", name, s.Phase, s.Waiting, s.Problem, s.Spec, u.Task, u.State, u.Detail)
		}
	}
	return text
}

func (l *life) checkDifferencesAreReported() {
	// After a restore on a new server, the operator knows that the cluster has the snapshot's file.
	if l.mistakes.numbers == nil || l.kept("cp1").Revision < l.revision {
		return
	}
	for end := time.Now().Add(2 * time.Minute); l.differences() != nil && l.complaints() == ""; l.live(15 * time.Second) {
		if time.Now().After(end) {
			l.t.Fatalf("status reports nothing, although:\n%v", l.differences())
		}
	}
}

// needsOperator reports whether status asks for another apply.
func (l *life) needsOperator() bool {
	return slices.ContainsFunc(l.members(), func(name string) bool {
		s := l.server(name).Status(l.t.Context())
		return s.Spec.Newest >= l.revision && s.Time.Sub(l.applied) > 2*time.Minute && (s.Upkeep.State == member.UpkeepRolledBack || strings.Contains(s.Problem, "apply "))
	})
}
