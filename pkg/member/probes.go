package member

import (
	"net/netip"
	"time"
)

// Probes is what one server's probes of the data path found. Agents of earlier releases, and
// servers that are not nodes, report none.
type Probes struct {
	// State is the state of the probe pod. A control plane probes kubelets in every state but off.
	State  ProbesState `json:"state"`
	Since  time.Time   `json:"since,omitzero"`   // when the state began
	Detail string      `json:"detail,omitempty"` // why the probe pod is not running
	// Pod and MTU describe the probe pod's interface.
	Pod []netip.Addr `json:"pod,omitempty"`
	MTU int          `json:"mtu,omitempty"`
	// Results has the latest result for each path that was probed recently. Its length does not
	// depend on the size of the cluster.
	Results []Probe `json:"results,omitempty"`
	// Findings are collected only while a probe from or to this server fails.
	Findings []Finding `json:"findings,omitempty"`
}

// ProbesState is the state of a server's probe pod.
type ProbesState string

// States of the probe pod.
const (
	ProbesOff      ProbesState = "off"      // disabled in the cluster file
	ProbesStarting ProbesState = "starting" // the pod or the cluster's network is not expected to work yet
	ProbesRunning  ProbesState = "running"
	ProbesNoPod    ProbesState = "no-pod" // the pod should be running by now
)

// Path is the kind of connection that a probe tests.
type Path string

// Paths.
const (
	PathPod          Path = "pod"           // from a pod to a pod on another node
	PathDNS          Path = "dns"           // from a pod to the cluster DNS
	PathClusterIP    Path = "cluster-ip"    // from a pod to a Service's cluster IP
	PathKubelet      Path = "kubelet"       // from an API server to a kubelet
	PathLoadBalancer Path = "load-balancer" // from a LoadBalancer address to its backends
)

// Probe is the result for one path from the server that reports it.
type Probe struct {
	Path Path `json:"path"`
	// To is a server's name for pod and kubelet, and a Service's namespace/name otherwise.
	To      string     `json:"to"`
	Address netip.Addr `json:"address,omitzero"`
	// Port is that of a LoadBalancer address. For pod, it is the agent's port if even that cannot be reached.
	Port uint16 `json:"port,omitempty"`
	// Failure is empty if the path works. It is set only after repeated probes have confirmed it.
	Failure Failure `json:"failure,omitempty"`
	// Only is set if some probes of a failing path succeed.
	Only Affected `json:"only,omitempty"`
	// Largest is the size of the largest IP packet that arrives, if only large packets are lost.
	Largest int `json:"largest,omitempty"`
	// Detail is an error or response code, or the reason why the path was skipped.
	Detail string `json:"detail,omitempty"`
	// Skipped is set if there is no result, for example because the target has no probe pod.
	Skipped bool `json:"skipped,omitempty"`
	// Undecided is set with Skipped if the path may be failing: it lost packets, or time ran out.
	Undecided bool      `json:"undecided,omitempty"`
	Micros    int64     `json:"micros,omitempty"` // the round-trip time in microseconds
	Since     time.Time `json:"since,omitzero"`   // when the first probe failed
}

// Failure is how a probe failed.
type Failure string

// Failures.
const (
	RequestLost Failure = "request-lost" // the target's agent confirms that nothing arrived
	ReplyLost   Failure = "reply-lost"   // the target's agent confirms that it replied
	NoReply     Failure = "no-reply"     // the direction is unknown
	Rejected    Failure = "rejected"     // an ICMP error or a TCP reset came back
	BadAnswer   Failure = "bad-answer"   // the target responded with an error
)

// Affected is the part of a path's traffic that fails.
type Affected string

// Parts of the traffic.
const (
	OnlyLarge Affected = "large-packets"
	OnlyTCP   Affected = "tcp"
	OnlyUDP   Affected = "udp"
	OnlySome  Affected = "intermittent"
)

// Finding is a condition on one server that can make probes fail. It is shown only as the cause of
// a failure that it can explain, because a working cluster can have the same condition.
type Finding struct {
	Code   Code   `json:"code"`
	Text   string `json:"text"`   // the fact, without the server's name or a final full stop
	Remedy string `json:"remedy"` // in sentences
	Paths  []Path `json:"paths"`  // the paths that it can break
	// Uncertain is set if muster cannot tell whether the condition affects the probes.
	Uncertain bool `json:"uncertain,omitempty"`
	// Only is set if the condition can break only that part of the traffic.
	Only Affected `json:"only,omitempty"`
}
