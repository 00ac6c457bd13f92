package bootstrap

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// kubeadmJoinTimeout is above that of the unit, which says more.
const kubeadmJoinTimeout = 2*time.Hour + time.Minute

// nodeBuilder makes this server a node of Kubernetes: by kubeadm init on the holder of
// GO, by kubeadm join on all others.
type nodeBuilder struct {
	*session
	etcd           etcdVoter
	cas            ClusterCAs
	journal        Journal
	kubernetes     kubeadmRunner
	installVersion versionInstaller
}

// lead builds the first control plane, on the holder of GO, whose GO stands.
func (n *nodeBuilder) lead(ctx context.Context, d election.Decree) error {
	sealed := n.fence.read().Phase == election.PhaseSealed
	if !sealed {
		n.board.enter(member.Initialising)
	}
	var err error
	if n.kubernetes.Initialised() {
		err = n.resume(ctx)
	} else {
		err = n.initialise(ctx)
	}
	if err != nil {
		return err
	}
	if !sealed {
		n.fence.tell(ctx, election.InitDone{Endpoint: n.self.Node.Endpoint})
	}
	n.setFlags(func(f *Flags) { f.ControlPlane = true })
	return nil
}

// rememberSealed notes in the journal that the cluster of this server is sealed, for
// the day on which the fence's state is lost. Nothing waits for it.
func (n *nodeBuilder) rememberSealed(ctx context.Context) error {
	if _, err := n.fence.await(ctx, func(d election.Decree, _ string) bool { return d.Phase == election.PhaseSealed }); err != nil {
		return nil
	}
	said := false
	_ = retry(ctx, func(context.Context) error {
		if n.journal.Done(StepSealed) {
			return nil
		}
		return n.journal.Finish(StepSealed)
	}, func(err error) {
		if !said {
			n.log.Warn("journal", "step", StepSealed, "error", err)
		}
		said = true
	})
	return nil
}

// initialise runs kubeadm init. Whether GO stands is looked at before each
// attempt: a copy of this disk may have come into sight since the last one.
func (n *nodeBuilder) initialise(ctx context.Context) error {
	if err := n.preparation.await(ctx); err != nil {
		return err
	}
	return n.kubeadm(ctx, kubeadmInit, func(ctx context.Context) error {
		if err := n.stand(ctx); err != nil {
			return err
		}
		n.board.wait(toEnd(kubeadmInit))
		return n.kubernetes.Init(ctx, n.self.Node)
	})
}

// standFirst waits until a GO of this server stands, before anything is signed or
// given in its name: it may have been superseded while the server was off.
func (n *nodeBuilder) standFirst(ctx context.Context, d election.Decree) error {
	if !d.Mine || d.Phase == election.PhaseSealed {
		return nil
	}
	n.board.enter(member.Initialising)
	return n.stand(ctx)
}

// stand returns when this server's GO was decided or confirmed since this boot,
// and the mark of it, without which the units' checks let nothing start, is laid.
func (n *nodeBuilder) stand(ctx context.Context) error {
	d, err := n.awaitDecree(ctx, func(d election.Decree) bool { return d.GoConfirmed || d.Phase == election.PhaseSealed })
	if err != nil || d.Phase == election.PhaseSealed {
		return err
	}
	return n.board.until(ctx, "the mark that GO stands", func(context.Context) error { return n.fabric.GoStands(d.Epoch) })
}

// What runs as a unit of its own, and is named in logs and waits.
const (
	kubeadmInit = "kubeadm init"
	kubeadmJoin = "kubeadm join"
)

// kubeadm repeats a run of kubeadm until it has done its work.
func (n *nodeBuilder) kubeadm(ctx context.Context, what string, do func(context.Context) error) error {
	began := n.now()
	if err := n.board.until(ctx, toEnd(what), do); err != nil {
		return err
	}
	n.board.over(toEnd(what))
	n.log.Info("done", "step", what, "seconds", int(n.now().Sub(began).Seconds()))
	return nil
}

// toEnd is the wait while kubeadm runs, which may be minutes.
func toEnd(what string) string {
	return fmt.Sprintf("%s to end; here, journalctl -u %s shows how far", what, strings.ReplaceAll(what, " ", "-"))
}

// resume brings a formed node back after a reboot: it needs no peer, no
// metadata and no Elastic IP.
func (n *nodeBuilder) resume(ctx context.Context) error {
	n.board.enter(member.Preparing)
	if err := n.preparation.await(ctx); err != nil {
		return err
	}
	return n.board.until(ctx, "containerd and kubelet", n.kubernetes.Resume)
}

