// Package cluster holds the cluster file: the one document that an operator
// writes, its defaults, its strict decoding with places, and its validation.
//
// Floor 0: it imports nothing of this module and touches nothing but the bytes
// it is given. docs/cluster-file.md is generated from the types below: the doc
// comment of a field is its description there, the tags `required` and `allowed`
// are enforced by the decoder and printed beside it.
package cluster

import (
	"net/netip"
	"time"
)

// APIVersion and Kind open every cluster file.
const (
	APIVersion = "muster/v1alpha1"
	Kind       = "Cluster"
)

// Cluster is a cluster file.
type Cluster struct {
	// APIVersion is the version of this format.
	APIVersion string `yaml:"apiVersion" required:"true" allowed:"muster/v1alpha1"`
	// Kind is always Cluster.
	Kind     string   `yaml:"kind" required:"true" allowed:"Cluster"`
	Metadata Metadata `yaml:"metadata"`
	Spec     Spec     `yaml:"spec"`
	// Secret is rejected in the operator's file, because it has its own: `userdata render`
	// adds it to the copy on a server (/etc/muster/cluster.yaml, 0600). 32 random bytes in
	// base64.
	Secret Secret `yaml:"secret,omitempty"`
	// AcceptSecret is a second secret that the server accepts but does not use while the
	// secret is being rotated. Only `bootstrap rotate` writes it, into the copy on a
	// server.
	AcceptSecret Secret `yaml:"acceptSecret,omitempty"`
	// APIToken reads the list of devices for discovery by packetAPI. Like the secret it is
	// rejected in the operator's file, and `userdata render --api-token FILE` adds it.
	APIToken Secret `yaml:"apiToken,omitempty"`
	// Lock is what a server installs, by digest. It is rejected in the operator's file
	// too: `userdata render` copies it from the lock file.
	Lock []Pin `yaml:"lock,omitempty"`
	// Programs are what the servers of a running cluster install for another version of
	// Kubernetes, by digest. They are rejected in the operator's file too: `bootstrap
	// apply` copies them from the lock file into the revision that orders the upgrade.
	Programs []Pin `yaml:"programs,omitempty"`
}

// Metadata names the cluster.
type Metadata struct {
	// Name is a DNS label (lower-case letters, digits and hyphens, at most 63
	// characters); it becomes kubeadm's clusterName.
	Name string `yaml:"name" required:"true" example:"k8s-bgp"`
}

// Spec is what the servers become.
type Spec struct {
	// ID is 32 random hex digits, new for every cluster: servers with another ID never
	// join this one.
	ID string `yaml:"id" required:"true" example:"5b0c6d1f9e2a47b88c3d4e5f60718293"`
	// Platform is where a server gets its metadata from (docs/platforms.md). static uses
	// spec.static alone; auto detects the platform, queries at most one service, and
	// reports what it found.
	Platform       string         `yaml:"platform" required:"true" allowed:"auto packet ec2 openstack vultr hetzner latitude nocloud cloudinit static"`
	MetadataSource MetadataSource `yaml:"metadata,omitempty"`
	// Static describes servers. With platform static it describes every one of them; with
	// any other platform it overrides the metadata key by key, for example to add BGP
	// neighbours.
	Static   []StaticServer `yaml:"static,omitempty"`
	Servers  Servers        `yaml:"servers"`
	Join     Join           `yaml:"join,omitempty"`
	Identity Identity       `yaml:"identity,omitempty"`
	Time     TimePolicy     `yaml:"time,omitempty"`
	// Discovery lists ways to find the first peers; all of them are tried. It is optional
	// when only one server is expected.
	Discovery  []Discovery  `yaml:"discovery,omitempty"`
	Report     Report       `yaml:"report,omitempty"`
	SecretFrom SecretSource `yaml:"secretFrom,omitempty"`
	Agent      AgentSource  `yaml:"agent,omitempty"`
	Artifacts  Artifacts    `yaml:"artifacts,omitempty"`
	Kubernetes Kubernetes   `yaml:"kubernetes"`
	Containerd Containerd   `yaml:"containerd,omitempty"`
	Network    Network      `yaml:"network,omitempty"`
	Ports      Ports        `yaml:"ports,omitempty"`
	// Addons are applied once, in this order; `bootstrap apply` changes the list.
	Addons []Addon `yaml:"addons,omitempty"`
	Upkeep Upkeep  `yaml:"upkeep,omitempty"`
	Unsafe Unsafe  `yaml:"unsafe,omitempty"`
}

