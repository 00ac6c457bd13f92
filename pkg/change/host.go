package change

import "github.com/mustermetal/muster/pkg/cluster"

// WithHostSettings returns the cluster file that a server uses while it tries a revision: the running one
// with the next one's host settings. The rest waits for the end of the trial, because a server cannot
// take back what it does to the whole cluster, such as removing an add-on or a control plane.
func WithHostSettings(running, next cluster.Cluster) cluster.Cluster {
	s, n := &running.Spec, next.Spec
	s.Platform, s.MetadataSource, s.Static, s.Discovery = n.Platform, n.MetadataSource, n.Static, n.Discovery
	s.Host, s.Ports, s.Unsafe = n.Host, n.Ports, n.Unsafe
	s.Containerd, s.Registries, s.Proxy, s.Trust = n.Containerd, n.Registries, n.Proxy, n.Trust
	n.Network.NetworkPolicy = s.Network.NetworkPolicy // an add-on
	s.Network = n.Network
	return running
}
