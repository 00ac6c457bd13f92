package agent

import (
	"net/netip"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// ProbeRequest asks a server about its probe pod.
type ProbeRequest struct {
	Name string `json:"name"` // of the caller
	// Echoes are the IDs of echo packets that the caller has sent to the pod.
	Echoes []uint64 `json:"echoes,omitempty"`
	// Failing is a path from the caller to the server that is losing packets. The server then looks for
	// a local cause and, for the pod path, probes the caller and further peers.
	Failing member.Path `json:"failing,omitempty"`
	// Back asks the server to probe the caller's pod before it responds.
	Back bool `json:"back,omitempty"`
	// Kubelet asks a control plane to probe the caller's kubelet through its API server.
	Kubelet bool `json:"kubelet,omitempty"`
	// Once is set if the caller expects no further request, so that its connection can be closed.
	Once bool `json:"-"`
}

// ProbeReply describes a server's probe pod.
type ProbeReply struct {
	Name  string             `json:"name"`
	State member.ProbesState `json:"state"`
	Age   time.Duration      `json:"age,omitempty"` // of the state
	Pod   []netip.Addr       `json:"pod,omitempty"`
	// MTU is the size of the largest packet that the pod can send to the caller's pod.
	MTU int `json:"mtu,omitempty"`
	// Arrived are the Echoes that the pod has answered.
	Arrived []uint64 `json:"arrived,omitempty"`
	// Backlog is set if the Echoes may still be waiting for a NetworkPolicy enforcer that is only slow.
	Backlog bool `json:"backlog,omitempty"`
	// Crowded is set if enough other servers already report a failing path to this server.
	Crowded bool `json:"crowded,omitempty"`
	// Faulty is set if the server's pod cannot reach a server other than the caller.
	Faulty bool           `json:"faulty,omitempty"`
	Back   []member.Probe `json:"back,omitempty"`
	// Kubelet is nil unless it was requested, and the server is a control plane that probes.
	Kubelet *member.Probe `json:"kubelet,omitempty"`
}
