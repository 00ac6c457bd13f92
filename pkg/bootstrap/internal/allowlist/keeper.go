package allowlist

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

const (
	// tick is how often the keeper checks whether a refresh is due. The check sends nothing.
	tick = time.Second
	// idleInterval bounds how long a server takes to notice a removal.
	idleInterval = 20 * time.Second
	// When a new server appears or is listed, the list is refreshed at every tick for eagerPeriod,
	// which also catches its other addresses. One that is still not listed may wait for approval for
	// days, so waitingInterval applies after that.
	eagerPeriod, waitingInterval = time.Minute, 5 * time.Second
	// perServer slows down workers in large clusters, which limits a control plane to 200 requests a second.
	perServer   = 5 * time.Millisecond
	callTimeout = 5 * time.Second
	// maxHistory is the number of earlier versions for which a control plane can send a difference.
	maxHistory = 256
)

// Deps are the keeper's adapters.
type Deps struct {
	Firewall seam.Firewall
	Store    seam.AllowlistStore
}

// Keeper keeps the firewall's list of members up to date, and serves it on control planes.
type Keeper struct {
	*session.Session
	deps Deps

	mu       sync.Mutex
	current  version
	history  []change
	reported agent.Allowlist // by callers since the last refresh
	// derived is true while the list comes from the local directory.
	derived bool
	// wanted is true if a request needs a refresh.
	wanted bool

	// Only Run uses these.
	absent       map[string]time.Time
	informed     map[string]bool // control planes that have recorded this server's addresses
	source       string          // the control plane that sent the list
	missingSince time.Time       // since when the source has not listed this server
	unsaved      bool
	problem      error
}

// New returns a keeper. It does nothing in a cluster with private node addresses.
func New(s *session.Session, d Deps) *Keeper {
	return &Keeper{Session: s, deps: d, current: versionOf(nil), reported: agent.Allowlist{}, absent: map[string]time.Time{}, informed: map[string]bool{}}
}

// Load configures the firewall with the stored list. It must be called before the firewall runs.
func (k *Keeper) Load() {
	var list agent.Allowlist
	if k.Cluster.Spec.Network.PublicNodes() {
		var err error
		if list, err = k.deps.Store.Load(); err != nil {
			k.Log.Warn("cannot read the members' addresses; fetching them again", "error", err)
		}
	}
	k.mu.Lock()
	k.current = versionOf(list)
	k.mu.Unlock()
	k.configure(list)
}

func (k *Keeper) configure(list agent.Allowlist) {
	f := plan.FirewallFor(k.Cluster.Spec, k.Self.Device)
	f.Members = list.Addresses()
	k.deps.Firewall.Set(f)
}

// Run refreshes the list until ctx is done. It must start once this server has a role.
func (k *Keeper) Run(ctx context.Context, d election.Decree) error {
	if !k.Cluster.Spec.Network.PublicNodes() {
		return nil
	}
	var refreshed, eagerUntil time.Time
	var expected []string
	for complete := false; ; {
		peers, now := k.Fabric.Gossip.Peers(), time.Now()
		// Gossip only decides when to ask. It never adds an address.
		unlisted, wanted := k.pending(peers)
		if !slices.Equal(unlisted, expected) || refreshed.IsZero() {
			expected, eagerUntil = unlisted, now.Add(eagerPeriod)
		}
		interval := waitingInterval
		switch {
		case wanted, now.Before(eagerUntil) && k.IsControlPlane():
			interval = 0
		case now.Before(eagerUntil):
			interval = time.Duration(len(peers)) * perServer
		case complete && len(unlisted) == 0:
			interval = idleInterval
		}
		if now.Sub(refreshed) >= interval {
			complete, refreshed = k.refresh(ctx, d, peers), now
		}
		if session.Sleep(ctx, tick) != nil {
			return nil
		}
	}
}

// pending returns the sorted peers that are not in the list, and whether a request needs a refresh.
func (k *Keeper) pending(peers []seam.Peer) (unlisted []string, wanted bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, p := range peers {
		if _, ok := k.current.list[p.Inst]; !ok {
			unlisted = append(unlisted, p.Inst)
		}
	}
	slices.Sort(unlisted)
	wanted, k.wanted = k.wanted, false
	return unlisted, wanted
}

// refresh updates and stores the list. It reports whether nothing is left to retry.
func (k *Keeper) refresh(ctx context.Context, d election.Decree, peers []seam.Peer) bool {
	own := plan.SourceAddresses(k.Self.Node, k.Self.Device)
	complete := k.exchange(ctx, d, peers, own, k.readDirectory(ctx, own))
	var err error
	if k.unsaved {
		if err = k.deps.Store.Save(k.version().list); err != nil {
			err = fmt.Errorf("cannot store the members' addresses, so the firewall will block new members for a short time after a reboot: %w", err)
		}
		k.unsaved = err != nil
	}
	if err != nil {
		k.Board.SetProblem(err)
	} else if k.problem != nil {
		k.Board.ClearProblem(k.problem)
	}
	k.problem = err
	return complete
}

