package link

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/internal/claim"
	"github.com/mustermetal/muster/pkg/internal/health"
	"github.com/mustermetal/muster/pkg/plan"
)

// target is an address in the plan.
type target struct {
	addr    netip.Addr
	elastic bool
	service string
	checks  []health.Address // one for each Service that uses the address

	iface   string   // empty if no interface is on the address's subnet
	segment *segment // nil if the address cannot be held there
	problem string   // why the interface cannot carry the address
	unfit   string   // why this server must not hold the address
}

// gate is the health of this server's API server.
type gate struct {
	health.Result
	known bool
	stop  context.CancelFunc
}

// targetsOf returns the addresses of a plan without duplicates, the Elastic IPs first.
func targetsOf(p plan.Link) (targets []*target) {
	byAddr := map[netip.Addr]*target{}
	add := func(addr netip.Addr, elastic bool) *target {
		if byAddr[addr] == nil {
			byAddr[addr] = &target{addr: addr, elastic: elastic}
			targets = append(targets, byAddr[addr])
		}
		return byAddr[addr]
	}
	for _, addr := range p.ElasticIPs {
		add(addr, true)
	}
	for _, s := range p.Services {
		if t := add(s.Prefix.Addr(), false); !t.elastic {
			t.service, t.checks = cmp.Or(t.service, s.Service), append(t.checks, health.Address{Prefix: s.Prefix, HealthURL: s.HealthURL})
		}
	}
	return targets
}

// alone reports whether this server is the cluster's only control plane, and has no Service address
// that another server could take.
func (p *process) alone() bool { return p.onlyControlPlane() && len(p.plan.Services) == 0 }

func (p *process) onlyControlPlane() bool { return strings.HasSuffix(p.plan.HealthURL, plan.Alone) }

func (p *process) setPlan(ctx context.Context, next plan.Link) {
	old := p.plan
	p.plan, p.targets = next, targetsOf(next)
	if old.Cluster != next.Cluster || old.Instance != next.Instance || old.Node != next.Node || old.Port != next.Port {
		for key, s := range p.segments {
			s.close()
			delete(p.segments, key)
		}
	}
	if old.HealthURL != next.HealthURL || old.HealthCA != next.HealthCA {
		p.watchAPIServer(ctx)
	}
	var checks []health.Address
	for _, t := range p.targets {
		checks = append(checks, t.checks...)
	}
	p.services.Set(next.ServiceURL, next.HealthCA, checks, time.Now())
	p.place()
}

// watchAPIServer restarts the probes. The previous result stays in effect until there is a new one.
func (p *process) watchAPIServer(ctx context.Context) {
	if p.gate.stop != nil {
		p.gate.stop()
	}
	if p.plan.HealthURL == "" {
		p.gate = gate{}
		return
	}
	ctx, p.gate.stop = context.WithCancel(ctx)
	prober := health.NewProber(p.plan.HealthURL, p.plan.HealthCA)
	p.workers.Go(func() {
		health.WatchForLink(ctx, prober, func(r health.Result) {
			p.post(ctx, func() {
				if ctx.Err() != nil {
					return
				}
				if r.Open != p.gate.Open {
					p.Log.Info("API server health changed", "healthy", r.Open, "reason", r.Why)
				}
				p.gate.known, p.gate.Result = true, r
				p.judge()
			})
		})
	})
}

// judge tells the state machines for which addresses this server is fit.
func (p *process) judge() {
	now := time.Now()
	wants := map[*segment][]claim.Want{}
	var offered []netip.Prefix
	for _, t := range p.targets {
		unhealthy := p.unhealthy(t, now)
		if !t.elastic && unhealthy == "" {
			offered = append(offered, t.checks[0].Prefix)
		}
		t.unfit = cmp.Or(t.problem, unhealthy)
		if t.segment == nil {
			continue
		}
		gated := t.elastic && t.problem == "" && !p.withheld // only the API server's health decides
		wants[t.segment] = append(wants[t.segment], claim.Want{
			Addr: t.addr, Elastic: t.elastic, Fit: t.unfit == "",
			Pending: gated && !p.gate.known, Slow: gated && p.gate.Slow, Alone: t.elastic && p.onlyControlPlane(),
		})
	}
	p.services.Note(offered, now)
	for _, s := range p.segments {
		s.setWants(wants[s], now)
	}
}

