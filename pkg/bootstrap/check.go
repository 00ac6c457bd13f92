package bootstrap

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/election"
)

// Traces is the input of the units' checks: the persisted election state and the contents of
// /etc/kubernetes.
type Traces struct {
	State  *election.State // nil if missing or corrupt
	SpecID string          // from the cluster file
	CAHash string          // hash of /etc/kubernetes/pki/ca.crt, or "" if it is missing
	// StandsEpoch is the epoch whose GO enough electors have confirmed since this boot. It is valid only
	// if Stands is true.
	StandsEpoch uint64
	Stands      bool
	AdminConf   bool // /etc/kubernetes/admin.conf exists
	InitStarted bool // the journal records that this server started kubeadm init
	// Buried is the message in the marker for a disk that contains another server's node, or "" if there
	// is no marker.
	Buried string
	// Cards lists the MAC addresses of this server's network cards, if known.
	Cards []string
	// WasSealed is true if the journal records that this server's cluster was sealed.
	WasSealed bool
	// EtcdLost is true if this control plane has lost its etcd data.
	EtcdLost bool
	// Stopped is true if etcd is stopped for a pending restore.
	Stopped bool
	// RestoredBy names the server that has restored etcd since this server's data was written.
	RestoredBy string
	// OtherCA is true if the endpoint presents a TLS certificate from another CA.
	OtherCA  bool
	Endpoint string
}

// CheckInit returns an error if kubeadm init must not run on this server. It is the last check of the
// fence (docs/fence.md). It runs in kubeadm-init.service, so it also stops an operator who starts that
// unit manually on the wrong server.
func CheckInit(t Traces) error {
	if err := t.checkHardware(); err != nil {
		return err
	}
	switch s := t.State; {
	case s == nil:
		return errors.New("no election state found, so this server was not elected to run kubeadm init: " +
			"muster.service runs kubeadm init on the elected server (see bootstrap status)")
	case s.SpecID != t.SpecID:
		return fmt.Errorf("the state on this disk belongs to cluster %s, but the cluster file is for cluster %s: refusing to run kubeadm init; run bootstrap reset --yes and reboot", s.SpecID, t.SpecID)
	case s.IsSealed():
		return fmt.Errorf("the cluster has already formed (sealed in epoch %d): running kubeadm init again would create a second cluster; this server will join the existing one", s.Sealed.Epoch)
	case s.Superseded():
		return supersededError(*s)
	case !s.HoldsGo():
		return notElectedError(*s)
	}
	leader, epoch, _ := t.State.Leader()
	switch {
	case !t.Stands || t.StandsEpoch != epoch:
		return fmt.Errorf("the GO vote for epoch %d has not been confirmed by enough servers since boot: "+
			"this server may have been superseded; muster.service is requesting confirmation (see bootstrap status for the missing servers)", epoch)
	case t.CAHash == "":
		return errors.New("/etc/kubernetes/pki/ca.crt is missing: kubeadm would generate a CA that the decree does not pin, and joining servers would reject this control plane; " +
			"run systemctl restart muster to install the correct CA and start kubeadm init")
	case t.CAHash != leader.CAHash:
		return fmt.Errorf("the CA in /etc/kubernetes/pki has hash %s, but the election recorded %s: joining servers would reject this control plane; "+
			"remove /etc/kubernetes/pki, and muster.service will install the correct CA", t.CAHash, leader.CAHash)
	case t.AdminConf && !t.InitStarted:
		return errors.New("/etc/kubernetes/admin.conf exists, but muster has no record of running kubeadm init: " +
			"another tool created a cluster on this server; run kubeadm reset, or keep that cluster and boot this server without muster's user-data")
	case t.OtherCA:
		return fmt.Errorf("the endpoint %s presents a certificate from a different CA: another cluster is using this "+
			"address; identify that cluster first (openssl s_client -connect %s)", t.Endpoint, t.Endpoint)
	}
	return nil
}

// checkHardware returns an error if the node on this disk belongs to another server. It uses the agent's
// marker, or compares the network cards if the agent has not identified this server yet.
func (t Traces) checkHardware() error {
	if t.Buried != "" {
		return errors.New(t.Buried)
	}
	if t.State == nil || t.CAHash == "" {
		return nil
	}
	was := t.State.Hardware
	if is := (election.Hardware{HW: was.HW, MACs: t.Cards}); !was.Same(is) {
		return fmt.Errorf("this disk contains Kubernetes data from a server with network cards %s, but this server has %s: the disk was cloned or moved, or all network cards were replaced; "+
			"the kubelet, kubeadm and the BGP speaker will not start; run bootstrap reset --yes and reboot to join as a new server", strings.Join(was.MACs, " "), strings.Join(t.Cards, " "))
	}
	return nil
}

