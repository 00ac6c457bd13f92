package cluster

import (
	"cmp"
	"slices"
)

// Listener is a port that a server of the cluster listens on.
type Listener struct {
	PortRange
	Protocol string // tcp, udp
	At       string // AtPrivate, AtEvery, AtLoopback
	Program  string
	What     string
	// ControlPlanes says that workers do not listen there.
	ControlPlanes bool
	// Guarded says that the firewall keeps strangers away.
	Guarded bool
}

// Where servers listen.
const (
	AtPrivate  = "private address"
	AtPublic   = "public address"
	AtEvery    = "every address"
	AtLoopback = "loopback"
)

// TunnelPort returns the first of TunnelPorts, or 0 if muster installs no pod network.
func (n Network) TunnelPort() uint16 {
	if n.encrypted() {
		return wireGuardPorts.First
	}
	if n.PodNetwork == PodNetworkFlannel && n.Flannel.Port != 0 {
		return n.Flannel.Port
	}
	return map[string]uint16{PodNetworkFlannel: flannelPort, PodNetworkCalico: calicoPort}[n.PodNetwork]
}

const flannelPort, calicoPort, calicoHealthPort = 8472, 4789, 9099

// FlannelHealthPort is between those of Kubernetes' own components, where nothing of
// muster's may listen (spec.ports).
const FlannelHealthPort = 10253

// Listeners are those of Ports, and of the pod network that muster installs.
func (s Spec) Listeners() []Listener {
	all := s.Ports.Listeners()
	for i, l := range all {
		if s.Network.PublicNodes() && l.At == AtPrivate {
			all[i].At, all[i].Guarded = AtPublic, !slices.Contains(s.Ports.OpenPorts(), l.PortRange)
		}
	}
	if name, port := s.Network.PodNetwork, s.Network.TunnelPort(); port != 0 {
		health := map[string]uint16{PodNetworkFlannel: FlannelHealthPort, PodNetworkCalico: calicoHealthPort}[name]
		what := map[bool]string{false: "pod traffic (VXLAN)", true: "pod traffic (WireGuard)"}[s.Network.encrypted()]
		all = append(all,
			Listener{s.Network.TunnelPorts()[0], "udp", AtEvery, name, what, false, !slices.Contains(s.Kubernetes.Families(), 6)},
			Listener{PortRange{health, health}, "tcp", AtLoopback, name, "health", false, false})
	}
	if s.Network.RunsPolicyEnforcer() {
		all = append(all, PolicyEnforcerListener())
	}
	if port := s.Ports.LinkPort(); s.Network.UsesLink() {
		all = append(all, Listener{PortRange{port, port}, "udp", AtEvery, "muster-link", "broadcasts about the addresses on the link", len(s.Network.LoadBalancer.PoolsVia(ViaLink)) == 0, true})
	}
	return byPort(all)
}

func byPort(list []Listener) []Listener {
	slices.SortStableFunc(list, func(a, b Listener) int { return cmp.Compare(a.First, b.First) })
	return list
}

// Listeners lists what muster, and the Kubernetes that it configures, listen on, by
// port. It is the one list: the firewall guards by it, and people read it.
func (p Ports) Listeners() []Listener {
	one := func(port uint16) PortRange { return PortRange{port, port} }
	all := []Listener{
		{one(p.Gossip), "tcp", AtPrivate, "muster", "gossip: peer discovery", false, true},
		{one(p.Gossip), "udp", AtPrivate, "muster", "gossip: peer discovery", false, true},
		{one(p.Agents), "tcp", AtPrivate, "muster", "agent-to-agent traffic, mutual TLS", false, true},
		{one(p.Enrolment), "tcp", AtPrivate, "muster", "certificate enrolment", false, true},
		{one(p.Directory), "tcp", AtPrivate, "muster-directory", "membership database, mutual TLS", true, true},
		// 2381, its metrics, on loopback only.
		{PortRange{2379, 2381}, "tcp", AtPrivate, "etcd", "API servers and etcd peers", true, true},
		// kube-apiserver takes one address or all; the Elastic IP must reach it.
		{one(apiPort), "tcp", AtEvery, "kube-apiserver", "the Kubernetes API", true, true},
		{one(10248), "tcp", AtLoopback, "kubelet", "health", false, false},
		{one(10249), "tcp", AtLoopback, "kube-proxy", "metrics", false, false},
		{one(10250), "tcp", AtPrivate, "kubelet", "API servers: logs, exec, metrics", false, true},
		{one(10256), "tcp", AtLoopback, "kube-proxy", "health", false, false},
		{one(10257), "tcp", AtLoopback, "kube-controller-manager", "health and metrics", true, false},
		{one(10259), "tcp", AtLoopback, "kube-scheduler", "health and metrics", true, false},
		{NodePorts, "tcp", AtEvery, "kube-proxy", "NodePort Services (also udp)", false, true},
	}
	if p.Metrics != 0 {
		all = append(all, Listener{one(p.Metrics), "tcp", AtPrivate, "muster", "Prometheus metrics", false, true})
	}
	return byPort(all)
}
