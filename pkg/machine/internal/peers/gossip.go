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

// Group is gossip as the flow sees it. An own instance that answers at another
// address too is among the peers, for the fence to judge; gossip itself keeps one
// address for each.
type Group struct {
	inst    string
	address netip.Addr
	log     *slog.Logger
	group   *gossip.Group
	search  *discovery.Search
	changes chan struct{}
	members func() []member.Record

	mu     sync.Mutex
	twin   netip.Addr
	roster []member.Record
	read   time.Time // when roster was
}

// Deps is what a Group needs.
type Deps struct {
	Cluster cluster.Cluster
	Self    bootstrap.Self
	// Keys encrypt gossip: the first is used, and all are accepted. JoinKeys only allow a join request.
	Keys, JoinKeys [][]byte
	Members        func() []member.Record // as stored on this disk
	Settled        func() bool            // whether this server can stop searching intensively
	Log            *slog.Logger
}

// New opens the gossip port and prepares discovery. Run starts both.
func New(ctx context.Context, d Deps) (*Group, error) {
	spec, self, at := d.Cluster.Spec, d.Self, d.Self.Node.Private
	r := newGroup(self.Inst, at, d.Log)
	r.members = d.Members
	var err error
	r.group, err = gossip.Join(ctx, gossip.Config{
		Inst: self.Inst, HW: self.HW, Address: at, Port: spec.Ports.Gossip,
		Label: spec.ID[:16], Key: d.Keys[0], Accept: d.Keys[1:], Knock: d.JoinKeys, Member: r.member, Switch: gossip.SwitchTag(self.Device.Switch),
		Flags:  gossipFlags(bootstrap.Flags{Eligible: self.Eligible, Joining: spec.Join.CA != ""}),
		Logger: d.Log, Settled: d.Settled, Conflict: r.conflict,
	})
	if err != nil {
		return nil, err
	}
	r.search = discovery.New(self.Inst, at, waysOf(d.Cluster, self, r, d.Settled), r, d.Settled, d.Log)
	return r, nil
}

func newGroup(inst string, address netip.Addr, log *slog.Logger) *Group {
	return &Group{inst: inst, address: address, log: log, changes: make(chan struct{}, 1)}
}

// conflict hears of every instance that gossip sees at two addresses. Only the
// two that are meant stop voting: else one copied disk would stop everybody.
func (r *Group) conflict(c gossip.Conflict) {
	r.log.Warn("one instance answers at two addresses: a disk was copied, or a server came back at another address",
		"inst", c.Inst, "address", c.Addresses[0], "other", c.Addresses[1])
	if c.Inst != r.inst {
		return
	}
	for _, a := range c.Addresses {
		if a != r.address {
			r.mu.Lock()
			r.twin = a
			r.mu.Unlock()
		}
	}
	r.nudge()
}

// copyAt is where the copy of this server's disk was seen. That it is out of sight
// says nothing: it may run behind a cut. It is no more when another instance answers
// at its address, which is what becomes of it when its state was removed.
func (r *Group) copyAt(peers []gossip.Peer) netip.Addr {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range peers {
		if p.Inst != r.inst && p.Address == r.twin {
			r.log.Info("the copy of this server's disk is no more: another instance answers at its address, so this one votes again", "address", r.twin, "inst", p.Inst)
			r.twin = netip.Addr{}
		}
	}
	return r.twin
}

// member is an instance as this disk lists it. Any stranger's packet may ask.
func (r *Group) member(inst string) (gossip.Peer, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.read) > 5*time.Second {
		r.roster, r.read = r.members(), time.Now()
	}
	for _, m := range r.roster {
		if m.Inst == inst && !m.Removed {
			flags := bootstrap.Flags{Decided: true, Sealed: true, ControlPlane: m.Role == member.ControlPlane, Joining: m.Extra}
			return gossip.Peer{Inst: inst, HW: m.HW, Address: m.Address, Flags: gossipFlags(flags)}, true
		}
	}
	return gossip.Peer{}, false
}

// nudge leaves one change to be read.
func (r *Group) nudge() {
	select {
	case r.changes <- struct{}{}:
	default: // one is there
	}
}

// forward joins the group's changes with those of conflict.
func (r *Group) forward(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.group.Changes():
			r.nudge()
		}
	}
}

// Run looks for peers and tells of changes until ctx ends.
func (r *Group) Run(ctx context.Context) error {
	work, ctx := errgroup.WithContext(ctx)
	work.Go(func() error {
		err := r.group.Run(ctx, r.search.Seeds, r.search.News())
		if ctx.Err() != nil {
			return nil
		}
		return err
	})
	work.Go(func() error { return r.forward(ctx) })
	work.Go(func() error { return r.search.Run(ctx) })
	return work.Wait()
}

// Ask and InSight are what discovery needs of gossip.
func (r *Group) Ask(at netip.Addr) bool { return r.group.Ask(at) }

// InSight are the servers that gossip sees.
func (r *Group) InSight() map[string]netip.Addr {
	out := map[string]netip.Addr{}
	for _, p := range r.group.Peers() {
		out[p.Inst] = p.Address
	}
	return out
}

func (r *Group) Peers() []bootstrap.Peer {
	peers := r.group.Peers()
	var out []bootstrap.Peer
	if twin := r.copyAt(peers); twin.IsValid() {
		out = append(out, bootstrap.Peer{Inst: r.inst, Address: twin})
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

func (r *Group) Changes() <-chan struct{} { return r.changes }

func (r *Group) SetFlags(f bootstrap.Flags) { r.group.SetFlags(gossipFlags(f)) }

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
func (r *Group) SetKeys(keys, joinKeys [][]byte) error { return r.group.SetKeys(keys, joinKeys) }

// Search returns the discovery that finds addresses for gossip.
func (r *Group) Search() *discovery.Search { return r.search }
