package formation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// KubeadmJoinTimeout is above that of the unit, which says more.
const KubeadmJoinTimeout = 2*time.Hour + time.Minute

// nodeBuilder makes this server a node of Kubernetes: by kubeadm init on the holder of
// GO, by kubeadm join on all others.
type nodeBuilder struct {
	*session.Session
	etcd           etcdVoter
	cas            seam.ClusterCAs
	journal        seam.Journal
	kubernetes     kubeadmRunner
	installVersion versionInstaller
}

// Init builds the first control plane, on the holder of GO, whose GO stands.
func (n *nodeBuilder) Init(ctx context.Context, d election.Decree) error {
	sealed := n.Fence.Decree().Phase == election.PhaseSealed
	if !sealed {
		n.Board.Enter(member.Initialising)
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
		n.Fence.Post(ctx, election.InitDone{Endpoint: n.Self.Node.Endpoint})
	}
	n.SetFlags(func(f *seam.Flags) { f.ControlPlane = true })
	return nil
}

// RecordSealed notes in the journal that the cluster of this server is sealed, for
// the day on which the fence's state is lost. Nothing waits for it.
func (n *nodeBuilder) RecordSealed(ctx context.Context) error {
	if _, err := n.Fence.Await(ctx, func(d election.Decree, _ string) bool { return d.Phase == election.PhaseSealed }); err != nil {
		return nil
	}
	said := false
	_ = session.Retry(ctx, func(context.Context) error {
		if n.journal.Done(session.StepSealed) {
			return nil
		}
		return n.journal.Finish(session.StepSealed)
	}, func(err error) {
		if !said {
			n.Log.Warn("journal", "step", session.StepSealed, "error", err)
		}
		said = true
	})
	return nil
}

// initialise runs kubeadm init. Whether GO stands is looked at before each
// attempt: a copy of this disk may have come into sight since the last one.
func (n *nodeBuilder) initialise(ctx context.Context) error {
	if err := n.Preparation.Await(ctx); err != nil {
		return err
	}
	return n.kubeadm(ctx, kubeadmInit, func(ctx context.Context) error {
		if err := n.stand(ctx); err != nil {
			return err
		}
		n.Board.SetWaiting(toEnd(kubeadmInit))
		return n.kubernetes.Init(ctx, n.Self.Node)
	})
}

// ConfirmGo waits until a GO of this server stands, before anything is signed or
// given in its name: it may have been superseded while the server was off.
func (n *nodeBuilder) ConfirmGo(ctx context.Context, d election.Decree) error {
	if !d.Mine || d.Phase == election.PhaseSealed {
		return nil
	}
	n.Board.Enter(member.Initialising)
	return n.stand(ctx)
}

// stand returns when this server's GO was decided or confirmed since this boot,
// and the mark of it, without which the units' checks let nothing start, is laid.
func (n *nodeBuilder) stand(ctx context.Context) error {
	d, err := n.AwaitDecree(ctx, func(d election.Decree) bool { return d.GoConfirmed || d.Phase == election.PhaseSealed })
	if err != nil || d.Phase == election.PhaseSealed {
		return err
	}
	return n.Board.WaitFor(ctx, "the mark that GO stands", func(context.Context) error { return n.Fabric.GoStands(d.Epoch) })
}

// What runs as a unit of its own, and is named in logs and waits.
const (
	kubeadmInit = "kubeadm init"
	kubeadmJoin = "kubeadm join"
)

// kubeadm repeats a run of kubeadm until it has done its work.
func (n *nodeBuilder) kubeadm(ctx context.Context, what string, do func(context.Context) error) error {
	began := n.Now()
	if err := n.Board.WaitFor(ctx, toEnd(what), do); err != nil {
		return err
	}
	n.Board.EndWait(toEnd(what))
	n.Log.Info("done", "step", what, "seconds", int(n.Now().Sub(began).Seconds()))
	return nil
}

// toEnd is the wait while kubeadm runs, which may be minutes.
func toEnd(what string) string {
	return fmt.Sprintf("%s to end; here, journalctl -u %s shows how far", what, strings.ReplaceAll(what, " ", "-"))
}

// resume brings a formed node back after a reboot: it needs no peer, no
// metadata and no Elastic IP.
func (n *nodeBuilder) resume(ctx context.Context) error {
	n.Board.Enter(member.Preparing)
	if err := n.Preparation.Await(ctx); err != nil {
		return err
	}
	return n.Board.WaitFor(ctx, "containerd and kubelet", n.kubernetes.Resume)
}