// Platforms that this release reads metadata from.
const (
	PlatformAuto      = "auto"      // whichever of the others it is
	PlatformPacket    = "packet"    // the Packet / Equinix Metal JSON document over HTTP
	PlatformEC2       = "ec2"       // the tree of EC2, which Tinkerbell serves too
	PlatformOpenStack = "openstack" // config drive or HTTP
	PlatformVultr     = "vultr"     // v1.json
	PlatformHetzner   = "hetzner"   // Hetzner Cloud
	PlatformLatitude  = "latitude"  // Latitude.sh
	PlatformNoCloud   = "nocloud"   // a seed of cloud-init
	PlatformCloudInit = "cloudinit" // what cloud-init found, wherever
	PlatformStatic    = "static"    // the servers are described in spec.static
)

// MetadataSource says where the metadata service is, and how long a server waits for a
// complete document before it reports a failure and starts over.
type MetadataSource struct {
	// URL is the base URL of the metadata service, to which each platform appends its
	// paths (packet: URL/metadata). Default: http://169.254.169.254; with openstack and
	// nocloud a drive or seed. Required by platform packet, because the public service of
	// Equinix Metal has closed. With auto, only this service is queried.
	URL string `yaml:"url,omitempty"`
	// Deadline limits one round of attempts, 10s to 1h. After it the agent reports the
	// failure in status and tries again.
	Deadline time.Duration `yaml:"deadline,omitempty"`
	// RequireBGP treats a document without BGP neighbours as incomplete, unless
	// spec.static has them, and asks again: BGP is often enabled only after a server was
	// created. Default: true when network.bgp names a speaker.
	RequireBGP *bool `yaml:"requireBGP,omitempty"`
}

// StaticServer describes one server, or what all servers have in common. Platform
// static needs the id, hostname and addresses of each server; other platforms need
// only what their metadata lacks.
type StaticServer struct {
	Match StaticMatch `yaml:"match"`
	// ID is the platform's ID of the server; unique in this list.
	ID string `yaml:"id,omitempty" example:"rack1-u7"`
	// Hostname becomes the node name, in lower case. It may include a domain, and is
	// unique in this list.
	Hostname string `yaml:"hostname,omitempty" example:"cp1"`
	// Tags are what a metadata service calls tags; servers.eligible can select by them.
	Tags []string `yaml:"tags,omitempty"`
	// Addresses are the server's own. At least one is private; the first private one
	// becomes the node's address.
	Addresses []StaticAddress `yaml:"addresses,omitempty" example:"[{address: 10.99.14.9/31, gateway: 10.99.14.8}]"`
	// BGPNeighbors are the top-of-rack routers that this server announces to.
	BGPNeighbors []StaticNeighbor `yaml:"bgpNeighbors,omitempty"`
}

// StaticMatch selects the server; exactly one field is set.
type StaticMatch struct {
	// Hostname is compared with the kernel's hostname.
	Hostname string `yaml:"hostname,omitempty"`
	// MAC is the permanent address of any of its links, such as 52:54:00:12:34:56.
	MAC string `yaml:"mac,omitempty"`
	// Address is an IP address on one of its links.
	Address string `yaml:"address,omitempty"`
	// All applies the entry to every server. An entry that matches a single server takes
	// precedence.
	All bool `yaml:"all,omitempty"`
}

// StaticAddress is an address with its gateway.
type StaticAddress struct {
	// Address is the address with the prefix length of its subnet, such as 10.99.14.9/31.
	Address netip.Prefix `yaml:"address" required:"true" example:"10.99.14.9/31"`
	// Gateway is the router in that subnet.
	Gateway netip.Addr `yaml:"gateway,omitempty"`
	// Public marks an address that is reachable from the Internet; muster's own ports and
	// the cluster's internal traffic never use it.
	Public bool `yaml:"public,omitempty"`
}

