package probes

import (
	"context"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/member"
)

// Host is what the probes need from the server. Every field may be nil.
type Host struct {
	Pod probe.Pod // nil disables all probes
	// Inspect looks for local causes of failing probes.
	Inspect func(context.Context, probe.Traffic) []member.Finding
	// Pressure returns the percentage of recent time in which tasks waited for a CPU.
	Pressure func() float64
	// Queue reads the queue of the NetworkPolicy enforcer.
	Queue func() probe.Queue
	// Unproxied reports whether kube-proxy is known to have no rules for the family of a cluster IP.
	Unproxied func(netip.Addr) bool
	// SYN starts a TCP handshake from the server's own network namespace, and waits until ctx ends.
	SYN func(ctx context.Context, to netip.AddrPort) probe.Reply
}

// Deps are the dependencies of a Prober.
type Deps struct {
	Host
	Sources []Source
	// Kubelet probes a server's kubelet through this server's API server, and returns nil if there is none.
	// Unless strict is set, a failure on a server in upkeep is skipped.
	Kubelet func(ctx context.Context, inst string, strict bool) *member.Probe
	Leaving func() bool // reports whether this server is leaving the cluster
}

// Source runs other probes, whose results are merged into Report and Sweep.
type Source interface {
	// Results returns the latest results from memory.
	Results(ctx context.Context, person bool) []member.Probe
	// Sweep probes every path once. It returns its results when ctx ends, at the latest.
	Sweep(ctx context.Context) []member.Probe
}

const (
	// maxTracked bounds the peers that are probed faster because of a loss.
	maxTracked = 12
	// maxComplaints bounds the servers that may keep probing this one because of a loss.
	maxComplaints = 16
	// complaintTime is how long another server's report of a failing path is valid.
	complaintTime = 15 * time.Second
	// replyTime is how long a round waits for replies. A later reply only causes a closer look.
	replyTime = time.Second
	// callTimeout bounds a call to another agent.
	callTimeout = 5 * time.Second
)

// Prober probes the data path from this server.
type Prober struct {
	*session.Session
	deps     Deps
	services []probe.Target

	wake, wakeInspector chan struct{}
	tracked, sweeping   chan struct{} // semaphores
	// verifying is set once upkeep has done its task, and is only waiting for the probes. Their failures
	// are then reported.
	verifying atomic.Bool
	hasRun    bool // the pod has been running since the agent started; only the loop uses it

	mu         sync.Mutex
	active     bool // Run is running
	pod        *pod // nil while there is none
	state      probe.PodState
	detail     string
	full       bool                 // the node has no room for the pod
	peers      map[string]peerPod   // by instance
	worked     map[member.Path]bool // the Services that have answered this pod
	recent     []member.Probe       // since the start of the latest round
	visits     map[string]*visit    // by instance, or by path for a Service
	complaints map[string]complaint // by instance and path
	findings   []member.Finding
	queue      probe.QueueWatch
	names      map[string]string // by instance, from the member list
	namesRead  time.Time
}

// pod is a running probe pod. It does not change.
type pod struct {
	probe.Sockets
	addresses []netip.Addr
	mtu       int
}

// complaint is another server's report of a failing path to this one.
type complaint struct {
	peer seam.Peer
	name string
	path member.Path
	at   time.Time
}

// New returns a Prober, which reports nothing until it runs.
func New(s *session.Session, d Deps) *Prober {
	if d.Pressure == nil {
		d.Pressure = func() float64 { return 0 }
	}
	if d.Kubelet == nil {
		d.Kubelet = func(context.Context, string, bool) *member.Probe { return nil }
	}
	if d.Queue == nil {
		d.Queue = func() probe.Queue { return probe.Queue{} }
	}
	if d.Unproxied == nil {
		d.Unproxied = func(netip.Addr) bool { return false }
	}
	return &Prober{
		Session: s, deps: d, services: probe.Services(s.Cluster.Spec.Kubernetes),
		wake: make(chan struct{}, 1), wakeInspector: make(chan struct{}, 1),
		tracked: make(chan struct{}, maxTracked), sweeping: make(chan struct{}, 1),
		peers: map[string]peerPod{}, worked: map[member.Path]bool{}, visits: map[string]*visit{}, complaints: map[string]complaint{},
	}
}
