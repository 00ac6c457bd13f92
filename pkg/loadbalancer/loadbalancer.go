// Package loadbalancer gives addresses to Services of type LoadBalancer, as pkg/services
// decides. Every control plane may do this at any time, and several at once: who holds an
// address is the one Kubernetes object that can have its name, and each write fails when
// somebody else wrote since.
//
// Floor 2, for muster's own programs. docs/formats.md describes the objects.
package loadbalancer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/services"
)

// Cluster is what is read and written of Kubernetes.
type Cluster interface {
	Claims(ctx context.Context) ([]services.Claim, error)
	Services(ctx context.Context) ([]services.Service, error)
	// WriteClaim makes a claim that has no version, and replaces the holders of one that
	// still has its version; next is empty when somebody else was faster.
	WriteClaim(ctx context.Context, c services.Claim) (next string, err error)
	// DeleteClaim and WriteStatus do nothing, and say so, when the object has changed.
	DeleteClaim(ctx context.Context, c services.Claim) (done bool, err error)
	WriteStatus(ctx context.Context, s *services.Service, addresses []netip.Addr) (done bool, err error)
	// Tell writes an event for people; the same one twice within an hour is one.
	Tell(ctx context.Context, n services.Note) error
	// Follow calls changed with all Services after each change of one, until ctx ends, and
	// lost with the reason when it cannot see changes.
	Follow(ctx context.Context, changed func([]services.Service), lost func(error))
}

// Times between two looks.
const (
	gather = 50 * time.Millisecond // changes seldom come alone, and another may be faster
	idle   = 10 * time.Minute      // at which everything is looked at although nothing changed
	retry  = 5 * time.Second       // after an error
)

// eventBudget is how long one look writes events, so that thousands of warnings do not delay the next assignment.
const eventBudget = time.Second

// State is how far the assigning is.
type State struct {
	Waiting int   // Services without the address that they should have
	Problem error // why nothing is assigned now
}

// Assigner works for one control plane.
type Assigner struct {
	Cluster Cluster
	Rules   services.Rules
	Now     func() time.Time
	Log     *slog.Logger
	// Nodes is required if a pool has `via: nodes`, and otherwise nil.
	Nodes *Nodes

	mu      sync.Mutex // the changes come from elsewhere
	decider services.Assigner
}

// Run gives addresses until ctx ends. report hears how far it is.
func (a *Assigner) Run(ctx context.Context, report func(State)) {
	changes := make(chan struct{}, 1)
	var following sync.WaitGroup
	defer following.Wait()
	following.Go(func() {
		a.Cluster.Follow(ctx, func(all []services.Service) {
			a.saw(all)
			signal(changes)
		}, func(err error) { a.Log.Debug("watching Services", "error", err) })
	})
	looked := func() {}
	if a.Nodes != nil {
		following.Go(func() { a.Nodes.follow(ctx, changes) })
		var stop func()
		looked, stop = a.Nodes.watchBackends(ctx, changes)
		defer stop()
	}
	said := ""
	for ctx.Err() == nil {
		waiting, again, err := a.Look(ctx)
		if ctx.Err() != nil {
			return
		}
		looked()
		report(State{waiting, err})
		if err != nil {
			again = retry
			if err.Error() != said {
				a.Log.Warn("assigning addresses to Services", "error", err)
			}
		}
		said = fmt.Sprint(err)
		timer := time.NewTimer(again)
		select {
		case <-ctx.Done():
		case <-timer.C:
		case <-changes:
			timer.Reset(gather + rand.N(gather))
			select {
			case <-ctx.Done():
			case <-timer.C:
			}
		}
		timer.Stop()
	}
}

func (a *Assigner) saw(all []services.Service) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.decider.Saw(a.Now(), all)
}