// StaticNeighbor is a BGP neighbour, like an entry of bgp_neighbors in Packet's
// metadata.
type StaticNeighbor struct {
	// CustomerAS is the AS number of the server.
	CustomerAS uint32 `yaml:"customerAS" required:"true" example:"65000"`
	// CustomerIP is the source address of the session. Default: the private address of the
	// same family.
	CustomerIP netip.Addr `yaml:"customerIP,omitempty"`
	// PeerAS is the AS number of the routers.
	PeerAS uint32 `yaml:"peerAS" required:"true" example:"65530"`
	// PeerIPs are the routers' addresses, one session each.
	PeerIPs []netip.Addr `yaml:"peerIPs" required:"true" example:"[169.254.255.1, 169.254.255.2]"`
	// Multihop says that the routers are not on the same link.
	Multihop bool `yaml:"multihop,omitempty"`
	// MD5 is the TCP MD5 password of the sessions.
	MD5 Secret `yaml:"md5,omitempty"`
}

// Identity says which hardware ID a server votes with.
type Identity struct {
	// Source is auto (the DMI UUID, else the lowest permanent MAC), mac, or metadata (the
	// platform's ID), for fleets whose boards share UUIDs.
	Source string `yaml:"source,omitempty" allowed:"auto mac metadata"`
}

// TimePolicy says when a server's clock is good enough for GO.
type TimePolicy struct {
	// Require is sync (the kernel reports a synchronised clock), peers (it is within 5 s
	// of the median of a quorum), or auto: sync, or peers after 60 s.
	Require string `yaml:"require,omitempty" allowed:"auto sync peers"`
}

// AgentSource says where servers download the agent. Without URLs the agent must be
// baked into the image.
type AgentSource struct {
	// URLs are tried in order, with ARCH replaced by amd64 or arm64. Any scheme that curl
	// or wget supports will do, because the sha256 is checked.
	URLs []string `yaml:"urls,omitempty"`
	// SHA256 is the agent's sha256 for each architecture (amd64, arm64): 64 hex digits.
	SHA256 map[string]string `yaml:"sha256,omitempty"`
}

// Kubernetes is what kubeadm sets up.
type Kubernetes struct {
	// Version is a full release such as v1.36.3.
	Version string `yaml:"version" required:"true" example:"v1.36.3"`
	// Endpoint is the address of the API server for clients: host:port if host is one of
	// network.elasticIPs, or {address: host:port, external: true} if something else, such
	// as a load balancer, leads to the control planes. Optional with one control plane.
	Endpoint Endpoint `yaml:"endpoint,omitempty"`
	// PodSubnets is one range, or one per address family. Every node takes a /24 of an
	// IPv4 range. Of an IPv6 range it takes a /64 if the range is a /48 to /56, else a
	// subnet that is 16 bits longer than the range: fd01::/64 has room for 65,536 nodes
	// with a /80 each.
	PodSubnets []netip.Prefix `yaml:"podSubnets,omitempty"`
	// ServiceSubnets is one range, or one per address family, in the order of podSubnets.
	// muster's own ports use the servers' private addresses of the first family; with two
	// families a node has an address of each.
	ServiceSubnets []netip.Prefix `yaml:"serviceSubnets,omitempty"`
	// DNSDomain is the domain of Services.
	DNSDomain string `yaml:"dnsDomain,omitempty"`
	// EncryptSecrets has the API servers encrypt Secrets in etcd, with a key that the first
	// control plane makes. Without that key a snapshot of etcd cannot be read: keep a copy
	// (docs/operations.md). In a running cluster, `bootstrap rotate encryption` begins it.
	EncryptSecrets bool `yaml:"encryptSecrets,omitempty"`
	// CloudProvider is the kubelets' --cloud-provider. With external every new node is
	// tainted until a cloud controller manager has initialised it; cloudController says
	// who installs one.
	CloudProvider   string          `yaml:"cloudProvider,omitempty" allowed:"external"`
	CloudController CloudController `yaml:"cloudController,omitempty"`
	// Nodes are rules by which nodes get labels and taints.
	Nodes []NodeRule `yaml:"nodes,omitempty"`
	// CertSANs are further names and addresses at which the API servers are reached: their
	// certificates have them.
	CertSANs []string `yaml:"certSANs,omitempty" example:"[api.example.net]"`
	// ImageRepository is where the images of Kubernetes come from, in place of
	// registry.k8s.io; images that servers have already need these names, too. CoreDNS is
	// expected there as coredns, not as coredns/coredns. flannel's images still come from
	// ghcr.io, or from the mirror in /etc/containerd/certs.d/ghcr.io/hosts.toml.
	ImageRepository   string      `yaml:"imageRepository,omitempty" example:"mirror.example.net/k8s"`
	APIServer         Component   `yaml:"apiServer,omitempty"`
	ControllerManager Component   `yaml:"controllerManager,omitempty"`
	Scheduler         Component   `yaml:"scheduler,omitempty"`
	Etcd              EtcdOptions `yaml:"etcd,omitempty"`
	// FeatureGates switches features of Kubernetes on or off, in all its components.
	FeatureGates map[string]bool `yaml:"featureGates,omitempty" example:"{ContainerCheckpoint: false}"`
	Audit        Audit           `yaml:"audit,omitempty"`
	OIDC         OIDC            `yaml:"oidc,omitempty"`
	// Kubelet is merged into KubeletConfiguration, unchecked: `check` warns on each key.
	Kubelet map[string]any `yaml:"kubelet,omitempty"`
	// KubeProxy is merged into KubeProxyConfiguration, unchecked: `check` warns on each key.
	KubeProxy map[string]any `yaml:"kubeProxy,omitempty"`
	// IgnorePreflightErrors are passed to kubeadm init and join: `check` warns on each.
	IgnorePreflightErrors []string `yaml:"ignorePreflightErrors,omitempty"`
	// SkipPhases are phases of kubeadm init to skip, such as addon/coredns: `check` warns
	// on each.
	SkipPhases []string `yaml:"skipPhases,omitempty"`
}

