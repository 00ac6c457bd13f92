package systempods

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

const (
	checkInterval = 5 * time.Second
	// startGrace is how long after a boot or a join a component may fail if it has not worked yet:
	// the components depend on each other, and start in any order.
	startGrace = 2 * time.Minute
)

// Deps are the dependencies of the Watcher.
type Deps struct {
	Host seam.KubeHost // nil disables the checks
}

// Watcher checks the system pods.
type Watcher struct {
	session *session.Session
	host    seam.KubeHost
	wake    chan struct{}

	// Only the checking loop uses these.
	components  []component
	proxyHealth netip.AddrPort
	status      func() member.Status
	readDNS     func(context.Context) (dnsObjects, error)
	started     time.Time
	worked      map[string]bool // components that have run since started

	mu       sync.Mutex
	pods     map[string][]pod // by namespace; absent while the watch is down
	dns      dnsState
	symptoms []lasting
}

// dnsState says whether the cluster DNS has a ready endpoint.
type dnsState int

const (
	dnsUnknown dnsState = iota
	dnsReady
	dnsDown
)

// lasting is a symptom with the time when it was first seen.
type lasting struct {
	symptom
	since    time.Time
	reported bool
}

// New creates the Watcher.
func New(s *session.Session, d Deps) *Watcher {
	return &Watcher{session: s, host: d.Host, status: s.Board.Read, wake: make(chan struct{}, 1), pods: map[string][]pod{}, worked: map[string]bool{}}
}

// Run watches until ctx is done. This server must be a node.
func (w *Watcher) Run(ctx context.Context, controlPlane bool) error {
	if w.host == nil {
		return nil
	}
	spec, node := w.session.Cluster.Spec, w.session.Self.Node
	w.components, w.proxyHealth = components(spec), healthAddress(spec.Kubernetes, node.Private)
	var watches sync.WaitGroup
	defer watches.Wait()
	watched := map[string]bool{}
	for _, c := range w.components {
		if !watched[c.namespace] {
			watches.Go(func() { w.followPods(ctx, c.namespace, node.Name) })
		}
		watched[c.namespace] = true
	}
	if controlPlane && probe.HasCoreDNS(spec.Kubernetes) {
		admin := func() (*kubeapi.API, error) {
			return w.host.Admin(netip.AddrPortFrom(node.Private, plan.APIServerPort))
		}
		w.readDNS = func(ctx context.Context) (dnsObjects, error) {
			api, err := admin()
			if err != nil {
				return dnsObjects{}, err
			}
			return readDNS(ctx, api)
		}
		watches.Go(func() { w.followDNS(ctx, admin) })
	}
	w.loop(ctx)
	return nil
}

// followPods selects by node name, for which the API server has an index.
func (w *Watcher) followPods(ctx context.Context, namespace, node string) {
	kubeapi.Follower[pod]{
		Dial: w.host.AsKubelet, Path: kubeapi.At("/api/v1/namespaces").Object(namespace).Object("pods").Where("spec.nodeName", node),
		Changed: func(pods []pod) { w.update(func() { w.pods[namespace] = pods }) },
		Lost:    func(error) { w.update(func() { delete(w.pods, namespace) }) },
	}.Follow(ctx)
}

func (w *Watcher) followDNS(ctx context.Context, dial func() (*kubeapi.API, error)) {
	kubeapi.Follower[endpointSlice]{
		Dial: dial, Path: dnsSlicesPath,
		Changed: func(all []endpointSlice) {
			w.update(func() {
				if w.dns = dnsDown; slices.ContainsFunc(all, endpointSlice.ready) {
					w.dns = dnsReady
				}
			})
		},
		Lost: func(error) { w.update(func() { w.dns = dnsUnknown }) },
	}.Follow(ctx)
}

func (w *Watcher) update(change func()) {
	w.mu.Lock()
	change()
	w.mu.Unlock()
	session.Wake(w.wake)
}

func (w *Watcher) loop(ctx context.Context) {
	defer w.record(nil)
	w.started = w.host.Started()
	if now := time.Now(); w.started.After(now) { // the clock was set back
		w.started = now
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.wake:
		case <-time.After(w.record(w.check(ctx))):
		}
	}
}

// check returns the current symptoms, causes before their effects.
func (w *Watcher) check(ctx context.Context) (found []symptom) {
	own := w.status()
	if session.InUpkeep(own) || own.Phase == member.Leaving {
		return nil
	}
	for _, c := range w.components {
		found = append(found, w.checkComponent(ctx, c, own.Phase == member.Ready)...)
	}
	w.mu.Lock()
	dns := w.dns
	w.mu.Unlock()
	switch {
	case dns == dnsReady:
		w.worked[string(codeDNS)] = true
	case dns == dnsDown && own.Phase == member.Ready: // without a Ready node, CoreDNS cannot be scheduled
		reading, cancel := context.WithTimeout(ctx, kubeapi.CallTimeout)
		defer cancel()
		if objects, err := w.readDNS(reading); err == nil {
			if s, ok := objects.symptom(); ok {
				found = append(found, s)
			}
		}
	}
	return slices.DeleteFunc(found, func(s symptom) bool { return !w.worked[s.component] && time.Since(w.started) < startGrace })
}

func (w *Watcher) checkComponent(ctx context.Context, c component, nodeReady bool) (found []symptom) {
	w.mu.Lock()
	pods, known := w.pods[c.namespace]
	w.mu.Unlock()
	for _, p := range pods {
		if !c.owns(p) || p.ended() {
			continue
		}
		// After a reboot, the status still shows the containers from before it.
		since := p.runningSince()
		if since.After(w.started) && time.Since(since) >= shortRun {
			w.worked[c.name] = true
		}
		s, ok := podSymptom(c, p, time.Now())
		if !ok && c.name == kubeProxy && !since.IsZero() && w.proxyHealth.IsValid() {
			s, ok = w.proxySymptom(ctx, c, p)
		}
		if ok {
			found = append(found, s)
		}
	}
	if known && nodeReady && c.recreate != "" && !slices.ContainsFunc(pods, c.owns) {
		return []symptom{missingSymptom(c)}
	}
	return found
}

// record stores the symptoms, and returns the time until the next check. A symptom is reported only
// if a check still finds it when its patience has run out.
func (w *Watcher) record(found []symptom) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	now, pause := time.Now(), checkInterval
	var next []lasting
	for _, s := range found {
		l := lasting{symptom: s, since: now}
		if i := slices.IndexFunc(w.symptoms, func(l lasting) bool { return l.key == s.key }); i >= 0 {
			l.since = w.symptoms[i].since
		}
		left := s.patience - now.Sub(l.since)
		if l.reported = left <= 0; !l.reported {
			pause = min(pause, left, checkInterval/2)
		}
		next = append(next, l)
	}
	w.symptoms = next
	return pause
}

// Failed returns at most one failed check for each problem code. It does not block.
func (w *Watcher) Failed() (failed []member.Check) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.symptoms {
		if s.reported && !slices.ContainsFunc(failed, func(c member.Check) bool { return c.Code == s.code }) {
			failed = append(failed, member.Check{Name: string(s.code), State: member.CheckFail, Text: s.text, Remedy: s.remedy, Since: s.since}.WithCode())
		}
	}
	return failed
}
