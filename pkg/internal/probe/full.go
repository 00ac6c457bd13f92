package probe

import "errors"

// ErrNodeFull is Pod.Open's error on a node without room for the probe pod. It is not a fault.
var ErrNodeFull = errors.New("the node is at its pod limit (maxPods), and the probe pod would evict another pod")
