package kubeprobes

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/member"
)

const (
	// nodesPerRound is how many kubelets get a request from any control plane in a round, and how many
	// get a SYN from each.
	nodesPerRound  = 3
	requestTimeout = 3 * time.Second
	// certificateGrace is how long a new node may wait for its serving certificate.
	certificateGrace = 5 * time.Minute
)

// node is a member whose kubelet is probed.
type node struct {
	name, inst   string
	address      netip.Addr
	controlPlane bool
}

// nodeState is the part of a Node that decides whether its kubelet should be reachable.
type nodeState struct {
	Metadata struct{ CreationTimestamp time.Time }
	Spec     struct{ Unschedulable bool }
	Status   struct {
		Conditions      []condition
		Addresses       []struct{ Type, Address string }
		DaemonEndpoints struct{ KubeletEndpoint struct{ Port uint16 } }
	}
}

type condition struct{ Type, Status string }

// endpoint returns the address that a kubeadm API server connects to, or the zero value.
func (n nodeState) endpoint() netip.AddrPort {
	for _, a := range n.Status.Addresses {
		if address, err := netip.ParseAddr(a.Address); a.Type == "InternalIP" && err == nil {
			return netip.AddrPortFrom(address.Unmap(), n.Status.DaemonEndpoints.KubeletEndpoint.Port)
		}
	}
	return netip.AddrPort{}
}

// localAPI is this control plane's API server.
type localAPI interface {
	// ping sends a request through the API server to a kubelet.
	ping(ctx context.Context, node string) error
	// node fails unless the API server is ready.
	node(ctx context.Context, name string) (nodeState, error)
}

// kubelets is the path from this control plane's API server to the kubelets.
type kubelets struct {
	self  string
	port  uint16
	api   localAPI
	syn   func(context.Context, netip.AddrPort) probe.Reply
	nodes func() []node
	// agent is called only after a failure. It also makes the node look for a local cause.
	agent func(context.Context, node) (member.Status, error)
	// tunnelled is set if the API server has an egress selector, and so does not dial from this host.
	tunnelled bool
	// requestsCertificate is set with serverTLSBootstrap.
	requestsCertificate bool
	// strict is set if the node has finished its upkeep task, so that its kubelet must be reachable.
	strict bool
}

func (k *kubelets) targets() []node { return k.nodes() }

// share returns the nodes for one control plane and round. Each control plane visits all nodes,
// but starts at a different one.
func share(nodes []node, self string, round int) []node {
	planes := slices.DeleteFunc(slices.Clone(nodes), func(n node) bool { return !n.controlPlane })
	rank, count := max(0, slices.IndexFunc(planes, func(n node) bool { return n.name == self })), max(1, len(planes))
	each := (nodesPerRound + count - 1) / count
	return window(nodes, rank*len(nodes)/count+round*each, each)
}

// due adds the nodes that fail a SYN to this control plane's share. A SYN costs much less than a
// request, and finds a path that is blocked for only this control plane sooner.
func (k *kubelets) due(ctx context.Context, nodes []node, round int) []node {
	due := share(nodes, k.self, round)
	others := window(nodes, round*nodesPerRound, nodesPerRound)
	works := make([]bool, len(others))
	var all sync.WaitGroup
	for i, n := range others {
		if !slices.Contains(due, n) {
			all.Go(func() { works[i] = k.connect(ctx, netip.AddrPortFrom(n.address, k.port)).Failure == "" })
		}
	}
	all.Wait()
	for i, n := range others {
		if !works[i] && !slices.Contains(due, n) {
			due = append(due, n)
		}
	}
	return due
}