func (p *process) unhealthy(t *target, now time.Time) (why string) {
	switch {
	case !t.elastic:
		for _, check := range t.checks {
			why = cmp.Or(why, p.services.Against(check, now))
		}
	case p.withheld:
		why = "withheld by the agent"
	case !p.gate.Open:
		why = cmp.Or(p.gate.Why, "the API server has not been probed yet")
	}
	return why
}

// failed makes this server unfit for an address that the kernel has rejected, until the next retry.
func (p *process) failed(addr netip.Addr, err error) {
	t := p.targets[slices.IndexFunc(p.targets, func(t *target) bool { return t.addr == addr })]
	t.problem = fmt.Sprintf("cannot add the address to %s: %v", t.iface, err)
	p.Log.Error("cannot add the address", "address", addr, "interface", t.iface, "err", err)
	p.placeAt = time.Now().Add(retryPeriod)
	p.judge()
}

// place assigns each address to an interface, and opens and closes the segments accordingly.
func (p *process) place() {
	p.placeAt = time.Time{}
	ifaces, err := listInterfaces()
	if err != nil {
		p.Log.Warn("cannot list the network interfaces; retrying", "err", err)
		p.placeAt = time.Now().Add(time.Second)
		// Addresses stay where they are. Those of a new plan are placed by the retry.
		for _, t := range p.targets {
			for _, s := range p.segments {
				if slices.Contains(s.addrs, t.addr) {
					t.segment, t.iface = s, s.iface.name
				}
			}
		}
		p.judge()
		return
	}
	p.localMACs = map[[6]byte]bool{}
	for _, i := range ifaces {
		p.localMACs[i.mac] = true
	}
	used, failures := map[segmentKey]bool{}, map[segmentKey]error{}
	var leftovers []*target
	for _, t := range p.targets {
		i, why := choose(ifaces, p.plan.Interface, t.addr)
		if t.iface, t.segment, t.problem = i.name, nil, why; why != "" {
			continue
		}
		key := segmentKey{i.index, t.addr.Is6()}
		if !used[key] {
			used[key], failures[key] = true, p.useSegment(key, i)
		}
		if err := failures[key]; err != nil {
			t.problem, p.placeAt = fmt.Sprintf("cannot use %s: %v", i.name, err), time.Now().Add(retryPeriod)
			continue
		}
		t.segment = p.segments[key]
		switch own, found := i.find(t.addr); {
		case found && !own.shared:
			t.problem = fmt.Sprintf("%s is configured on %s as an address of this server: remove it there, or use an unused address in the cluster file", own.prefix, i.name)
		case !i.carrier:
			t.problem = i.name + " has no carrier"
		case found && t.elastic && !slices.Contains(t.segment.addrs, t.addr):
			leftovers = append(leftovers, t)
		}
	}
	for key, s := range p.segments {
		if !used[key] {
			s.close()
			delete(p.segments, key)
		}
	}
	p.judge()
	for _, t := range leftovers {
		t.segment.machine.Adopt(t.addr, time.Now())
	}
}

// useSegment opens a segment if necessary, and updates it with the state of its interface.
func (p *process) useSegment(key segmentKey, i iface) error {
	if p.segments[key] == nil {
		self := claim.Server{Cluster: parseID(p.plan.Cluster), Instance: parseID(p.plan.Instance), MAC: i.mac, Node: p.plan.Node}
		s, err := openSegment(key, self, p.plan.Port, p.wake, p.Log)
		if err != nil {
			return err
		}
		s.machine.SetYield(p.yielding, time.Now())
		p.segments[key] = s
	}
	s := p.segments[key]
	s.iface, s.permanent = i, p.onlyControlPlane()
	s.machine.SetLink(i.mac, i.carrier, time.Now())
	return nil
}

func parseID(text string) (id claim.ID) {
	_, _ = hex.Decode(id[:], []byte(text)) // checkPlan has validated it
	return id
}