// BuriedText explains why the node on a disk from other hardware is not started. traces lists what was
// found of that node.
func BuriedText(was, is election.Hardware, traces string) string {
	return fmt.Sprintf("this disk contains Kubernetes data from a server with hardware ID %s (network cards %s), but this server has hardware ID %s (%s): the disk was cloned or moved, all network cards were replaced, or spec.identity.source was changed; "+
		"the kubelet, kubeadm and the BGP speaker will not start (found: %s); run bootstrap reset --yes and reboot to join as a new server",
		was.HW, strings.Join(was.MACs, " "), is.HW, strings.Join(is.MACs, " "), traces)
}

func supersededError(s election.State) error {
	text := "this server won the GO vote but was superseded by an operator"
	if leader, epoch, ok := s.Leader(); ok {
		text += fmt.Sprintf(": %s is now the leader of epoch %d", leader.Name, epoch)
	}
	return errors.New(text + "; Kubernetes will not start on this server; run bootstrap reset --yes and reboot")
}

func notElectedError(s election.State) error {
	leader, epoch, ok := s.Leader()
	switch {
	case !ok:
		return errors.New("no server has been elected to run kubeadm init yet: voting is still in progress (see bootstrap status)")
	case leader.Inst == s.Inst && s.GoDecided():
		return fmt.Errorf("this server was elected in epoch %d, but its GO marker is missing from the disk: restart muster.service to check with the other servers", epoch)
	case leader.Inst == s.Inst:
		return fmt.Errorf("this server is the leader of epoch %d, but the GO vote is not decided yet: more votes are needed (see bootstrap status for the missing servers)", epoch)
	case s.GoDecided():
		return fmt.Errorf("%s (%s) was elected to run kubeadm init in epoch %d, not this server: running it on this server would create a second cluster", leader.Name, leader.Address, epoch)
	}
	return fmt.Errorf("%s (%s) is the leader of epoch %d, not this server", leader.Name, leader.Address, epoch)
}

// CheckStart returns an error if the kubelet and the announcer must not start. That is the case if this
// server holds an unsealed, unconfirmed GO (it may have been superseded while powered off), if it has lost
// its record of such a GO, if its node was created for a superseded decree, or if its disk contains
// another server's node.
//
// The cluster file is deliberately ignored. A file that a later release rejects must not keep an existing
// node down, and a different file must not let a superseded node start.
func CheckStart(t Traces) error {
	if err := t.checkHardware(); err != nil {
		return err
	}
	s := t.State
	if s == nil {
		s = &election.State{} // the state was lost, or the cluster was not formed by this election
	}
	if slices.Contains(s.VoidCAs(), t.CAHash) {
		return fmt.Errorf("the CA in /etc/kubernetes/pki has hash %s and was superseded: Kubernetes will not start on this server; "+
			"see bootstrap status for how to join the cluster", t.CAHash)
	}
	if s.IsSealed() {
		if t.CAHash != "" && t.CAHash != s.Sealed.CAHash {
			return fmt.Errorf("the CA in /etc/kubernetes/pki has hash %s, but the cluster was sealed with CA %s: "+
				"the Kubernetes data on this server belongs to another cluster; to join this cluster, run bootstrap reset --yes and reboot", t.CAHash, s.Sealed.CAHash)
		}
		return nil
	}
	if !s.HoldsGo() {
		if t.CAHash != "" && t.InitStarted && !t.WasSealed {
			return errors.New("kubeadm init was started on this server, but the fence state is corrupt or missing, and the disk has no record that the cluster was sealed: " +
				"this server may have been superseded, so Kubernetes will not start until enough other servers confirm that the cluster is sealed (see bootstrap status); to join as a new server, run bootstrap reset --yes and reboot")
		}
		return nil // defer to Kubernetes
	}
	_, epoch, _ := s.Leader()
	if !t.Stands || t.StandsEpoch != epoch {
		return fmt.Errorf("this server won the GO vote in epoch %d, but the cluster is not sealed and the vote has not been confirmed by enough servers since boot: "+
			"this server may have been superseded, so Kubernetes will not start until enough servers respond (see bootstrap status for the missing servers)", epoch)
	}
	return nil
}

// CheckKubelet extends CheckStart: it also prevents etcd from starting as a second cluster.
func CheckKubelet(t Traces) error {
	switch err := CheckStart(t); {
	case err != nil:
		return err
	case t.Stopped:
		return errors.New("etcd is stopped for a pending restore: the kubelet will not start until the restore is approved, is cancelled or expires (see bootstrap status)")
	case t.RestoredBy != "":
		return fmt.Errorf("%s has restored etcd, and the etcd data on this server predates the restore: the kubelet will not start until the agent has replaced the data (see bootstrap status)", t.RestoredBy)
	case !t.EtcdLost:
		return nil
	}
	return errors.New("/var/lib/etcd is empty on this control plane, so etcd could start as a second cluster: the kubelet will not start until the agent has added this server as a new etcd member (see bootstrap status)")
}
