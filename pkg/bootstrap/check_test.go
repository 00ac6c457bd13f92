package bootstrap

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/election"
)

const (
	checkSpec = "5b0c0000000000000000000000000001"
	checkCA   = "sha256:1111"
	checkCA2  = "sha256:2222"
)

var (
	meInst, meHW = strings.Repeat("a", 32), strings.Repeat("b", 32)
	cp2Inst      = strings.Repeat("c", 32)
	me           = election.Leader{HW: meHW, Inst: meInst, Name: "cp1", Address: netip.MustParseAddr("10.99.14.9"), CAHash: checkCA, AgentCAHash: "sha256:3333"}
	cp2          = election.Leader{HW: strings.Repeat("d", 32), Inst: cp2Inst, Name: "cp2", Address: netip.MustParseAddr("10.99.14.11"), CAHash: checkCA2, AgentCAHash: "sha256:4444"}
	goValue      = election.Value{Kind: election.Go}
	abdicate     = election.Value{Kind: election.Abdicate}
)

func leads(l election.Leader) election.Value { return election.Value{Kind: election.Lead, Leader: l} }

// state returns this server's state with the given values decided.
func state(decided ...election.Value) *election.State {
	s := &election.State{Seq: 1, SpecID: checkSpec, Inst: meInst, Hardware: election.Hardware{HW: meHW}}
	for _, v := range decided {
		s.Slots = append(s.Slots, election.Slot{Decided: v})
	}
	return s
}

// holder returns the state of a server that holds GO in the epoch after the given values.
func holder(before ...election.Value) *election.State {
	s := state(append(before, leads(me), goValue)...)
	s.GoMarker = true
	return s
}

// chosen returns the traces of a server that may run kubeadm init, with change applied.
func chosen(change func(*Traces)) Traces {
	t := Traces{State: holder(), SpecID: checkSpec, CAHash: checkCA, Stands: true, Endpoint: "147.75.194.92:6443"}
	change(&t)
	return t
}

func same(*Traces) {}

func seal(t *Traces) {
	t.State.Sealed = election.Sealed{Epoch: 0, CAHash: checkCA, Endpoint: "147.75.194.92:6443"}
}

type check struct {
	name   string
	traces Traces
	want   string // "" if the check passes
}

func runChecks(t *testing.T, may func(Traces) error, checks []check) {
	t.Helper()
	for _, c := range checks {
		t.Run(c.name, func(t *testing.T) {
			got := ""
			if err := may(c.traces); err != nil {
				got = err.Error()
			}
			if got != c.want {
				t.Errorf("got:  %s\nwant: %s", got, c.want)
			}
		})
	}
}

