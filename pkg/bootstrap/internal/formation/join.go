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

// KubeadmJoinTimeout exceeds the timeout of the systemd unit, whose error is more informative.
const KubeadmJoinTimeout = 2*time.Hour + time.Minute

// NodeBuilder makes this server a Kubernetes node, with kubeadm init on the GO holder and kubeadm join
// on all other servers.
type NodeBuilder struct {
	*session.Session
	etcd           etcdVoter
	cas            seam.ClusterCAs
	journal        seam.Journal
	kubernetes     kubeadmRunner
	installVersion versionInstaller
}

// Init creates the first control plane. It runs on the GO holder, after its GO is confirmed.
func (n *NodeBuilder) Init(ctx context.Context, work *errgroup.Group, d election.Decree) error {
	sealed := n.Fence.Decree().Phase == election.PhaseSealed
	if !sealed {
		n.Board.Enter(member.Initialising)
	}
	var err error
	if n.kubernetes.Initialised() {
		err = n.resume(ctx, work)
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

// RecordSealed records in the journal that the cluster is sealed, in case the fence's state is ever
// lost. No other step waits for it.
func (n *NodeBuilder) RecordSealed(ctx context.Context) error {
	if _, err := n.Fence.Await(ctx, func(d election.Decree, _ string) bool { return d.Phase == election.PhaseSealed }); err != nil {
		return nil
	}
	logged := false
	_ = session.Retry(ctx, func(context.Context) error {
		if n.journal.Done(session.StepSealed) {
			return nil
		}
		return n.journal.Finish(session.StepSealed)
	}, func(err error) {
		if !logged {
			n.Log.Warn("journal", "step", session.StepSealed, "error", err)
		}
		logged = true
	})
	return nil
}

// initialise runs kubeadm init. GO is confirmed before each attempt, because a clone of this disk may
// have become reachable since the previous one.
func (n *NodeBuilder) initialise(ctx context.Context) error {
	if err := n.Preparation.Await(ctx); err != nil {
		return err
	}
	return n.kubeadm(ctx, kubeadmInit, func(ctx context.Context) error {
		if err := n.awaitGo(ctx); err != nil {
			return err
		}
		n.Board.SetWaiting(waitingFor(kubeadmInit))
		return n.kubernetes.Init(ctx, n.Self.Node)
	})
}

// ConfirmGo waits until this server's GO is confirmed, before anything is signed or granted on its
// authority. The GO may have been superseded while the server was powered off.
func (n *NodeBuilder) ConfirmGo(ctx context.Context, d election.Decree) error {
	if !d.Mine || d.Phase == election.PhaseSealed {
		return nil
	}
	n.Board.Enter(member.Initialising)
	return n.awaitGo(ctx)
}

// awaitGo waits until this server's GO has been decided or confirmed during this boot, and then writes
// the GO marker, without which the units' checks prevent them from starting.
func (n *NodeBuilder) awaitGo(ctx context.Context) error {
	d, err := n.AwaitDecree(ctx, func(d election.Decree) bool { return d.GoConfirmed || d.Phase == election.PhaseSealed })
	if err != nil || d.Phase == election.PhaseSealed {
		return err
	}
	return n.Board.WaitFor(ctx, "the GO marker to be written", func(context.Context) error { return n.Fabric.GoStands(d.Epoch) })
}

// Commands that run in their own systemd units, as named in logs and in status.
const (
	kubeadmInit = "kubeadm init"
	kubeadmJoin = "kubeadm join"
)

// kubeadm retries a kubeadm command until it succeeds.
func (n *NodeBuilder) kubeadm(ctx context.Context, what string, do func(context.Context) error) error {
	began := n.Now()
	if err := n.Board.WaitFor(ctx, waitingFor(what), do); err != nil {
		return err
	}
	n.Board.EndWait(waitingFor(what))
	n.Log.Info("done", "step", what, "seconds", int(n.Now().Sub(began).Seconds()))
	return nil
}

// waitingFor returns the value of Status.Waiting while a kubeadm command runs, which can take minutes.
func waitingFor(what string) string {
	return fmt.Sprintf("%s (see journalctl -u %s)", what, strings.ReplaceAll(what, " ", "-"))
}

// resume restarts an existing node after a reboot. It needs no peers, metadata or Elastic IP. It also
// returns if the node does not start, because the agent's other work may be what repairs it.
func (n *NodeBuilder) resume(ctx context.Context, work *errgroup.Group) error {
	n.Board.Enter(member.Preparing)
	if err := n.Preparation.AwaitAttempt(ctx); err != nil {
		return err
	}
	if n.kubernetes.Resume(ctx) != nil {
		work.Go(func() error {
			_ = n.Board.Retry(ctx, n.kubernetes.Resume) // fails only when ctx is done
			return nil
		})
	}
	return ctx.Err()
}

// JoinControlPlane fetches the CAs, acquires the join turn and runs kubeadm join.
func (n *NodeBuilder) JoinControlPlane(ctx context.Context, work *errgroup.Group, d election.Decree) error {
	if n.kubernetes.Joined() {
		if err := n.resume(ctx, work); err != nil {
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
	if err := n.Board.WaitFor(ctx, "the cluster CAs from a control plane", func(ctx context.Context) error { return n.adoptAuthorities(ctx, d) }); err != nil {
		return err
	}
	turn := &joinTurn{Session: n.Session, etcd: n.etcd}
	err = n.Board.WaitFor(ctx, "the join turn (control planes join one at a time)", func(ctx context.Context) error { return turn.acquire(ctx, d) })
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

// JoinWorker runs kubeadm join. Workers do not need the join turn.
func (n *NodeBuilder) JoinWorker(ctx context.Context, work *errgroup.Group, d election.Decree) error {
	if n.kubernetes.Joined() {
		return n.resume(ctx, work)
	}
	d, err := n.awaitSealed(ctx)
	if err != nil {
		return err
	}
	n.Board.Enter(member.Joining)
	return n.kubeadm(ctx, kubeadmJoin, func(ctx context.Context) error { return n.join(ctx, d, false) })
}

// awaitSealed waits until the first control plane is up and this server is ready to join.
func (n *NodeBuilder) awaitSealed(ctx context.Context) (election.Decree, error) {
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
	return d, n.Board.WaitFor(ctx, "this server's clock to be synchronised", func(ctx context.Context) error { return n.Clocks.CheckBeforeJoin(ctx, d) })
}

func (n *NodeBuilder) adoptAuthorities(ctx context.Context, d election.Decree) error {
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
			return fmt.Errorf("cannot decrypt the CA bundle from %s: %w", p.Address, err)
		}
		var b session.CABundle
		if err := json.Unmarshal(plain, &b); err != nil || b.Version != session.CABundleVersion {
			return fmt.Errorf("the CA bundle from %s has version %d, but this agent supports version %d: run the same bootstrap version on all servers", p.Address, b.Version, session.CABundleVersion)
		}
		if err := n.cas.AdoptAuthorities(b.Authorities, d.Leader.CAHash); err != nil {
			return err
		}
		return n.Fabric.Trust.AdoptAgentCA(b.AgentCA, d.Leader.AgentCAHash)
	})
	if err != nil {
		return err
	}
	// Install before acquiring the join turn, so that a server that cannot join does not block others.
	return n.installVersion(ctx, version, true)
}

// join fetches a token and runs kubeadm join. A control plane connects to the private address of a
// healthy control plane, because it may later hold the Elastic IP itself. A worker connects to the
// endpoint, which outlives any single control plane.
func (n *NodeBuilder) join(ctx context.Context, d election.Decree, controlPlane bool) error {
	// Check this first: a kubeadm process from a previous agent run may still join etcd after the
	// request below.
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
	n.Board.SetWaiting(waitingFor(kubeadmJoin))
	return n.kubernetes.Join(ctx, n.Self.Node, how)
}

// encryptionKeys fetches the Secrets encryption keys for a joining API server from the control plane
// that issued the token. This server holds the join turn, so the keys cannot be rotated meanwhile.
func (n *NodeBuilder) encryptionKeys(ctx context.Context, from agent.Peer) (encryption.Keys, error) {
	keys, err := n.FetchKeys(ctx, from)
	if err == nil && keys.None() {
		err = errors.New("this cluster encrypts Secrets, but " + from.Address.String() + " has no Secrets encryption key: run bootstrap rotate encryption --yes on a control plane")
	}
	return keys, err
}
