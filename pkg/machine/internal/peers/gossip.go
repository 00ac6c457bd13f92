package peers

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/discovery"
	"github.com/mustermetal/muster/pkg/gossip"
	"github.com/mustermetal/muster/pkg/member"
)

// Group implements bootstrap.Gossip. If this server's instance also responds at another address,
// that address is listed as a peer so that the fence can act on it; pkg/gossip keeps only one
// address per instance.
type Group struct {
	inst    string
	address netip.Addr
	log     *slog.Logger
	group   *gossip.Group
	search  *discovery.Search
	changes chan struct{}
	members func() []member.Record

	mu        sync.Mutex
	duplicate netip.Addr
	roster    []member.Record
	loaded    time.Time // when roster was loaded
}

// Deps is what a Group needs.
type Deps struct {
	Cluster cluster.Cluster
	Self    bootstrap.Self
	// Keys encrypt gossip: the first is used, and all are accepted. JoinKeys only allow a join request.
	Keys, JoinKeys [][]byte
	Members        func() []member.Record // as stored on this disk
	Settled        func() bool            // whether the cluster has formed, so that discovery may slow down
	Log            *slog.Logger
}

// New opens the gossip port and prepares discovery. Run starts both.
func New(ctx context.Context, d Deps) (*Group, error) {
	spec, self, at := d.Cluster.Spec, d.Self, d.Self.Node.Private
	g := newGroup(self.Inst, at, d.Log)
	g.members = d.Members
	var err error
	g.group, err = gossip.Join(ctx, gossip.Config{
		Inst: self.Inst, HW: self.HW, Address: at, Port: spec.Ports.Gossip,
		Label: spec.ID[:16], Key: d.Keys[0], Accept: d.Keys[1:], Knock: d.JoinKeys, Member: g.member, Switch: gossip.SwitchTag(self.Device.Switch),
		Flags:  gossipFlags(bootstrap.Flags{Eligible: self.Eligible, Joining: spec.Join.CA != ""}),
		Logger: d.Log, Settled: d.Settled, Conflict: g.conflict,
	})
	if err != nil {
		return nil, err
	}
	g.search = discovery.New(self.Inst, at, discoveryMethods(d.Cluster, self, g, d.Settled), g, d.Settled, d.Log)
	return g, nil
}

func newGroup(inst string, address netip.Addr, log *slog.Logger) *Group {
	return &Group{inst: inst, address: address, log: log, changes: make(chan struct{}, 1)}
}

// conflict is called for every instance that gossip sees at two addresses. Only those two servers
// stop voting; otherwise one copied disk would block the whole cluster.
func (g *Group) conflict(c gossip.Conflict) {
	g.log.Warn("the same instance is responding at two addresses: a disk was cloned, or a server restarted with a different address",
		"inst", c.Inst, "address", c.Addresses[0], "other", c.Addresses[1])
	if c.Inst != g.inst {
		return
	}
	for _, a := range c.Addresses {
		if a != g.address {
			g.mu.Lock()
			g.duplicate = a
			g.mu.Unlock()
		}
	}
	g.notify()
}

// copyAt returns the address at which a copy of this server's disk was seen. An unreachable copy
// still counts, because it may be running behind a network partition. It is forgotten once another
// instance responds at that address, which happens after its state is removed.
func (g *Group) copyAt(peers []gossip.Peer) netip.Addr {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, p := range peers {
		if p.Inst != g.inst && p.Address == g.duplicate {
			g.log.Info("the clone of this server is gone and its address is now used by another instance; resuming voting", "address", g.duplicate, "inst", p.Inst)
			g.duplicate = netip.Addr{}
		}
	}
	return g.duplicate
}

// member looks up an instance in the stored member list. The list is cached, because any
// unauthenticated packet can trigger a lookup.
func (g *Group) member(inst string) (gossip.Peer, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Since(g.loaded) > 5*time.Second {
		g.roster, g.loaded = g.members(), time.Now()
	}
	for _, m := range g.roster {
		if m.Inst == inst && !m.Removed {
			flags := bootstrap.Flags{Decided: true, Sealed: true, ControlPlane: m.Role == member.ControlPlane, Joining: m.Extra}
			return gossip.Peer{Inst: inst, HW: m.HW, Address: m.Address, Flags: gossipFlags(flags)}, true
		}
	}
	return gossip.Peer{}, false
}

// notify signals a change without blocking.
func (g *Group) notify() {
	select {
	case g.changes <- struct{}{}:
	default: // a signal is already pending
	}
}

// forward merges the gossip group's changes with those from conflict.
func (g *Group) forward(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-g.group.Changes():
			g.notify()
		}
	}
}

// Run searches for peers and signals changes until ctx is done.
func (g *Group) Run(ctx context.Context) error {
	work, ctx := errgroup.WithContext(ctx)
	work.Go(func() error {
		err := g.group.Run(ctx, g.search.Seeds, g.search.News())
		if ctx.Err() != nil {
			return nil
		}
		return err
	})
	work.Go(func() error { return g.forward(ctx) })
	work.Go(func() error { return g.search.Run(ctx) })
	return work.Wait()
}

// Ask implements discovery.Gossip.
func (g *Group) Ask(at netip.Addr) bool { return g.group.Ask(at) }

// InSight returns the reachable servers, by instance.
func (g *Group) InSight() map[string]netip.Addr {
	out := map[string]netip.Addr{}
	for _, p := range g.group.Peers() {
		out[p.Inst] = p.Address
	}
	return out
}

// Peers returns the reachable servers, and any copy of this server's disk.
func (g *Group) Peers() []bootstrap.Peer {
	peers := g.group.Peers()
	var out []bootstrap.Peer
	if twin := g.copyAt(peers); twin.IsValid() {
		out = append(out, bootstrap.Peer{Inst: g.inst, Address: twin})
	}
	for _, p := range peers {
		out = append(out, bootstrap.Peer{Inst: p.Inst, HW: p.HW, Address: p.Address, Switch: p.Switch, Flags: bootstrap.Flags{
			Eligible: p.Flags.Has(gossip.Eligible), Decided: p.Flags.Has(gossip.Decided),
			Sealed: p.Flags.Has(gossip.Sealed), ControlPlane: p.Flags.Has(gossip.ControlPlane),
			Joining: p.Flags.Has(gossip.Joining),
		}})
	}
	return out
}

// Changes signals when the result of Peers may have changed.
func (g *Group) Changes() <-chan struct{} { return g.changes }

// SetFlags sets the flags that this server gossips.
func (g *Group) SetFlags(f bootstrap.Flags) { g.group.SetFlags(gossipFlags(f)) }

func gossipFlags(f bootstrap.Flags) gossip.Flags {
	var out gossip.Flags
	for flag, set := range map[gossip.Flags]bool{
		gossip.Eligible: f.Eligible, gossip.Decided: f.Decided, gossip.Sealed: f.Sealed, gossip.ControlPlane: f.ControlPlane, gossip.Joining: f.Joining,
	} {
		if set {
			out |= flag
		}
	}
	return out
}

// SetKeys replaces Deps.Keys and Deps.JoinKeys.
func (g *Group) SetKeys(keys, joinKeys [][]byte) error { return g.group.SetKeys(keys, joinKeys) }

// Search returns the discovery that finds addresses for gossip.
func (g *Group) Search() *discovery.Search { return g.search }