// Only the elected server may run kubeadm init, and only if all preconditions hold. Every other case gets
// an error that tells the operator what to do.
func TestCheckInit(t *testing.T) {
	runChecks(t, CheckInit, []check{
		{"chosen", chosen(same), ""},
		{"chosen, init was interrupted", chosen(func(t *Traces) { t.AdminConf, t.InitStarted = true, true }), ""},
		{"chosen in a later epoch", chosen(func(t *Traces) {
			t.State, t.StandsEpoch = holder(leads(cp2), abdicate), 1
		}), ""},
		{"no state", chosen(func(t *Traces) { t.State = nil }),
			"no election state found, so this server was not elected to run kubeadm init: muster.service runs kubeadm init on the elected server (see bootstrap status)"},
		{"another cluster's state", chosen(func(t *Traces) { t.SpecID = "77" }),
			"the state on this disk belongs to cluster " + checkSpec + ", but the cluster file is for cluster 77: refusing to run kubeadm init; run bootstrap reset --yes and reboot"},
		{"sealed", chosen(seal),
			"the cluster has already formed (sealed in epoch 0): running kubeadm init again would create a second cluster; this server will join the existing one"},
		{"sealed, known without any slot", chosen(func(t *Traces) { t.State = state(); seal(t) }),
			"the cluster has already formed (sealed in epoch 0): running kubeadm init again would create a second cluster; this server will join the existing one"},
		{"nothing decided", chosen(func(t *Traces) { t.State = state() }),
			"no server has been elected to run kubeadm init yet: voting is still in progress (see bootstrap status)"},
		{"the last leader abdicated", chosen(func(t *Traces) { t.State = state(leads(me), abdicate) }),
			"no server has been elected to run kubeadm init yet: voting is still in progress (see bootstrap status)"},
		{"leads without GO", chosen(func(t *Traces) { t.State = state(leads(me)) }),
			"this server is the leader of epoch 0, but the GO vote is not decided yet: more votes are needed (see bootstrap status for the missing servers)"},
		{"GO without its marker on disk", chosen(func(t *Traces) { t.State = state(leads(me), goValue) }),
			"this server was elected in epoch 0, but its GO marker is missing from the disk: restart muster.service to check with the other servers"},
		{"another leads", chosen(func(t *Traces) { t.State = state(leads(cp2)) }),
			"cp2 (10.99.14.11) is the leader of epoch 0, not this server"},
		{"another was chosen", chosen(func(t *Traces) { t.State = state(leads(cp2), goValue) }),
			"cp2 (10.99.14.11) was elected to run kubeadm init in epoch 0, not this server: running it on this server would create a second cluster"},
		{"an earlier instance on this disk was chosen", chosen(func(t *Traces) { t.State.Inst = cp2Inst }),
			"cp1 (10.99.14.9) was elected to run kubeadm init in epoch 0, not this server: running it on this server would create a second cluster"},
		{"not confirmed since this boot", chosen(func(t *Traces) { t.Stands = false }),
			"the GO vote for epoch 0 has not been confirmed by enough servers since boot: this server may have been superseded; muster.service is requesting confirmation (see bootstrap status for the missing servers)"},
		{"an older GO was confirmed", chosen(func(t *Traces) { t.State = holder(leads(cp2), abdicate) }),
			"the GO vote for epoch 1 has not been confirmed by enough servers since boot: this server may have been superseded; muster.service is requesting confirmation (see bootstrap status for the missing servers)"},
		{"no CA", chosen(func(t *Traces) { t.CAHash = "" }),
			"/etc/kubernetes/pki/ca.crt is missing: kubeadm would generate a CA that the decree does not pin, and joining servers would reject this control plane; " +
				"run systemctl restart muster to install the correct CA and start kubeadm init"},
		{"another CA", chosen(func(t *Traces) { t.CAHash = checkCA2 }),
			"the CA in /etc/kubernetes/pki has hash sha256:2222, but the election recorded sha256:1111: joining servers would reject this control plane; " +
				"remove /etc/kubernetes/pki, and muster.service will install the correct CA"},
		{"a cluster made by hand", chosen(func(t *Traces) { t.AdminConf = true }),
			"/etc/kubernetes/admin.conf exists, but muster has no record of running kubeadm init: another tool created a cluster on this server; " +
				"run kubeadm reset, or keep that cluster and boot this server without muster's user-data"},
		{"another cluster at the endpoint", chosen(func(t *Traces) { t.OtherCA = true }),
			"the endpoint 147.75.194.92:6443 presents a certificate from a different CA: another cluster is using this " +
				"address; identify that cluster first (openssl s_client -connect 147.75.194.92:6443)"},
	})
}

