package loadbalancer

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/services"
)

var (
	nodesPath = kubeapi.At("/api/v1/nodes")
	// A Service of type LoadBalancer is never headless.
	slicesPath = kubeapi.At("/apis/discovery.k8s.io/v1/endpointslices?labelSelector=%21service.kubernetes.io%2Fheadless")
)

// The addresses of a Ready node whose agent has not reported them are requested again with a backoff.
const minConfirm, maxConfirm = time.Second, time.Minute

// resolvePause batches changes, so that many nodes that join at once do not each cause a lookup of all addresses.
const resolvePause = 500 * time.Millisecond

// Nodes tracks what pools with `via: nodes` depend on.
type Nodes struct {
	Kubernetes *Kubernetes
	// Addresses returns a copy of the nodes with their addresses.
	Addresses func(ctx context.Context, nodes []services.Node) ([]services.Node, error)

	protected time.Time // when the admission policy was last written; only Look uses it

	mu        sync.Mutex
	objects   []services.Node // as watched, without addresses
	watching  bool            // objects is current
	local     map[string]bool // the Services with policy Local, by NAMESPACE/NAME
	endpoints []endpointSlice
	topology  services.Topology
	problem   error // why the nodes are unknown
	podsError error // why the backends are unknown
}

// endpointSlice lists the ready pods in an EndpointSlice.
type endpointSlice []services.Backend

// UnmarshalJSON reads an EndpointSlice object.
func (e *endpointSlice) UnmarshalJSON(b []byte) error {
	var o struct {
		Metadata    objectMeta
		AddressType string
		Endpoints   []struct {
			NodeName   string
			Conditions struct{ Ready *bool } // unset means ready
		}
	}
	if err := json.Unmarshal(b, &o); err != nil {
		return fmt.Errorf("reading an EndpointSlice: %w", err)
	}
	service, family := o.Metadata.Namespace+"/"+o.Metadata.Labels["kubernetes.io/service-name"], map[string]int{"IPv4": 4, "IPv6": 6}[o.AddressType]
	*e = nil
	for _, p := range o.Endpoints {
		if ready := p.Conditions.Ready; p.NodeName != "" && (ready == nil || *ready) {
			*e = append(*e, services.Backend{Service: service, Node: p.NodeName, Family: family})
		}
	}
	return nil
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// follow keeps the nodes current until ctx is done, and signals each change that matters.
func (n *Nodes) follow(ctx context.Context, changes chan<- struct{}) {
	stale := make(chan struct{}, 1)
	var watching sync.WaitGroup
	defer watching.Wait()
	watching.Go(func() {
		kubeapi.Follower[services.Node]{Dial: n.Kubernetes.Open, Path: nodesPath, Changed: func(all []services.Node) {
			n.mu.Lock()
			defer n.mu.Unlock()
			if !n.watching || !reflect.DeepEqual(n.objects, all) { // most updates are heartbeats
				n.objects, n.watching = all, true
				signal(stale)
			}
		}, Lost: func(err error) {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.watching, n.topology.NodesKnown, n.problem = false, false, fmt.Errorf("watching Nodes: %w", err)
		}}.Follow(ctx)
	})
	var again <-chan time.Time
	for delay := minConfirm; ; delay = min(2*delay, maxConfirm) {
		select {
		case <-ctx.Done():
			return
		case <-stale:
			delay = minConfirm
		case <-again:
		}
		if again = time.After(idle); !n.resolve(ctx, changes) {
			again = time.After(delay)
		}
		select {
		case <-ctx.Done():
		case <-time.After(resolvePause):
		}
	}
}

// resolve looks up the nodes' addresses, and reports whether those of all Ready nodes are confirmed.
func (n *Nodes) resolve(ctx context.Context, changes chan<- struct{}) bool {
	n.mu.Lock()
	objects := n.objects
	n.mu.Unlock()
	nodes, err := n.Addresses(ctx, objects)
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.watching {
		return true // the watch signals when it resumes
	}
	if known := err == nil; !known || !n.topology.NodesKnown || !reflect.DeepEqual(nodes, n.topology.Nodes) {
		n.topology.Nodes, n.topology.NodesKnown, n.problem = nodes, known, err
		signal(changes)
	}
	return err == nil && !slices.ContainsFunc(nodes, func(n services.Node) bool { return n.Ready && n.Unconfirmed })
}

// followBackends keeps the ready pods current until ctx is done.
func (n *Nodes) followBackends(ctx context.Context, changes chan<- struct{}) {
	kubeapi.Follower[endpointSlice]{Dial: n.Kubernetes.Open, Path: slicesPath, Changed: func(all []endpointSlice) {
		n.mu.Lock()
		defer n.mu.Unlock()
		was := n.topology
		n.endpoints, n.topology.BackendsKnown, n.podsError = all, true, nil
		if n.selectBackends(); !was.BackendsKnown || !maps.Equal(was.Backends, n.topology.Backends) {
			signal(changes)
		}
	}, Lost: func(err error) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.topology.BackendsKnown, n.podsError = false, fmt.Errorf("watching EndpointSlices: %w", err)
	}}.Follow(ctx)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.endpoints, n.topology.BackendsKnown, n.podsError = nil, false, nil
}

// selectBackends omits the pods of other Services, so that their changes cause no work. The caller holds the lock.
func (n *Nodes) selectBackends() {
	n.topology.Backends = map[services.Backend]bool{}
	for _, slice := range n.endpoints {
		if len(slice) > 0 && n.local[slice[0].Service] {
			for _, b := range slice {
				n.topology.Backends[b] = true
			}
		}
	}
}

// view returns the topology for the given Services, and the reason if a part of it is unavailable.
func (n *Nodes) view(all []services.Service, onlyOwn bool) (services.Topology, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.local = map[string]bool{}
	for _, s := range all {
		if s.Local && s.Ours(onlyOwn) {
			n.local[s.String()] = true
		}
	}
	n.selectBackends()
	if n.problem != nil {
		return n.topology, n.problem
	}
	return n.topology, n.podsError
}

// watchBackends returns a function to call after each look. It runs the EndpointSlice watch, which is costly in
// a large cluster, only while a Service has policy Local. stop ends the watch and waits for it.
func (n *Nodes) watchBackends(ctx context.Context, changes chan<- struct{}) (update, stop func()) {
	var running sync.WaitGroup
	var cancel context.CancelFunc
	stop = func() {
		if cancel != nil {
			cancel()
			running.Wait()
			cancel = nil
		}
	}
	return func() {
		n.mu.Lock()
		needed := len(n.local) > 0
		n.mu.Unlock()
		if !needed {
			stop()
		} else if cancel == nil {
			var watch context.Context
			watch, cancel = context.WithCancel(ctx)
			running.Go(func() { n.followBackends(watch, changes) })
		}
	}, stop
}

// protect writes the admission policy at the first look, and restores it from time to time.
func (n *Nodes) protect(ctx context.Context, now time.Time, reserved []services.Reserved) error {
	if !n.protected.IsZero() && now.Sub(n.protected) < idle {
		return nil
	}
	err := n.Kubernetes.protect(ctx, reserved)
	if err == nil {
		n.protected = now
	}
	return err
}
