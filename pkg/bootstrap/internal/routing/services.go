package routing

import (
	"cmp"
	"context"
	"net/netip"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/pkg/services"
)

// serviceFollower finds out which addresses of Services this server may announce.
type serviceFollower struct {
	*session.Session
	watch     seam.ServiceWatch
	announcer *announcer
	network   seam.Network
}

// sight is what a serviceFollower sees.
type sight struct {
	changed chan struct{} // holds one

	mu       sync.Mutex
	services []services.Service
	excluded string            // why this server takes no part
	read     map[string]bool   // what was read once
	lost     map[string]string // why changes of it are not seen
	since    time.Time         // something is lost
}

// What is followed.
const (
	seenServices = "Services"
	seenNode     = "this server's Node"
)

// note changes what is seen, or says why it is not.
func (s *sight) note(what string, now time.Time, err error, change func()) {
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
	default: // it is about to look anyway
	}
}

// Run tells the announcer until ctx ends. What was seen last stays announced while the
// API is out of reach, and before it was read once, what the speaker has.
func (f *serviceFollower) Run(ctx context.Context, controlPlane bool) {
	if _, serves := plan.Announces(f.Cluster.Spec, f.Self.Device, controlPlane); !serves {
		return
	}
	s := &sight{changed: make(chan struct{}, 1), read: map[string]bool{}, lost: map[string]string{}}
	var watches sync.WaitGroup
	defer watches.Wait()
	watches.Go(func() {
		f.watch.FollowServices(ctx, func(list []services.Service) {
			s.note(seenServices, f.Now(), nil, func() { s.services = list })
		}, func(err error) { s.note(seenServices, f.Now(), err, nil) })
	})
	watches.Go(func() {
		f.watch.FollowLabels(ctx, f.Self.Node.Name, func(labels map[string]string, there bool) {
			s.note(seenNode, f.Now(), nil, func() {
				if s.excluded = services.Excluded(labels); !there {
					s.excluded = "it has no Node in Kubernetes"
				}
			})
		}, func(err error) { s.note(seenNode, f.Now(), err, nil) })
	})
	stands := f.announced()
	for {
		again := f.decide(s, &stands)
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

// announced are the addresses that the speaker had before this agent began: they have
// stood long enough.
func (f *serviceFollower) announced() services.Stands {
	stands := services.Stands{}
	former, _, err := f.announcer.speaker.Planned()
	if err != nil {
		return stands // the announcer has said so
	}
	for _, a := range former {
		stands[a.Prefix.Addr()] = time.Time{}
	}
	return stands
}

// decide is one look. It returns after which time another is due, 0 for none.
func (f *serviceFollower) decide(s *sight, stands *services.Stands) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	lb, now := f.Cluster.Spec.Network.LoadBalancer, f.Now()
	known := s.read[seenServices] && s.read[seenNode]
	status := member.ServicesStatus{Excluded: s.excluded}
	if len(s.lost) > 0 {
		status.LostSince, status.Lost = s.since, cmp.Or(s.lost[seenServices], s.lost[seenNode])
	}
	var again time.Duration
	if known {
		status.InUse, status.Addresses = services.InUse(lb, s.services)
		*stands = stands.Next(s.services, now)
		var list []services.Announced
		if s.excluded == "" {
			list, again = services.Announce(lb, s.services, *stands, now)
		}
		its := f.forSpeaker(list)
		f.network.Reject(plan.StraysFor(f.Cluster.Spec, f.Self.Device, its))
		f.announcer.announce(its)
	}
	f.Board.Update(func(st *member.Status) {
		if was := st.Network.Services; was != nil {
			status.Announced = was.Announced
		}
		st.Network.Services = &status
	})
	return again
}

// forSpeaker says where kube-proxy tells of each Service with policy Local.
func (f *serviceFollower) forSpeaker(list []services.Announced) []plan.ServiceAddress {
	out := []plan.ServiceAddress{}
	for _, a := range list {
		one := plan.ServiceAddress{Prefix: netip.PrefixFrom(a.Address, a.Address.BitLen()), Service: a.Services}
		if a.HealthPort != 0 {
			one.HealthURL = "http://" + netip.AddrPortFrom(f.Self.Node.Private, a.HealthPort).String() + "/healthz"
		}
		out = append(out, one)
	}
	return out
}