func (k *kubelets) probe(ctx context.Context, n node) member.Probe {
	at := netip.AddrPortFrom(n.address, k.port)
	result := k.try(ctx, n.name, at)
	if result.Failure == "" && !result.Skipped {
		return result
	}
	reading, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	state, err := k.api.node(reading, n.name)
	switch {
	case kubeapi.HasCode(err, http.StatusNotFound):
		return skipped(result, "the node is not registered")
	case err != nil:
		return skipped(result, "the local API server is not ready")
	case !slices.Contains(state.Status.Conditions, condition{"Ready", "True"}):
		return skipped(result, "the node is not Ready")
	}
	if actual := state.endpoint(); actual != at && actual.Port() != 0 {
		result = k.try(ctx, n.name, actual)
	}
	if result.Failure == "" {
		return result
	}
	if k.requestsCertificate && strings.Contains(result.Detail, "tls: internal error") && time.Since(state.Metadata.CreationTimestamp) < certificateGrace {
		return skipped(result, "the kubelet is waiting for its serving certificate")
	}
	if k.strict {
		return result
	}
	switch status, err := k.agent(ctx, n); {
	case err != nil && state.Spec.Unschedulable: // drained for a reboot
		return skipped(result, "the node is cordoned, and its agent is not responding")
	case err == nil && (status.Phase != member.Ready || restarting(status)):
		return skipped(result, "the server is joining, leaving or in upkeep")
	}
	return result
}

// restarting reports whether a server may be restarting its kubelet or API server on purpose.
func restarting(s member.Status) bool {
	return session.InUpkeep(s) || s.Certificates.Renewing
}

// connect tests the network path. The node's kernel answers, however busy the kubelet is.
func (k *kubelets) connect(ctx context.Context, at netip.AddrPort) member.Probe {
	if k.tunnelled {
		return member.Probe{}
	}
	ctx, cancel := context.WithTimeout(ctx, synTimeout)
	defer cancel()
	return synResult(k.syn(ctx, at), at.Port())
}

func synResult(r probe.Reply, port uint16) member.Probe {
	switch r.Outcome {
	case probe.Answered:
		return member.Probe{Micros: r.Took.Microseconds()}
	case probe.Silence:
		return member.Probe{Failure: member.NoReply, Detail: fmt.Sprintf("TCP port %d: no reply", port)}
	case probe.Reset:
		r.Detail = "connection refused"
	}
	return member.Probe{Failure: member.Rejected, Detail: fmt.Sprintf("TCP port %d: %s", port, r.Detail)}
}

// try tests a new connection first. The API server keeps its connection for logs, but needs a new one
// for each exec, so a filter that spares established connections is a failure too.
func (k *kubelets) try(ctx context.Context, name string, at netip.AddrPort) member.Probe {
	result := k.connect(ctx, at)
	if result.Failure == "" {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		began := time.Now()
		if result = pingResult(k.api.ping(ctx, name)); result.Failure == "" && !result.Skipped {
			result.Micros = time.Since(began).Microseconds()
		}
	}
	result.Path, result.To, result.Address = member.PathKubelet, name, at.Addr()
	return result
}

// pingResult interprets the answer to a request for a kubelet. Only errors that load cannot cause
// are failures.
func pingResult(err error) member.Probe {
	if err == nil {
		return member.Probe{}
	}
	slow := member.Probe{Skipped: true, Detail: "the API server or the kubelet is slow"}
	var status *kubeapi.StatusError
	if !errors.As(err, &status) {
		return slow
	}
	text, dialled := strings.CutPrefix(session.Sanitise(status.Message, 200), "error trying to reach service: ")
	has := func(words ...string) bool {
		return slices.ContainsFunc(words, func(w string) bool { return strings.Contains(text, w) })
	}
	switch {
	case dialled && has("connect: "):
		return member.Probe{Failure: member.Rejected, Detail: text}
	case dialled && has("tls: ", "x509: ", "HTTP response to HTTPS client"):
		return member.Probe{Failure: member.BadAnswer, Detail: "TLS error: " + text}
	case status.Code == http.StatusUnauthorized:
		return member.Probe{Failure: member.BadAnswer, Detail: "the kubelet does not accept the API server's client certificate"}
	case status.Code == http.StatusForbidden && has("Forbidden (user="):
		return member.Probe{Failure: member.BadAnswer, Detail: "the kubelet does not authorise the API server: " + text}
	case status.Code == http.StatusForbidden:
		return member.Probe{Skipped: true, Detail: "admin.conf is not authorised for nodes/proxy"}
	case has("no preferred addresses found", "address not allowed"):
		return member.Probe{Failure: member.BadAnswer, Detail: "the Node has no usable address: " + text}
	}
	return slow
}
