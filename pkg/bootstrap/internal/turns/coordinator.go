package turns

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
)

// LedgerName is the name of the ledger, a ConfigMap in kube-system that lists the servers that hold a
// turn.
const LedgerName = "muster-turns"

// ledgerStore reads and writes ConfigMaps, as Authority does.
type ledgerStore interface {
	ConfigMap(ctx context.Context, name string) (data map[string]string, version string, err error)
	WriteConfigMap(ctx context.Context, name string, data map[string]string, version string) (next string, err error)
}

// coordinator answers requests for turns from one shared survey of all members, so that calls grow
// linearly with the cluster. Every control plane has one, and the ledger's resource version keeps
// them from granting more than they should.
type coordinator struct {
	session *session.Session
	store   ledgerStore // nil if there is no ledger

	size atomic.Int64 // number of servers in the last survey

	lock     chan struct{} // a mutex whose acquisition can be cancelled
	servers  []Server
	index    map[string]int // into servers, by instance
	workers  int
	surveyed time.Time // when the last survey started
	ledger   map[string]string
	version  string
}

func newCoordinator(s *session.Session, store ledgerStore) *coordinator {
	return &coordinator{session: s, store: store, lock: make(chan struct{}, 1)}
}

func (c *coordinator) acquire(ctx context.Context) (release func(), err error) {
	select {
	case c.lock <- struct{}{}:
		return func() { <-c.lock }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// interval returns the minimum time between two surveys, which keeps them below 100 calls a second.
func (c *coordinator) interval() time.Duration {
	return time.Second + time.Duration(len(c.servers))*10*time.Millisecond
}

// answer decides a member's request, and records a granted claim in the ledger.
func (c *coordinator) answer(ctx context.Context, inst string, r agent.TurnRequest) (v agent.TurnReply, err error) {
	if !r.Task.Traits().Turn {
		return v, fmt.Errorf("%w: unknown task %q", agent.ErrRefused, session.Sanitise(string(r.Task), 40))
	}
	r.Target = session.Sanitise(r.Target, 64)
	claimedAt := time.Now().Add(-max(r.ClaimedFor, 0))
	release, err := c.acquire(ctx)
	if err != nil {
		return v, err
	}
	defer release()
	maxAge := c.interval()
	if !r.Claimed {
		maxAge *= 3
	}
	if time.Since(c.surveyed) >= maxAge {
		if err := c.survey(ctx); err != nil {
			return v, err
		}
	}
	at, known := c.index[inst]
	switch {
	case !known:
		return agent.TurnReply{Why: "this server is not listed in the directory yet"}, nil
	case r.Claimed && !c.surveyed.After(claimedAt):
		return agent.TurnReply{Why: "checking that no other server has claimed the upkeep turn"}, nil
	}
	self := &c.servers[at]
	v = Decide(Request{
		Self: *self, Task: r.Task, Ordered: r.Target, Revision: r.Revision, Claimed: r.Claimed,
		MaxUnavailable: c.session.Cluster.Spec.Upkeep.WorkersAtOnce(c.workers), NoLedger: c.store == nil,
	}, c.servers)
	if !v.Granted || !r.Claimed || c.store == nil || self.Hold.Task == r.Task && self.Hold.Revision == r.Revision {
		return v, nil
	}
	written, err := c.write(ctx, map[string]*Hold{inst: {Node: self.Name, Task: r.Task, Revision: r.Revision, Since: c.session.Now().UTC()}})
	if err == nil && !written {
		return agent.TurnReply{Why: "another control plane has just granted an upkeep turn; retrying"}, c.read(ctx)
	}
	return v, err
}

// survey queries all members, and removes finished turns from the ledger. It reads the ledger first, so
// that every entry is older than the response that ends it.
func (c *coordinator) survey(ctx context.Context) error {
	// A caller that gives up must not make all servers look unreachable to the next one.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 15*time.Second)
	defer cancel()
	began := time.Now()
	if err := c.read(ctx); err != nil {
		return err
	}
	all, err := c.session.MemberStatuses(ctx)
	if err != nil {
		return err
	}
	// After a pause, nothing is known about the time in between.
	elapsed := began.Sub(c.surveyed)
	if elapsed > 2*longestPoll {
		c.index = nil
	}
	servers := make([]Server, len(all))
	for i, st := range all {
		if at, known := c.index[st.Inst]; known {
			servers[i] = c.servers[at]
		}
		servers[i] = servers[i].Seen(st, elapsed)
	}
	slices.SortFunc(servers, Order)
	c.servers, c.index, c.workers, c.surveyed = servers, make(map[string]int, len(servers)), 0, began
	for i, s := range servers {
		if c.index[s.Inst] = i; !s.ControlPlane {
			c.workers++
		}
	}
	c.size.Store(int64(len(servers)))
	c.attach()
	changes := map[string]*Hold{}
	for inst := range c.ledger {
		at, known := c.index[inst]
		if !known || servers[at].Released() {
			changes[inst] = nil
		} else if hold := servers[at].Hold; !hold.RolledBack && servers[at].Upkeep.State == member.UpkeepRolledBack {
			hold.RolledBack = true
			changes[inst] = &hold
		}
	}
	if len(changes) > 0 {
		_, err = c.write(ctx, changes) // after a conflict, the next survey tries again
	}
	return err
}

func (c *coordinator) read(ctx context.Context) error {
	if c.store == nil {
		return nil
	}
	ledger, version, err := c.store.ConfigMap(ctx, LedgerName)
	if err == nil {
		c.ledger, c.version = ledger, version
		c.attach()
	}
	return err
}

// write changes entries of the ledger, unless another control plane has changed it since it was
// read. A nil entry is removed.
func (c *coordinator) write(ctx context.Context, changes map[string]*Hold) (written bool, err error) {
	ledger := map[string]string{}
	maps.Copy(ledger, c.ledger)
	for inst, hold := range changes {
		if delete(ledger, inst); hold != nil {
			text, err := json.Marshal(hold)
			if err != nil {
				return false, err
			}
			ledger[inst] = string(text)
		}
	}
	version, err := c.store.WriteConfigMap(ctx, LedgerName, ledger, c.version)
	if err != nil || version == "" {
		return false, err
	}
	c.ledger, c.version = ledger, version
	c.attach()
	return true, nil
}

// attach sets each server's ledger entry.
func (c *coordinator) attach() {
	for i := range c.servers {
		c.servers[i].Hold = ParseHold(c.ledger[c.servers[i].Inst])
	}
}

// ParseHold parses an entry of the ledger. An entry that is invalid still counts as a turn.
func ParseHold(text string) (hold Hold) {
	if text != "" && (json.Unmarshal([]byte(text), &hold) != nil || hold.Task == "") {
		hold.Task = "upkeep"
	}
	return hold
}

// tidy removes the last turns of a rollout from the ledger once requests have stopped. Otherwise a server
// that fails weeks later would appear to have failed during its turn.
func (c *coordinator) tidy(ctx context.Context) error {
	for session.Sleep(ctx, time.Minute) == nil {
		release, err := c.acquire(ctx)
		if err != nil {
			return nil
		}
		if time.Since(c.surveyed) >= time.Minute {
			one, cancel := context.WithTimeout(ctx, session.MaxRetryDelay)
			if err = c.read(one); err == nil && len(c.ledger) > 0 {
				err = c.survey(one)
			}
			cancel()
		}
		if release(); err != nil {
			c.session.Log.Debug("cannot remove the records of finished upkeep turns", "error", err)
		}
	}
	return nil
}
