package plan

import (
	"errors"
	"fmt"
	"net/netip"
	"time"
)

// EtcdMember is a member of the cluster's etcd, as another member sees it.
type EtcdMember struct {
	ID      uint64
	Name    string     // the node's; empty until it has started once
	Address netip.Addr // where the others reach it
	Learner bool       // has no vote yet
	Answers bool       // healthy or not
	Healthy bool       // by its own word
	Full    bool       // its database has no space left (alarm NOSPACE); it is unhealthy then
}

// Pod is a pod on a node, as far as a drain must know it.
type Pod struct {
	Namespace, Name string
	Owner           string // kind of its controller, "" where it has none
	Static          bool   // the kubelet's own, from a manifest on the node
	Ended           bool   // succeeded or failed
	Terminating     bool
	UID             string
	Created         time.Time
	Deleted         time.Time // when its deletion was requested
	Finalizers      string    // comma-separated, so that Pod stays comparable
	EmptyDirs       string    // names of its emptyDir volumes, comma-separated
	ToleratesCordon bool      // its replacement may be scheduled on the cordoned node
	SafeToEvict     bool      // by its annotation: losing it and its data is acceptable
	ProtectedBy     string    // the annotation or setting that forbids its eviction
}

// AnnotationSafeToEvict on a pod overrides spec.upkeep.drain: "true" allows its eviction, and
// any other value forbids it.
const AnnotationSafeToEvict = "muster.dev/safe-to-evict"

// ErrThrottled is the error of an eviction that an overloaded API server did not look at.
var ErrThrottled = errors.New("the API server is throttling requests")

func (p Pod) String() string { return p.Namespace + "/" + p.Name }

// ErrNodeRequest marks a failed API request for a node, as opposed to a fault on this server.
// Agents of release 6396cf5 recognise it by its text.
var ErrNodeRequest = errors.New("reading node")

// NodeState is the state of a node in Kubernetes.
type NodeState struct {
	Ready      bool
	Cordoned   bool
	Missing    bool // a majority of etcd knows no such node
	EtcdFull   bool // the etcd of this control plane takes no writes
	Incomplete bool // it was deleted, and its restoration was interrupted
}

// ClusterNode is a node as Kubernetes knows it.
type ClusterNode struct {
	Name         string
	Address      netip.Addr // InternalIP
	ControlPlane bool       // has the label
}

// AllVote names the first member of etcd that does not vote now.
func AllVote(members []EtcdMember) error {
	for _, m := range members {
		if !m.Healthy || m.Learner {
			return fmt.Errorf("the etcd member on %s is unhealthy or not a voting member", m.Name)
		}
	}
	return nil
}
