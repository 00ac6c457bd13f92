package bootstrap

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

var noNFTables = member.FirewallStatus{State: member.FirewallFailed, Reason: "the kernel lacks nf_tables"}

// failFirewall makes a server's firewall report a failure. The zero value repairs it.
func (w *world) failFirewall(name string, failure member.FirewallStatus) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.named(name).firewall = failure
}

// expectNoKubeadm checks that a server has not run kubeadm, and that its status says why.
func (w *world) expectNoKubeadm(name string, texts ...string) {
	w.t.Helper()
	if inits, joins := w.ledger(); slices.Contains(inits, name) || slices.Contains(joins, name) {
		w.t.Errorf("%s ran kubeadm without its firewall: init %v, join %v", name, inits, joins)
	}
	status := w.status(name)
	for _, text := range append(texts, "kubeadm will not start without the firewall", noNFTables.Reason) {
		if !strings.Contains(status.Waiting+status.Problem, text) {
			w.t.Errorf("%s is waiting for %q with problem %q, want %q", name, status.Waiting, status.Problem, text)
		}
	}
}

// TestServerWithoutFirewallDoesNotBlockOthers includes cp1, which would otherwise lead.
func TestServerWithoutFirewallDoesNotBlockOthers(t *testing.T) {
	all := []string{"cp1", "cp2", "cp3", "w1"}
	for _, name := range []string{"cp1", "cp2", "w1"} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 3, 1, func(t *testing.T, w *world) {
				w.cluster.Spec.Network.Firewall.Mode = cluster.FirewallOn
				w.failFirewall(name, noNFTables)
				w.boot(all...)
				others := slices.DeleteFunc(slices.Clone(all), func(n string) bool { return n == name })
				w.formed(100*time.Second, others...) // an unfit leader abdicates only after two minutes
				if d := w.status(name).Decree; d.Epoch != 0 || d.LeaderName == name {
					t.Errorf("%s was elected: %+v", name, d)
				}
				w.pass(time.Minute)
				w.expectNoKubeadm(name, "bootstrap apply")

				w.failFirewall(name, member.FirewallStatus{})
				w.formed(2*time.Minute, all...)
				if s := w.status(name); s.Problem != "" || s.Network.Firewall.State != member.FirewallOn {
					t.Errorf("after the repair: problem %q, firewall %+v", s.Problem, s.Network.Firewall)
				}
				if got := w.named(name).guarded; !slices.Contains(got.APIServer, netip.MustParseAddr("203.0.113.10")) {
					t.Errorf("the firewall lacks the Elastic IP: %+v", got)
				}
			})
		})
	}
}

func TestFirstControlPlaneWaitsForFirewall(t *testing.T) {
	for name, tt := range map[string]struct {
		firewall cluster.Firewall
		failure  member.FirewallStatus
	}{
		"ports":         {cluster.Firewall{Mode: cluster.FirewallOn}, noNFTables},
		"metadata only": {cluster.Firewall{Metadata: cluster.MetadataRoot}, member.FirewallStatus{State: member.FirewallOff, Reason: "pods can reach the metadata service: " + noNFTables.Reason}},
	} {
		for remedy, apply := range map[string]func(*world){
			"modules installed": func(w *world) { w.failFirewall("cp1", member.FirewallStatus{}) },
			"turned off": func(w *world) {
				w.powerOff("cp1")
				w.cluster.Spec.Network.Firewall = cluster.Firewall{Mode: cluster.FirewallOff}
				w.boot("cp1")
			},
		} {
			t.Run(name+"/"+remedy, func(t *testing.T) {
				inWorld(t, 1, 0, func(t *testing.T, w *world) {
					w.cluster.Spec.Network.Firewall = tt.firewall
					w.failFirewall("cp1", tt.failure)
					w.boot("cp1")
					w.pass(3 * time.Minute)
					w.expectNoKubeadm("cp1", "systemctl restart muster")
					apply(w)
					w.formed(2*time.Minute, "cp1")
				})
			})
		}
	}
}

// TestGoHolderWaitsForFirewall loses the firewall in a reboot between GO and the end of kubeadm init.
func TestGoHolderWaitsForFirewall(t *testing.T) {
	inWorld(t, 1, 0, func(t *testing.T, w *world) {
		w.cluster.Spec.Network.Firewall.Mode = cluster.FirewallOn
		w.named("cp1").initFails = 1000
		w.boot("cp1")
		w.pass(time.Minute)
		if phase := w.status("cp1").Phase; phase != member.Initialising {
			t.Fatalf("phase %s, want %s", phase, member.Initialising)
		}
		w.powerOff("cp1")
		w.named("cp1").initFails = 0
		w.failFirewall("cp1", noNFTables)
		w.boot("cp1")
		w.pass(2 * time.Minute)
		w.expectNoKubeadm("cp1")
	})
}

func TestApplyReleasesServerWithoutFirewall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newGrowing(t)
		defer w.shutdown()
		setMode := func(mode string) {
			t.Helper()
			if r, err := w.apply("cp1", true, nil, "  network: {", `  network: {firewall: {mode: "`+mode+`"}, `); err != nil || r.Refused != "" {
				t.Fatalf("apply: %+v, %v", r, err)
			}
			w.pass(time.Minute)
		}
		setMode(cluster.FirewallOn)
		w.add("w1", len(w.servers))
		w.named("w1").joinCA = w.named("cp1").caHash()
		w.failFirewall("w1", noNFTables)
		w.boot("w1")
		w.pass(2 * time.Minute)
		w.expectNoKubeadm("w1", "bootstrap apply")
		setMode(cluster.FirewallOff)
		w.formed(2*time.Minute, "cp1", "w1")
	})
}

func TestNodesKeepRunningWithoutFirewall(t *testing.T) {
	inWorld(t, 3, 1, func(t *testing.T, w *world) {
		w.cluster.Spec.Network.Firewall.Mode = cluster.FirewallOn
		all := w.form()
		for _, name := range all {
			w.powerOff(name)
			w.failFirewall(name, noNFTables)
		}
		w.boot(all...)
		w.formed(time.Minute, all...)
		for _, name := range all {
			if got := w.status(name).Network.Firewall; got != noNFTables {
				t.Errorf("%s reports %+v", name, got)
			}
		}
	})
}

func TestFirewallRemedyDuringRestore(t *testing.T) {
	inWorld(t, 1, 0, func(t *testing.T, w *world) {
		w.cluster.Spec.Network.Firewall.Mode = cluster.FirewallOn
		w.failFirewall("cp1", noNFTables)
		s := w.named("cp1")
		w.boot("cp1")
		w.pass(time.Minute)
		_ = fakeUpkeep{s}.do("", func(u *upkept) { u.vote.Life.Inst = s.inst })
		w.pass(time.Minute)
		w.expectNoKubeadm("cp1", "repair the firewall on this server")
	})
}
