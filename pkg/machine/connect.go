package machine

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/netip"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/identity"
	"github.com/mustermetal/muster/pkg/internal/share"
	"github.com/mustermetal/muster/pkg/machine/internal/keys"
	"github.com/mustermetal/muster/pkg/machine/internal/peers"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/rpc"
)

// connect opens what needs to know who this server is: keys, which it keeps in
// the directory pki, gossip, and both ports.
// revoked is the file of the instances that it refuses, have what it can give.
func connect(ctx context.Context, pki, revoked string, c cluster.Cluster, have *artifacts, restores restoreServer, log *slog.Logger, self bootstrap.Self, server *bootstrap.Server) (*keys.Store, bootstrap.Fabric, error) {
	var none bootstrap.Fabric
	spec := c.Spec
	secrets, err := keys.Derive(c)
	if err != nil {
		return nil, none, err
	}
	at := self.Node.Private
	t, err := keys.New(keys.Deps{
		Dir: pki, RevokedFile: revoked, SpecID: spec.ID, Secrets: secrets, LastRestore: restoreFiles.Decision, Log: log,
		Self: identity.Subject{Inst: self.Inst, HW: self.HW, Name: self.Node.Name, IPs: []netip.Addr{at}},
	})
	if err != nil {
		return nil, none, err
	}
	refused := t.Revocations()
	enrolment, err := rpc.Listen(ctx, netip.AddrPortFrom(at, spec.Ports.Enrolment), "enrolment")
	if err != nil {
		return nil, none, err
	}
	agents, err := rpc.Listen(ctx, netip.AddrPortFrom(at, spec.Ports.Agents), "agents")
	if err != nil {
		return nil, none, errors.Join(err, enrolment.Close())
	}
	gossipKeys, joinKeys := keys.ForGossip(t.MemberKeys(), secrets)
	seen, err := peers.New(ctx, peers.Deps{Cluster: c, Self: self, Keys: gossipKeys, JoinKeys: joinKeys, Members: restoreFiles.Members, Settled: server.Settled, Log: log})
	if err != nil {
		return nil, none, errors.Join(err, enrolment.Close(), agents.Close())
	}
	calls := calls{
		Client:    rpc.NewClient(spec.Ports.Agents, func(inst string) *tls.Config { return refused.List().Client(t.AgentClientConfig(inst), nil) }, keys.Identify),
		enrolment: rpc.NewClient(spec.Ports.Enrolment, t.Enrolment().ClientConfig, keys.Identify), trust: t,
	}
	t.OnChange(func() error {
		calls.Forget()
		return seen.SetKeys(keys.ForGossip(t.MemberKeys(), secrets))
	})
	have.link(calls.Client, func() []agent.Peer {
		if !t.Enrolled() {
			return nil
		}
		return sealedPeers(self.Inst, seen.Peers())
	})
	restores.self, restores.gossip, restores.calls = self, seen, calls
	voter, members := restores.voter(spec, log), t.RequireCurrentCA(refused.Identify)
	routes := rpc.WithRestore(rpc.EnrolmentHandler(toAnybody{server}, keys.Identify), keys.Identify, voter.Answer)
	routes.Handle("/v1/artifacts/", rpc.ArtifactHandler(restores.snapshots.Open, keys.Identify)) // encrypted, for a new server
	// A separate client, so that a vote never finds its open connection taken by a transfer.
	transfers := rpc.NewClient(spec.Ports.Enrolment, t.Enrolment().ClientConfig, keys.Identify)
	closed := func() bool { return t.MemberKeys().State.Closed }
	have.share(routes, refused.Identify, closed, transfers, share.Peer{Inst: self.Inst, Address: at}, seen.Peers)
	run := func(ctx context.Context) error {
		work, ctx := errgroup.WithContext(ctx)
		work.Go(func() error { return rpc.Serve(ctx, enrolment, t.Enrolment().ServerConfig(), routes, log) })
		work.Go(func() error {
			return rpc.Serve(ctx, agents, refused.List().Track(t.AgentServerConfig()), rpc.WithRestore(have.handler(server, members), members, voter.Answer), log)
		})
		work.Go(func() error { return seen.Run(ctx) })
		work.Go(func() error { return refused.Watch(ctx, calls.Forget) })
		return work.Wait()
	}
	return t, bootstrap.Fabric{Gossip: seen, Search: seen.Search(), Trust: t, Keys: keys.Members{Store: t}, Calls: calls, Restore: voter, Run: run}, nil
}

// toAnybody answers on the enrolment port.
type toAnybody struct{ *bootstrap.Server }

func (s toAnybody) Status(ctx context.Context) member.Status { return s.StatusForAnybody(ctx) }

// calls picks the port for each call: that of the agents, but for those below.
type calls struct {
	*rpc.Client
	enrolment *rpc.Client
	trust     *keys.Store
}

func (c calls) Fence(ctx context.Context, p agent.Peer, m []byte) ([][]byte, agent.Caller, error) {
	return c.enrolment.Fence(ctx, p, m)
}

func (c calls) Enrol(ctx context.Context, p agent.Peer, r agent.EnrolRequest) (agent.Enrolment, error) {
	return c.enrolment.Enrol(ctx, p, r)
}

func (c calls) Standing(ctx context.Context, p agent.Peer) (agent.Standing, error) {
	return c.enrolment.Standing(ctx, p)
}

// Status asks on the agent port when both sides may have enrolled, and falls back
// to the enrolment port for a peer that has not. Behind a closed door all peers have.
func (c calls) Status(ctx context.Context, p agent.Peer) (member.Status, error) {
	if c.trust.Enrolled() {
		if s, err := c.Client.Status(ctx, p); err == nil || c.trust.MemberKeys().State.Shut() {
			return s, err
		}
	}
	return c.enrolment.Status(ctx, p)
}

// Look falls back to the status, for an earlier agent, and where either side has not enrolled.
func (c calls) Look(ctx context.Context, p agent.Peer, r agent.LookRequest) (reply agent.LookReply, err error) {
	if c.trust.Enrolled() {
		if reply, err = c.Client.Look(ctx, p, r); err == nil || r.Support || ctx.Err() != nil {
			return reply, err
		}
	}
	reply.Status, err = c.Status(ctx, p)
	return reply, err
}

// Restore falls back too, unless the server cannot be reached at all.
func (c calls) Restore(ctx context.Context, p agent.Peer, message []byte) ([]byte, error) {
	if c.trust.Enrolled() {
		var failed *net.OpError
		if reply, err := c.Client.Restore(ctx, p, message); err == nil || errors.As(err, &failed) && failed.Op == "dial" {
			return reply, err
		}
	}
	return c.enrolment.Restore(ctx, p, message)
}