// readDirectory derives the list from the local directory, and reports whether that is available.
// If not, it adds the callers that Allowlist has admitted.
func (k *Keeper) readDirectory(ctx context.Context, own []netip.Addr) bool {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	db, err := k.Directory.Open()
	var records []member.Record
	if err == nil {
		records, err = db.Records(ctx)
	}
	k.mu.Lock()
	reported := k.reported
	k.reported = agent.Allowlist{}
	k.mu.Unlock()

	list := agent.Allowlist{}
	if err == nil {
		reported[k.Self.Inst] = agent.Allowed{Addresses: own}
		list = derive(k.version().list, reported, records, k.absent, time.Now())
	} else {
		maps.Copy(list, k.version().list)
		maps.Copy(list, reported)
	}
	if err == nil || len(reported) > 0 {
		k.adopt(versionOf(list))
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.derived = err == nil
	return k.derived
}

// exchange reports this server's addresses to each reachable control plane that lacks them, and
// fetches the list unless have is set. It reports whether both succeeded.
func (k *Keeper) exchange(ctx context.Context, d election.Decree, peers []seam.Peer, own []netip.Addr, have bool) bool {
	calls, ok := k.Fabric.Calls.(seam.AllowlistCalls)
	if !ok {
		return have
	}
	complete := true
	reachable, others := k.controlPlanes(d, peers)
	for i, p := range slices.Concat(reachable, others) {
		if have && (k.informed[p.Inst] || i >= len(reachable)) {
			continue
		}
		one, cancel := context.WithTimeout(ctx, callTimeout)
		current := k.version()
		reply, err := calls.Allowlist(one, p, agent.AllowlistRequest{Addresses: own, Known: current.digest})
		cancel()
		if err == nil && !have {
			if current, err = current.apply(reply); err == nil {
				have, k.source = true, p.Inst
				k.adopt(current)
				k.registerIfMissing(ctx, d, reply.Listed)
			}
		}
		if err != nil && !errors.Is(err, agent.ErrNotReady) {
			k.Log.Debug("cannot fetch the members' addresses", "from", p.Address, "error", err)
		}
		k.informed[p.Inst] = err == nil && reply.Listed
		complete = complete && (k.informed[p.Inst] || i >= len(reachable))
	}
	return complete && have
}

// registerIfMissing claims this server's row again if the directory has lacked it for a while, as
// after a restore from a snapshot that is older than this server.
func (k *Keeper) registerIfMissing(ctx context.Context, d election.Decree, listed bool) {
	switch {
	case listed:
		k.missingSince = time.Time{}
	case k.missingSince.IsZero():
		k.missingSince = time.Now()
	case time.Since(k.missingSince) >= idleInterval:
		k.missingSince = time.Now()
		if err := k.Registration.ClaimAgain(ctx, d); err != nil {
			k.Log.Warn("the other servers' firewalls do not admit this server, and it cannot register again", "error", err)
		}
	}
}

// controlPlanes returns the other control planes that gossip sees, the last source first, and those
// that it does not see. The list matters because a control plane without a directory does not
// advertise its role.
func (k *Keeper) controlPlanes(d election.Decree, peers []seam.Peer) (reachable, others []agent.Peer) {
	list := k.version().list
	unseen := map[string]netip.Addr{}
	if len(list) == 0 {
		unseen[d.Leader.Inst] = d.Leader.Address
	}
	for inst, entry := range list {
		if entry.ControlPlane {
			unseen[inst] = entry.Addresses[0]
		}
	}
	for _, p := range peers {
		if _, listed := unseen[p.Inst]; p.Inst != k.Self.Inst && (listed || p.ControlPlane) {
			reachable = append(reachable, agent.Peer{Inst: p.Inst, Address: p.Address})
		}
		delete(unseen, p.Inst)
	}
	if i := slices.IndexFunc(reachable, func(p agent.Peer) bool { return p.Inst == k.source }); i > 0 {
		reachable[0], reachable[i] = reachable[i], reachable[0]
	}
	for inst, address := range unseen {
		others = append(others, agent.Peer{Inst: inst, Address: address})
	}
	return reachable, others
}

func (k *Keeper) version() version {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.current
}

// adopt makes next the current list, and passes it to the firewall.
func (k *Keeper) adopt(next version) {
	was := k.version()
	if next.digest == was.digest {
		return
	}
	k.mu.Lock()
	k.current, k.history = next, append(k.history[max(0, len(k.history)+1-maxHistory):], changeBetween(was, next))
	k.mu.Unlock()
	k.unsaved = true
	k.configure(next.list)
	k.Log.Info("members in the firewall changed", "members", len(next.list))
}
