package bootstrap

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/member"
)

// byHand is a node that is in Kubernetes and was never a member.
var byHand = struct {
	name    string
	address netip.Addr
}{"by-hand", netip.MustParseAddr("192.0.2.77")}

// Whoever has the user-data can enrol, and call itself anything. Nobody else loses
// anything by that.
func TestMemberWithABadName(t *testing.T) {
	inCluster(t, 2, 1, func(t *testing.T, w *world, all []string) {
		rows := func() []member.Member {
			rows, err := w.named("cp1").server().Members(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			return rows
		}
		before := rows()
		from := agent.Caller{Inst: strings.Repeat("e", 32), HW: strings.Repeat("f", 32), Address: netip.MustParseAddr("192.0.2.66")}
		for _, name := range []string{"", ".", "..", "=w1", "w1/../cp1", "w1?x", "W1", "w1\n", "\x1b[2J", byHand.name, "w1"} {
			for _, signer := range all[:2] {
				server := w.named(signer).server()
				_, err := server.ClaimRole(t.Context(), from, agent.RoleRequest{Name: name, Address: byHand.address, Joining: true})
				if err == nil || strings.Contains(err.Error(), "\n") || !errors.Is(err, agent.ErrRefused) && name != "w1" {
					t.Errorf("%s let a server be called %q: %v", signer, name, err)
				}
				for _, step := range []agent.LeaveStep{agent.LeaveDrain, agent.LeaveEtcd, agent.LeaveEnd} {
					if _, err := server.Leave(t.Context(), from, agent.LeaveRequest{Step: step}); err == nil {
						t.Errorf("%s did the step %s of a leave for %q", signer, step, name)
					}
				}
				if _, err := server.JoinMaterial(t.Context(), from); err == nil {
					t.Errorf("%s gave %q a token", signer, name)
				}
			}
		}
		from.Address = netip.MustParseAddr("192.0.2.66")
		if _, err := w.named("cp1").server().ClaimRole(t.Context(), from, agent.RoleRequest{Name: "w1", Address: from.Address, Joining: true}); err == nil || !strings.Contains(err.Error(), "already in use") {
			t.Errorf("the name of a member: %v, want the directory's answer", err)
		}
		if diff := cmp.Diff(before, rows(), cmp.Comparer(func(a, b netip.Addr) bool { return a == b })); diff != "" {
			t.Errorf("members (-before +after):\n%s", diff)
		}
		if gone := w.departedNow(); len(gone) > 0 {
			t.Errorf("gone: %q", gone)
		}
		w.formed(time.Minute, all...)
		// From where the node is, its server gets a row.
		from.Address = byHand.address
		if r, err := w.named("cp1").server().ClaimRole(t.Context(), from, agent.RoleRequest{Name: byHand.name, Address: byHand.address, Joining: true}); err != nil || r.Role != member.Worker {
			t.Errorf("the server of the node: %+v, %v", r, err)
		}
	})
}

// A kubelet whose certificate has ended needs a token, wherever its server calls from.
func TestMemberWithTwoNetworksRejoins(t *testing.T) {
	inCluster(t, 1, 1, func(t *testing.T, w *world, _ []string) {
		a := w.named("w1").agent()
		from := agent.Caller{Inst: a.session.Self.Inst, HW: a.session.Self.HW, Address: netip.MustParseAddr("192.0.2.66")}
		if m, err := w.named("cp1").server().JoinMaterial(t.Context(), from); err != nil || m.Token == "" {
			t.Errorf("%+v, %v", m, err)
		}
	})
}

// After a loss of the directory the instance of a node without a record is one that
// anybody can compute. It is nobody's.
func TestUnknownInstanceIsNobody(t *testing.T) {
	inCluster(t, 2, 0, func(t *testing.T, w *world, _ []string) {
		from := agent.Caller{Inst: member.UnknownInst("cp3"), HW: strings.Repeat("f", 32), Address: netip.MustParseAddr("192.0.2.66")}
		w.mu.Lock()
		w.rows = append(w.rows, member.Member{Inst: member.UnknownInst(byHand.name), HW: member.UnknownHW, Name: byHand.name, Address: byHand.address, Role: member.Worker})
		w.rows = append(w.rows, member.Member{Inst: from.Inst, HW: member.UnknownHW, Name: "cp3", Address: netip.MustParseAddr("192.0.2.3"), Role: member.ControlPlane, Phase: member.Ready})
		w.mu.Unlock()
		server := w.named("cp1").server()
		_, keys := server.Authorities(t.Context(), from, agent.AuthoritiesRequest{PublicKey: []byte("key")})
		_, turn := server.AcquireJoin(t.Context(), from)
		_, token := server.JoinMaterial(t.Context(), from)
		_, leave := server.Leave(t.Context(), from, agent.LeaveRequest{Step: agent.LeaveEnd})
		_, place := server.ClaimRole(t.Context(), agent.Caller{Inst: strings.Repeat("e", 32), HW: from.HW, Address: from.Address},
			agent.RoleRequest{Name: byHand.name, Address: byHand.address, Joining: true})
		for what, err := range map[string]error{"a worker's place from elsewhere": place, "the keys of all CAs": keys, "a turn to join": turn, "a token": token, "the end of cp3": leave} {
			if !errors.Is(err, agent.ErrRefused) {
				t.Errorf("%s: %v, want a refusal", what, err)
			}
		}
		if gone := w.departedNow(); len(gone) > 0 {
			t.Errorf("gone: %q", gone)
		}
	})
}

// Who lies in the range of Services makes no cluster, and joins one that has formed.
func TestServersInARange(t *testing.T) {
	inWorld(t, 3, 1, func(t *testing.T, w *world) {
		w.cluster.Spec.Kubernetes.ServiceSubnets = []netip.Prefix{netip.MustParsePrefix("198.18.0.0/16")}
		for _, name := range []string{"cp1", "cp2", "w1"} {
			s := w.named(name)
			s.device.Addresses = append(s.device.Addresses, device.Address{Prefix: netip.MustParsePrefix("198.18.7.9/24")})
			w.boot(name)
		}
		w.pass(time.Minute)
		if st := w.status("cp1"); !strings.Contains(st.Waiting, "this server's network 198.18.7.0/24 overlaps 198.18.0.0/16, the range for Services") {
			t.Errorf("cp1 waits for %q", st.Waiting)
		}
		w.boot("cp3")
		w.formed(10*time.Minute, "cp1", "cp2", "cp3", "w1")
		if inits, _ := w.ledger(); len(inits) != 1 || inits[0] != "cp3" {
			t.Errorf("%v initialised, expected cp3", inits)
		}
	})
}

// The cluster was upgraded since the user-data of the last servers were rendered. They say
// what is wrong, and the control plane among them keeps the turn from nobody.
func TestOldServersAndAnUpgradedCluster(t *testing.T) {
	inWorld(t, 3, 2, func(t *testing.T, w *world) {
		w.cluster.Spec.Kubernetes.Version = "v1.36.3"
		w.boot("cp1", "cp2", "w1", "w2")
		w.mu.Lock()
		w.book.configMaps = map[string]versioned{session.KubeadmConfigMap: {version: 1, data: map[string]string{
			session.KubeadmConfigKey: "apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\nkubernetesVersion: v1.36.8\n"}}}
		w.mu.Unlock()
		w.formed(10*time.Minute, "cp1", "cp2", "w1")
		w.cluster.Spec.Kubernetes.Version = "v1.35.8"
		w.boot("cp3")
		w.pass(time.Minute)
		st := w.named("cp3").agent().session.Board.Read()
		const want = "this server has Kubernetes v1.35.8, but the cluster runs v1.36.8, and a control plane must have the same minor version"
		if st.Phase == member.Ready || !strings.Contains(st.Problem, want) {
			t.Errorf("phase %s, waits for %q, problem %q", st.Phase, st.Waiting, st.Problem)
		}
		if holder := w.holder; holder != "" {
			t.Errorf("%s holds the turn to join", holder)
		}
	})
}