// The kubelet and the speaker start unless the server's GO may have been superseded, or its node belongs
// to a superseded cluster.
func TestCheckStart(t *testing.T) {
	unconfirmed := func(epoch string) string {
		return "this server won the GO vote in epoch " + epoch + ", but the cluster is not sealed and the vote has not been confirmed by enough servers since boot: " +
			"this server may have been superseded, so Kubernetes will not start until enough servers respond (see bootstrap status for the missing servers)"
	}
	const void = "the CA in /etc/kubernetes/pki has hash sha256:1111 and was superseded: Kubernetes will not start on this server; " +
		"see bootstrap status for how to join the cluster"
	const lost = "kubeadm init was started on this server, but the fence state is corrupt or missing, and the disk has no record that the cluster was sealed: " +
		"this server may have been superseded, so Kubernetes will not start until enough other servers confirm that the cluster is sealed (see bootstrap status); to join as a new server, run bootstrap reset --yes and reboot"
	superseded := func(t *Traces) { t.State = state(leads(me), goValue, leads(cp2), goValue) }
	const mark = "this disk contains Kubernetes data from a server with hardware ID 1"
	const moved = "this disk contains Kubernetes data from a server with network cards 02:00:00:00:00:0a, but this server has 02:00:00:00:00:0b: the disk was cloned or moved, or all network cards were replaced; " +
		"the kubelet, kubeadm and the BGP speaker will not start; run bootstrap reset --yes and reboot to join as a new server"
	cards := func(was, is string) func(*Traces) {
		return func(t *Traces) {
			seal(t)
			t.State.Hardware.MACs, t.Cards = strings.Fields(was), strings.Fields(is)
		}
	}
	const a, b, c = "02:00:00:00:00:0a", "02:00:00:00:00:0b", "02:00:00:00:00:0c"
	runChecks(t, CheckInit, []check{{"buried", chosen(func(t *Traces) { t.Buried = mark }), mark}, {"moved", chosen(cards(a, b)), moved}})
	runChecks(t, CheckStart, []check{
		{"buried", chosen(func(t *Traces) { t.Buried = mark }), mark},
		{"buried, and nothing left of the state", chosen(func(t *Traces) { t.State, t.Buried = nil, mark }), mark},
		{"in other hardware", chosen(cards(a, b)), moved},
		{"in other hardware, without a node", chosen(func(t *Traces) { cards(a, b)(t); t.CAHash = "" }), ""},
		{"one card of two replaced", chosen(cards(a+" "+b, b+" "+c)), ""},
		{"no card seen yet", chosen(cards(a, "")), ""},
		{"superseded", chosen(superseded), void},
		{"superseded, the others are sealed", chosen(func(t *Traces) { superseded(t); t.State.Sealed = election.Sealed{Epoch: 1, CAHash: checkCA2} }), void},
		{"superseded, reset since", chosen(func(t *Traces) { superseded(t); t.CAHash = "" }), ""},
		{"superseded, and joined since", chosen(func(t *Traces) {
			superseded(t)
			t.CAHash, t.State.Sealed = checkCA2, election.Sealed{Epoch: 1, CAHash: checkCA2}
		}), ""},
		{"no state: Kubernetes decides", chosen(func(t *Traces) { t.State = nil }), ""},
		{"no state, kubeadm init was begun", chosen(func(t *Traces) { t.State, t.InitStarted = nil, true }), lost},
		{"no state, kubeadm init was begun and sealed", chosen(func(t *Traces) { t.State, t.InitStarted, t.WasSealed = nil, true, true }), ""},
		{"no state, kubeadm init was begun and left nothing", chosen(func(t *Traces) { t.State, t.InitStarted, t.CAHash = nil, true, "" }), ""},
		{"a new instance after a lost state", chosen(func(t *Traces) { t.State, t.InitStarted = state(), true }), lost},
		{"a new instance that learned of the old one's GO", chosen(func(t *Traces) { t.State, t.InitStarted = state(leads(me), goValue), true; t.State.Inst = cp2Inst }), lost},
		{"a new instance that learned that it was superseded", chosen(func(t *Traces) { superseded(t); t.InitStarted, t.State.Inst = true, cp2Inst }), void},
		{"a new instance that learned of sealed", chosen(func(t *Traces) {
			t.State, t.InitStarted = state(leads(me), goValue), true
			t.State.Inst = cp2Inst
			seal(t)
		}), ""},
		{"another cluster's state that holds GO", chosen(func(t *Traces) { t.SpecID = "77"; t.Stands = false }), unconfirmed("0")},
		{"a cluster file that cannot be read", chosen(func(t *Traces) { t.SpecID = ""; seal(t); t.Stands = false }), ""},
		{"nothing decided", chosen(func(t *Traces) { t.State = state() }), ""},
		{"leads without GO", chosen(func(t *Traces) { t.State = state(leads(me)) }), ""},
		{"another was chosen", chosen(func(t *Traces) { t.State, t.Stands = state(leads(cp2), goValue), false }), ""},
		{"GO that stands", chosen(same), ""},
		{"GO that is not confirmed", chosen(func(t *Traces) { t.Stands = false }), unconfirmed("0")},
		{"GO of another epoch confirmed", chosen(func(t *Traces) { t.State = holder(leads(cp2), abdicate) }), unconfirmed("1")},
		{"sealed, after a reboot", chosen(func(t *Traces) { seal(t); t.Stands = false }), ""},
		{"sealed, no CA here yet", chosen(func(t *Traces) { seal(t); t.CAHash = "" }), ""},
		{"sealed with another CA: superseded", chosen(func(t *Traces) { seal(t); t.CAHash = checkCA2 }),
			"the CA in /etc/kubernetes/pki has hash sha256:2222, but the cluster was sealed with CA sha256:1111: " +
				"the Kubernetes data on this server belongs to another cluster; to join this cluster, run bootstrap reset --yes and reboot"},
	})
}