// Endpoint is the address of the API server for clients: host:port, or {address,
// external: true} for one that muster does not announce.
type Endpoint struct {
	// Address is host:port.
	Address string `yaml:"address,omitempty"`
	// External says that muster neither holds nor announces the address.
	External bool `yaml:"external,omitempty"`
}

// Containerd extends the configuration that muster writes.
type Containerd struct {
	// Extra maps a plugin ID of containerd 2 to settings that override muster's,
	// unchecked: `check` warns on each, and suggests the current ID for an older one.
	Extra map[string]map[string]any `yaml:"extra,omitempty"`
}

// Network is what the servers announce, and whose connections they accept.
type Network struct {
	// ElasticIPs are addresses that the routers route to whichever servers announce them.
	ElasticIPs   []ElasticIP  `yaml:"elasticIPs,omitempty"`
	BGP          BGP          `yaml:"bgp,omitempty"`
	LoadBalancer LoadBalancer `yaml:"loadBalancer,omitempty"`
	// PodNetwork is the network of the pods, which the control planes install before all
	// add-ons. Both connect servers by VXLAN: flannel (udp 8472) ignores NetworkPolicies,
	// calico (udp 4789) enforces them. With none, the default, you bring one, for example as
	// an add-on. Fixed once the cluster has formed.
	PodNetwork string   `yaml:"podNetwork,omitempty" allowed:"flannel calico none"`
	Firewall   Firewall `yaml:"firewall,omitempty"`
}

// ElasticIP is an address on lo of the selected servers.
type ElasticIP struct {
	// Address is a /32 or a /128.
	Address netip.Prefix `yaml:"address" required:"true" example:"147.75.194.92/32"`
	// On selects the servers that hold the address while they are healthy.
	On string `yaml:"on" required:"true" allowed:"control-planes"`
}

// OnControlPlanes is the one value of ElasticIP.On so far.
const OnControlPlanes = "control-planes"

// Ports are muster's own, open on the private address only.
type Ports struct {
	// Gossip is for finding servers, tcp and udp.
	Gossip uint16 `yaml:"gossip,omitempty"`
	// Agents is for connections between agents, tcp, mutual TLS.
	Agents uint16 `yaml:"agents,omitempty"`
	// Enrolment is for votes and certificates, tcp.
	Enrolment uint16 `yaml:"enrolment,omitempty"`
	// Directory is for the replicated database of members, tcp, mutual TLS.
	Directory uint16 `yaml:"directory,omitempty"`
	// Metrics is for Prometheus, plain HTTP at /metrics. Without it there are none.
	Metrics uint16 `yaml:"metrics,omitempty" example:"9764"`
}

// Unsafe relaxes checks on test servers.
type Unsafe struct {
	// StateFilesystem allows the state directory on tmpfs, ramfs or overlay: votes are
	// then lost when the power fails.
	StateFilesystem bool `yaml:"stateFilesystem,omitempty"`
}
