package routing

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/pkg/services"
)

// ServiceWatcher determines which Service addresses this server may announce or hold on the link.
type ServiceWatcher struct {
	*session.Session
	watch     seam.ServiceWatch
	announcer *Announcer
	link      linkServices
	network   seam.Network
}

// watchState is the state that a ServiceWatcher has observed.
type watchState struct {
	changed chan struct{} // capacity 1

	mu       sync.Mutex
	services []services.Service
	excluded string            // why this server announces no Services
	read     map[string]bool   // the resources that have been read at least once
	lost     map[string]string // the error of each failing watch
	since    time.Time         // when the first of those watches failed
}

// The watched resources.
const (
	resourceServices = "Services"
	resourceNode     = "this server's Node"
)

// update applies an observed change, or records that a watch has failed.
func (s *watchState) update(what string, now time.Time, err error, change func()) {
	s.mu.Lock()
	if err != nil {
		if len(s.lost) == 0 {
			s.since = now
		}
		s.lost[what] = err.Error()
	} else {
		delete(s.lost, what)
		s.read[what] = true
		change()
	}
	s.mu.Unlock()
	select {
	case s.changed <- struct{}{}:
	default: // a notification is already pending
	}
}

// Run passes Service addresses to the speaker and to muster-link until ctx is cancelled. The last known
// addresses stay in use while the API server is unreachable. Until the first successful read, both
// units keep their existing addresses.
func (w *ServiceWatcher) Run(ctx context.Context, controlPlane bool) {
	_, announces := plan.Announces(w.Cluster.Spec, w.Self.Device, controlPlane)
	if _, holds := plan.HoldsOnLink(w.Cluster.Spec, controlPlane); !announces && !holds {
		return
	}
	s := &watchState{changed: make(chan struct{}, 1), read: map[string]bool{}, lost: map[string]string{}}
	var watches sync.WaitGroup
	defer watches.Wait()
	watches.Go(func() {
		w.watch.FollowServices(ctx, func(list []services.Service) {
			s.update(resourceServices, w.Now(), nil, func() { s.services = list })
		}, func(err error) { s.update(resourceServices, w.Now(), err, nil) })
	})
	watches.Go(func() {
		w.watch.FollowLabels(ctx, w.Self.Node.Name, func(labels map[string]string, exists bool) {
			s.update(resourceNode, w.Now(), nil, func() {
				if s.excluded = services.Excluded(labels); !exists {
					s.excluded = "this server's Node was not found"
				}
			})
		}, func(err error) { s.update(resourceNode, w.Now(), err, nil) })
	})
	firstSeen := w.announced()
	for {
		again := w.reconcile(s, &firstSeen)
		if again == 0 {
			again = 5 * time.Minute
		}
		select {
		case <-ctx.Done():
			return
		case <-s.changed:
		case <-time.After(again):
		}
	}
}

// announced returns the addresses that the speaker or muster-link had before this agent started. They
// are treated as stable already.
func (w *ServiceWatcher) announced() services.Stands {
	firstSeen := services.Stands{}
	former, _, _ := w.announcer.speaker.Planned() // the Announcer logs any error
	for _, a := range slices.Concat(former, w.link.PlannedServices()) {
		firstSeen[a.Prefix.Addr()] = time.Time{}
	}
	return firstSeen
}

// reconcile updates the announced addresses once. It returns the delay until the next update is due,
// or 0 if none is.
func (w *ServiceWatcher) reconcile(s *watchState, firstSeen *services.Stands) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	lb, now := w.Cluster.Spec.Network.Assigned(), w.Now()
	known := s.read[resourceServices] && s.read[resourceNode]
	status := member.ServicesStatus{Excluded: s.excluded}
	if len(s.lost) > 0 {
		status.LostSince, status.Lost = s.since, cmp.Or(s.lost[resourceServices], s.lost[resourceNode])
	}
	var again time.Duration
	if known {
		status.InUse, status.Addresses = services.InUse(lb, s.services)
		*firstSeen = firstSeen.Next(s.services, now)
		var list []services.Announced
		if s.excluded == "" {
			list, again = services.Announce(lb, s.services, *firstSeen, now)
		}
		addresses := w.forPlans(list)
		w.network.Reject(plan.StraysFor(w.Cluster.Spec, w.Self.Device, addresses))
		w.announcer.announce(plan.ServicesVia(w.Cluster.Spec, cluster.ViaBGP, addresses))
		onLink := plan.ServicesVia(w.Cluster.Spec, cluster.ViaLink, addresses)
		for i := range onLink {
			onLink[i].Affinity = false // these have one holder anyway, and earlier releases reject the field
		}
		w.link.SetServices(onLink)
	}
	w.Board.Update(func(st *member.Status) {
		if was := st.Network.Services; was != nil {
			status.Announced = was.Announced
		}
		st.Network.Services = &status
	})
	return again
}

// forPlans converts addresses for the units' plans, adding kube-proxy's health check URL for each
// Service with externalTrafficPolicy: Local.
func (w *ServiceWatcher) forPlans(list []services.Announced) []plan.ServiceAddress {
	out := []plan.ServiceAddress{}
	for _, a := range list {
		one := plan.ServiceAddress{Prefix: netip.PrefixFrom(a.Address, a.Address.BitLen()), Service: a.Services, Affinity: a.Affinity}
		if a.HealthPort != 0 {
			one.HealthURL = "http://" + netip.AddrPortFrom(w.Self.Node.Private, a.HealthPort).String() + "/healthz"
		}
		out = append(out, one)
	}
	return out
}