// joinControlPlane gets the CAs and its turn, and runs kubeadm join.
func (n *nodeBuilder) joinControlPlane(ctx context.Context, work *errgroup.Group, d election.Decree) error {
	if n.kubernetes.Joined() {
		if err := n.resume(ctx); err != nil {
			return err
		}
		n.setFlags(func(f *Flags) { f.ControlPlane = n.directory.answers.Load() })
		n.fence.tell(ctx, election.Closed{})
		return nil
	}
	d, err := n.awaitSealed(ctx)
	if err != nil {
		return err
	}
	if err := n.board.until(ctx, "the cluster's CAs from a control plane", func(ctx context.Context) error { return n.adoptAuthorities(ctx, d) }); err != nil {
		return err
	}
	turn := &joinTurn{session: n.session, etcd: n.etcd}
	err = n.board.until(ctx, "the turn to join: control planes join one at a time", func(ctx context.Context) error { return turn.acquire(ctx, d) })
	if err != nil {
		return err
	}
	joined := make(chan struct{})
	work.Go(func() error { return turn.hold(ctx, d, joined) })
	n.board.enter(member.Joining)
	err = n.kubeadm(ctx, kubeadmJoin, func(ctx context.Context) error {
		if err := turn.confirm(ctx, d); err != nil {
			return err
		}
		return n.join(ctx, d, true)
	})
	close(joined)
	if err == nil {
		n.fence.tell(ctx, election.Closed{})
	}
	if n.directory.answers.Load() {
		n.setFlags(func(f *Flags) { f.ControlPlane = true })
	}
	return err
}

// joinWorker runs kubeadm join; workers take no turns.
func (n *nodeBuilder) joinWorker(ctx context.Context, d election.Decree) error {
	if n.kubernetes.Joined() {
		return n.resume(ctx)
	}
	d, err := n.awaitSealed(ctx)
	if err != nil {
		return err
	}
	n.board.enter(member.Joining)
	return n.kubeadm(ctx, kubeadmJoin, func(ctx context.Context) error { return n.join(ctx, d, false) })
}

// awaitSealed waits until the first control plane is up and this server is ready to join.
func (n *nodeBuilder) awaitSealed(ctx context.Context) (election.Decree, error) {
	if n.fence.read().Phase != election.PhaseSealed {
		n.board.enter(member.Waiting)
	}
	d, err := n.awaitDecree(ctx, func(d election.Decree) bool { return d.Phase == election.PhaseSealed })
	if err != nil {
		return d, err
	}
	if err := n.preparation.await(ctx); err != nil {
		return d, err
	}
	return d, n.board.until(ctx, "this server's clock to be right", func(ctx context.Context) error { return n.clocks.fitToJoin(ctx, d) })
}

// bundle is what a control plane hands to the next one, sealed to its key.
type bundle struct {
	Version     int    `json:"version"`
	Authorities []byte `json:"authorities"`
	AgentCA     []byte `json:"agentCA"`
}

const bundleVersion = 1

func (n *nodeBuilder) adoptAuthorities(ctx context.Context, d election.Decree) error {
	public, err := n.fabric.Trust.Receiver()
	if err != nil {
		return Permanent(err)
	}
	var version string
	err = n.registration.askAsMember(ctx, d, func(ctx context.Context, p agent.Peer) error {
		reply, err := n.fabric.Calls.Authorities(ctx, p, agent.AuthoritiesRequest{PublicKey: public, Encryption: true})
		if err != nil {
			return err
		}
		version = reply.Kubernetes
		plain, err := n.fabric.Trust.Open(reply.Sealed)
		if err != nil {
			return fmt.Errorf("opening the CAs that %s sent: %w", p.Address, err)
		}
		var b bundle
		if err := json.Unmarshal(plain, &b); err != nil || b.Version != bundleVersion {
			return fmt.Errorf("the CAs that %s sent have version %d, this agent reads %d: run the same bootstrap on all servers", p.Address, b.Version, bundleVersion)
		}
		if err := n.cas.AdoptAuthorities(b.Authorities, d.Leader.CAHash); err != nil {
			return err
		}
		return n.fabric.Trust.AdoptAgentCA(b.AgentCA, d.Leader.AgentCAHash)
	})
	if err != nil {
		return err
	}
	// Before the turn to join: a server that cannot use it would keep it from others.
	return n.installVersion(ctx, version, true)
}

// join gets a token and runs kubeadm join. A control plane dials a healthy
// control plane's private address (the Elastic IP may be its own one day); a
// worker dials the endpoint, which outlives any single control plane.
func (n *nodeBuilder) join(ctx context.Context, d election.Decree, controlPlane bool) error {
	// A kubeadm that outlived a former agent may join etcd after the question below.
	underway, err := n.kubernetes.JoinUnderway(ctx)
	if err != nil {
		return err
	}
	var material agent.JoinMaterial
	var keys encryption.Keys
	var from agent.Peer
	err = n.registration.askAsMember(ctx, d, func(ctx context.Context, p agent.Peer) (err error) {
		material, err = n.fabric.Calls.JoinMaterial(ctx, p)
		if err == nil && controlPlane && material.Encryption {
			keys, err = n.encryptionKeys(ctx, p)
		}
		from = p
		return err
	})
	if err != nil {
		return err
	}
	if err := n.installVersion(ctx, material.Kubernetes, controlPlane); err != nil {
		return err
	}
	how := plan.Join{ControlPlane: controlPlane, Server: plan.ServerURL(from.Address), Token: material.Token, CA: material.CA, EtcdGone: material.EtcdGone && !underway, Encryption: keys}
	if !controlPlane {
		how.Server = "https://" + n.self.Node.Endpoint
	}
	if err := plan.PinnedCA(material.CA, d.Leader.CAHash); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, kubeadmJoinTimeout)
	defer cancel()
	n.board.wait(toEnd(kubeadmJoin))
	return n.kubernetes.Join(ctx, n.self.Node, how)
}