// Look reads everything and does what is to be done now. again says when to look next
// although nothing changed, waiting how many Services lack an address.
func (a *Assigner) Look(ctx context.Context) (waiting int, again time.Duration, err error) {
	claims, err := a.Cluster.Claims(ctx) // first: the holders of these are among the Services, or gone
	if err != nil {
		return 0, 0, fmt.Errorf("reading address claims: %w", err)
	}
	all, err := a.Cluster.Services(ctx)
	if err != nil {
		return 0, 0, fmt.Errorf("reading Services: %w", err)
	}
	var topology services.Topology
	var nodesErr error // does not hold up the other pools
	if a.Nodes != nil {
		topology, nodesErr = a.Nodes.view(all, a.Rules.OnlyOwn)
		if err := a.Nodes.protect(ctx, a.Now(), a.Rules.Reserved); err != nil {
			nodesErr = err
		}
	}
	a.mu.Lock()
	a.decider.Rules, a.decider.Topology = a.Rules, topology
	plan := a.decider.Next(a.Now(), claims, all)
	a.mu.Unlock()
	w := work{Assigner: a, versions: map[netip.Addr]string{}}
	for _, g := range plan.Gifts {
		w.do(func() (bool, error) { return w.give(ctx, g) })
	}
	for _, c := range plan.Rest {
		w.do(func() (bool, error) {
			next, err := a.Cluster.WriteClaim(ctx, c)
			return next != "", err
		})
	}
	for _, c := range plan.Release {
		w.do(func() (bool, error) { return a.Cluster.DeleteClaim(ctx, c) })
	}
	again = idle
	deadline := a.Now().Add(eventBudget)
	for _, n := range plan.Notes {
		if a.Now().After(deadline) {
			again = retry
			break
		}
		a.tell(ctx, n)
	}
	if plan.Again > 0 {
		again = min(again, plan.Again)
	}
	if w.changed || len(plan.Rest)+len(plan.Release) > 0 { // a claim that changes tells nobody
		again = gather + rand.N(gather)
	}
	return plan.Waiting, again, cmp.Or(w.err, nodesErr)
}

// work is what one look led to.
type work struct {
	*Assigner
	versions map[netip.Addr]string // of claims that were written since they were read
	changed  bool                  // what was read is no longer so
	err      error
}

// do goes on after an answer that is about one object, and not after any other error.
func (w *work) do(step func() (bool, error)) {
	var answer *kubeapi.StatusError
	if w.err != nil && !errors.As(w.err, &answer) {
		return
	}
	done, err := step()
	w.changed = w.changed || !done && err == nil
	if err != nil {
		w.err = err
	}
}

// give claims the addresses of a Service, and then writes them into its status.
func (w *work) give(ctx context.Context, g services.Gift) (bool, error) {
	for _, c := range g.Claims {
		made := c.Version == ""
		if v, written := w.versions[c.Address]; written {
			c.Version = v
		}
		next, err := w.Cluster.WriteClaim(ctx, c)
		if err != nil {
			return false, fmt.Errorf("claiming %s for Service %s: %w", c.Address, g.Service, err)
		}
		if next == "" {
			if made {
				w.mu.Lock()
				w.decider.Occupied(w.Now(), c.Address)
				w.mu.Unlock()
			}
			return false, nil
		}
		w.versions[c.Address] = next
	}
	if g.Addresses == nil {
		return true, nil
	}
	done, err := w.writeStatus(ctx, g)
	if err != nil || !done {
		return done, err
	}
	w.mu.Lock()
	w.decider.Written(g)
	w.mu.Unlock()
	w.Log.Info("assigned addresses to a Service", "service", g.Service.String(), "addresses", g.Addresses)
	var texts []string
	for _, a := range g.Addresses {
		texts = append(texts, a.String())
	}
	if len(texts) > 0 {
		w.tell(ctx, services.Note{Service: g.Service, Reason: services.AddressAssigned, Text: "assigned " + strings.Join(texts, " and ")})
	}
	return true, nil
}

func (w *work) writeStatus(ctx context.Context, g services.Gift) (bool, error) {
	if g.NodePool != (services.NodePool{}) {
		return w.Nodes.Kubernetes.writeStatus(ctx, g.Service, g.Addresses, g.NodePool)
	}
	return w.Cluster.WriteStatus(ctx, g.Service, g.Addresses)
}

// tell writes an event. Assigning does not depend on it: a namespace that is being deleted
// takes none.
func (a *Assigner) tell(ctx context.Context, n services.Note) {
	if err := a.Cluster.Tell(ctx, n); err != nil {
		a.Log.Debug("writing an event", "service", n.Service.String(), "reason", n.Reason, "error", err)
	}
}