// JoinControlPlane gets the CAs and its turn, and runs kubeadm join.
func (n *nodeBuilder) JoinControlPlane(ctx context.Context, work *errgroup.Group, d election.Decree) error {
	if n.kubernetes.Joined() {
		if err := n.resume(ctx); err != nil {
			return err
		}
		n.SetFlags(func(f *seam.Flags) { f.ControlPlane = n.Directory.Available.Load() })
		n.Fence.Post(ctx, election.Closed{})
		return nil
	}
	d, err := n.awaitSealed(ctx)
	if err != nil {
		return err
	}
	if err := n.Board.WaitFor(ctx, "the cluster's CAs from a control plane", func(ctx context.Context) error { return n.adoptAuthorities(ctx, d) }); err != nil {
		return err
	}
	turn := &joinTurn{Session: n.Session, etcd: n.etcd}
	err = n.Board.WaitFor(ctx, "the turn to join: control planes join one at a time", func(ctx context.Context) error { return turn.acquire(ctx, d) })
	if err != nil {
		return err
	}
	joined := make(chan struct{})
	work.Go(func() error { return turn.hold(ctx, d, joined) })
	n.Board.Enter(member.Joining)
	err = n.kubeadm(ctx, kubeadmJoin, func(ctx context.Context) error {
		if err := turn.confirm(ctx, d); err != nil {
			return err
		}
		return n.join(ctx, d, true)
	})
	close(joined)
	if err == nil {
		n.Fence.Post(ctx, election.Closed{})
	}
	if n.Directory.Available.Load() {
		n.SetFlags(func(f *seam.Flags) { f.ControlPlane = true })
	}
	return err
}

// JoinWorker runs kubeadm join; workers take no turns.
func (n *nodeBuilder) JoinWorker(ctx context.Context, d election.Decree) error {
	if n.kubernetes.Joined() {
		return n.resume(ctx)
	}
	d, err := n.awaitSealed(ctx)
	if err != nil {
		return err
	}
	n.Board.Enter(member.Joining)
	return n.kubeadm(ctx, kubeadmJoin, func(ctx context.Context) error { return n.join(ctx, d, false) })
}

// awaitSealed waits until the first control plane is up and this server is ready to join.
func (n *nodeBuilder) awaitSealed(ctx context.Context) (election.Decree, error) {
	if n.Fence.Decree().Phase != election.PhaseSealed {
		n.Board.Enter(member.Waiting)
	}
	d, err := n.AwaitDecree(ctx, func(d election.Decree) bool { return d.Phase == election.PhaseSealed })
	if err != nil {
		return d, err
	}
	if err := n.Preparation.Await(ctx); err != nil {
		return d, err
	}
	return d, n.Board.WaitFor(ctx, "this server's clock to be right", func(ctx context.Context) error { return n.Clocks.CheckBeforeJoin(ctx, d) })
}

func (n *nodeBuilder) adoptAuthorities(ctx context.Context, d election.Decree) error {
	public, err := n.Fabric.Trust.Receiver()
	if err != nil {
		return session.Permanent(err)
	}
	var version string
	err = n.Registration.CallAsMember(ctx, d, func(ctx context.Context, p agent.Peer) error {
		reply, err := n.Fabric.Calls.Authorities(ctx, p, agent.AuthoritiesRequest{PublicKey: public, Encryption: true})
		if err != nil {
			return err
		}
		version = reply.Kubernetes
		plain, err := n.Fabric.Trust.Open(reply.Sealed)
		if err != nil {
			return fmt.Errorf("opening the CAs that %s sent: %w", p.Address, err)
		}
		var b session.CABundle
		if err := json.Unmarshal(plain, &b); err != nil || b.Version != session.CABundleVersion {
			return fmt.Errorf("the CAs that %s sent have version %d, this agent reads %d: run the same bootstrap on all servers", p.Address, b.Version, session.CABundleVersion)
		}
		if err := n.cas.AdoptAuthorities(b.Authorities, d.Leader.CAHash); err != nil {
			return err
		}
		return n.Fabric.Trust.AdoptAgentCA(b.AgentCA, d.Leader.AgentCAHash)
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
	err = n.Registration.CallAsMember(ctx, d, func(ctx context.Context, p agent.Peer) (err error) {
		material, err = n.Fabric.Calls.JoinMaterial(ctx, p)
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
		how.Server = "https://" + n.Self.Node.Endpoint
	}
	if err := plan.PinnedCA(material.CA, d.Leader.CAHash); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, KubeadmJoinTimeout)
	defer cancel()
	n.Board.SetWaiting(toEnd(kubeadmJoin))
	return n.kubernetes.Join(ctx, n.Self.Node, how)
}

// encryptionKeys gets the keys of Secrets for an API server that is about to join, from
// the control plane that gave the token. It has the turn to join, in which nobody
// exchanges them.
func (n *nodeBuilder) encryptionKeys(ctx context.Context, from agent.Peer) (encryption.Keys, error) {
	keys, err := n.FetchKeys(ctx, from)
	if err == nil && keys.None() {
		err = errors.New("this cluster encrypts Secrets, but " + from.Address.String() + " has no key for them: on a control plane, run bootstrap rotate encryption --yes")
	}
	return keys, err
}
