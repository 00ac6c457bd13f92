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

// Cluster is the top-level object of a cluster file.
type Cluster struct {
	// APIVersion is the version of the file format.
	APIVersion string `yaml:"apiVersion" required:"true" allowed:"muster/v1alpha1"`
	// Kind is always Cluster.
	Kind     string   `yaml:"kind" required:"true" allowed:"Cluster"`
	Metadata Metadata `yaml:"metadata"`
	Spec     Spec     `yaml:"spec"`
	// Secret is the cluster secret: 32 random bytes in base64. Must not be set in the
	// cluster file that you write. `userdata render` reads it from a separate file and adds it to the server's
	// copy (/etc/muster/cluster.yaml, mode 0600).
	Secret Secret `yaml:"secret,omitempty"`
	// AcceptSecret is a second secret that the server accepts from other servers during secret
	// rotation. Only `bootstrap rotate` sets it, in the server's copy.
	AcceptSecret Secret `yaml:"acceptSecret,omitempty"`
	// APIToken is the token that packetAPI discovery uses to list devices. Must not be set in the
	// cluster file that you write. `userdata render --api-token FILE` adds it.
	APIToken Secret `yaml:"apiToken,omitempty"`
	// Lock lists the artifacts that a server installs, pinned by digest. Must not be set in the
	// cluster file that you write. `userdata render` copies it from the lock file.
	Lock []Pin `yaml:"lock,omitempty"`
	// Programs are the artifacts that the servers of a running cluster install for a Kubernetes
	// upgrade, pinned by digest. Must not be set in the cluster file that you write. `bootstrap apply`
	// copies this list from the lock file into the spec revision that requests the upgrade.
	Programs []Pin `yaml:"programs,omitempty"`
	// Runtime pins containerd, runc, the CNI plugins, crictl and flannel for the servers of a running
	// cluster. Must not be set in the cluster file that you write. `bootstrap apply` copies this list
	// from the lock file once it differs from what the servers run.
	Runtime []Pin `yaml:"runtime,omitempty"`
	// ConfigurationRevision is the latest spec revision that reconfigured the Kubernetes components.
	// Must not be set in the cluster file that you write. `bootstrap apply` sets it.
	ConfigurationRevision int `yaml:"configurationRevision,omitempty"`
}

// Metadata identifies the cluster.
type Metadata struct {
	// Name is the name of the cluster, used as kubeadm's clusterName. Must be a DNS label (at most
	// 63 lower-case letters, digits and hyphens).
	Name string `yaml:"name" required:"true" example:"k8s-bgp"`
}

// Spec describes the desired state of the cluster.
type Spec struct {
	// ID is the cluster ID: 32 random hex digits, unique to each cluster. Servers with a different
	// ID cannot join.
	ID string `yaml:"id" required:"true" example:"5b0c6d1f9e2a47b88c3d4e5f60718293"`
	// Platform is the source of server metadata (see docs/platforms.md). If set to `static`, only
	// spec.static is used. If set to `auto`, the agent detects the platform, queries at most one
	// metadata service, and reports the detected platform.
	Platform       string         `yaml:"platform" required:"true" allowed:"auto packet ec2 openstack vultr hetzner latitude nocloud cloudinit static"`
	MetadataSource MetadataSource `yaml:"metadata,omitempty"`
	// Static describes individual servers. On the `static` platform, it must describe every server.
	// On any other platform, it overrides the metadata key by key, for example to add BGP
	// neighbours.
	Static   []StaticServer `yaml:"static,omitempty"`
	Servers  Servers        `yaml:"servers"`
	Join     Join           `yaml:"join,omitempty"`
	Identity Identity       `yaml:"identity,omitempty"`
	Time     TimePolicy     `yaml:"time,omitempty"`
	// Discovery lists the methods that servers use to discover each other. All methods are
	// tried. Optional if only one server is expected.
	Discovery  []Discovery  `yaml:"discovery,omitempty"`
	Report     Report       `yaml:"report,omitempty"`
	SecretFrom SecretSource `yaml:"secretFrom,omitempty"`
	Agent      AgentSource  `yaml:"agent,omitempty"`
	Artifacts  Artifacts    `yaml:"artifacts,omitempty"`
	Host       HostPolicy   `yaml:"host,omitempty"`
	SSH        SSH          `yaml:"ssh,omitempty"`
	Proxy      Proxy        `yaml:"proxy,omitempty"`
	Trust      Trust        `yaml:"trust,omitempty"`
	// Registries configures mirrors, CA certificates and credentials for container registries.
	Registries []Registry `yaml:"registries,omitempty"`
	Kubernetes Kubernetes `yaml:"kubernetes"`
	Containerd Containerd `yaml:"containerd,omitempty"`
	Network    Network    `yaml:"network,omitempty"`
	Ports      Ports      `yaml:"ports,omitempty"`
	// Addons are the add-ons to install. Each is applied once, in list order. Use `bootstrap
	// apply` to change the list.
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

// MetadataSource configures the location of the metadata service, and how long a server waits
// for complete metadata before it reports a failure and retries.
type MetadataSource struct {
	// URL is the base URL of the metadata service. muster appends a platform-specific path, such as
	// /metadata for `packet`. Required for the `packet` platform, because the public Equinix Metal service
	// has been shut down. With `platform: auto`, only this service is queried. Default:
	// http://169.254.169.254, or a config drive or seed for the `openstack` and `nocloud`
	// platforms.
	URL string `yaml:"url,omitempty"`
	// Deadline is the timeout for one round of attempts, from 10s to 1h. When it expires, the
	// agent reports the failure in its status and retries.
	Deadline time.Duration `yaml:"deadline,omitempty"`
	// RequireBGP treats metadata without BGP neighbours as incomplete and retries, unless
	// spec.static provides the neighbours. BGP is often enabled only after a server has been
	// created. Default: true if network.bgp configures a speaker.
	RequireBGP *bool `yaml:"requireBGP,omitempty"`
}

// StaticServer describes one server, or settings shared by all servers. The `static` platform
// requires the `id`, `hostname` and `addresses` of each server. Other platforms require only the
// fields that their metadata does not provide.
type StaticServer struct {
	Match StaticMatch `yaml:"match"`
	// ID is the server's platform ID. Must be unique in the list.
	ID string `yaml:"id,omitempty" example:"rack1-u7"`
	// Hostname is the server's hostname, which is converted to lower case and used as the node
	// name. It can include a domain. Must be unique in the list.
	Hostname string `yaml:"hostname,omitempty" example:"cp1"`
	// Tags are the server's metadata tags. servers.eligible can select servers by tag.
	Tags []string `yaml:"tags,omitempty"`
	// Addresses are the server's IP addresses. At least one must be private. The first private
	// address is used as the node address.
	Addresses []StaticAddress `yaml:"addresses,omitempty" example:"[{address: 10.99.14.9/31, gateway: 10.99.14.8}]"`
	// BGPNeighbors are the top-of-rack routers that the server peers with.
	BGPNeighbors []StaticNeighbor `yaml:"bgpNeighbors,omitempty"`
}

// StaticMatch selects the server that an entry applies to. Exactly one field must be set.
type StaticMatch struct {
	// Hostname matches the kernel hostname.
	Hostname string `yaml:"hostname,omitempty"`
	// MAC matches the permanent MAC address of any network interface, such as 52:54:00:12:34:56.
	MAC string `yaml:"mac,omitempty"`
	// Address matches an IP address on any network interface.
	Address string `yaml:"address,omitempty"`
	// All applies the entry to every server. An entry that matches a single server takes
	// precedence.
	All bool `yaml:"all,omitempty"`
}

// StaticAddress is an IP address and its gateway.
type StaticAddress struct {
	// Address is the IP address with the prefix length of its subnet, such as 10.99.14.9/31.
	Address netip.Prefix `yaml:"address" required:"true" example:"10.99.14.9/31"`
	// Gateway is the address of the subnet's router. With a /32 or /128, it is an on-link gateway
	// and can be any address of the same family.
	Gateway netip.Addr `yaml:"gateway,omitempty"`
	// Public indicates that the address is reachable from the Internet. Public addresses are never
	// used for muster's ports or for internal cluster traffic.
	Public bool `yaml:"public,omitempty"`
}

// StaticNeighbor is a BGP neighbour. It corresponds to a bgp_neighbors entry in Packet
// metadata.
type StaticNeighbor struct {
	// CustomerAS is the server's AS number.
	CustomerAS uint32 `yaml:"customerAS" required:"true" example:"65000"`
	// CustomerIP is the source address of the BGP session. Default: the server's private address
	// in the same address family.
	CustomerIP netip.Addr `yaml:"customerIP,omitempty"`
	// PeerAS is the routers' AS number.
	PeerAS uint32 `yaml:"peerAS" required:"true" example:"65530"`
	// PeerIPs are the router addresses. The server opens one session to each.
	PeerIPs []netip.Addr `yaml:"peerIPs" required:"true" example:"[169.254.255.1, 169.254.255.2]"`
	// Multihop indicates that the routers are not directly connected to the server.
	Multihop bool `yaml:"multihop,omitempty"`
	// MD5 is the TCP MD5 password for the sessions.
	MD5 Secret `yaml:"md5,omitempty"`
}

// Identity configures the hardware ID that identifies a server when it votes.
type Identity struct {
	// Source is the source of the hardware ID: `auto` (the DMI UUID, falling back to the lowest
	// permanent MAC address), `mac`, or `metadata` (the platform ID). Use `mac` or `metadata` if
	// your mainboards have duplicate UUIDs.
	Source string `yaml:"source,omitempty" allowed:"auto mac metadata"`
}

// TimePolicy configures the clock check that a server must pass before it can run
// `kubeadm init`.
type TimePolicy struct {
	// Require is the clock requirement. `sync` requires the kernel to report that the clock is
	// synchronised. `peers` requires the clock to be within 5 s of the median time on a quorum of
	// servers. `auto` starts with `sync` and falls back to `peers` after 60 s.
	Require string `yaml:"require,omitempty" allowed:"auto sync peers"`
}

// Kubernetes configures the cluster that kubeadm creates.
type Kubernetes struct {
	// Version is the full Kubernetes version, such as v1.36.3.
	Version string `yaml:"version" required:"true" example:"v1.36.3"`
	// Endpoint is the address that clients use to reach the API server. Use host:port if the host
	// is in network.elasticIPs, {local: true} if the control planes share no address, or
	// {address: host:port, external: true} for an externally managed address, such as a load
	// balancer. Optional with a single control plane.
	Endpoint Endpoint `yaml:"endpoint,omitempty"`
	// PodSubnets are the pod CIDRs, at most one per address family. By default, each node is allocated a /24
	// from an IPv4 range. From an IPv6 range of size /48 to /56, each node is allocated a /64. For
	// other IPv6 ranges, the node prefix is 16 bits longer than the range: fd01::/64 provides a
	// /80 for each of 65,536 nodes.
	PodSubnets       []netip.Prefix   `yaml:"podSubnets,omitempty"`
	NodePrefixLength NodePrefixLength `yaml:"nodePrefixLength,omitempty"`
	// ServiceSubnets are the Service CIDRs, at most one per address family, in the same order as
	// podSubnets. muster listens on each server's private address in the family of the first
	// CIDR. In a dual-stack cluster, each node has an address in both families.
	ServiceSubnets []netip.Prefix `yaml:"serviceSubnets,omitempty"`
	// DNSDomain is the DNS domain used by Services.
	DNSDomain string `yaml:"dnsDomain,omitempty"`
	// EncryptSecrets enables encryption at rest for Secrets, with a key generated by the first
	// control plane. Keep a copy of the Secrets encryption key: it is required to read the Secrets
	// in an etcd snapshot (see docs/operations.md). To enable encryption in a running cluster, run
	// `bootstrap rotate encryption`.
	EncryptSecrets bool `yaml:"encryptSecrets,omitempty"`
	// CloudProvider sets the kubelet's --cloud-provider flag. If set to `external`, each new node
	// is tainted until a cloud controller manager initialises it. Use `cloudController` to specify
	// how the manager is installed.
	CloudProvider   string          `yaml:"cloudProvider,omitempty" allowed:"external"`
	CloudController CloudController `yaml:"cloudController,omitempty"`
	// Nodes are rules that assign labels and taints to nodes.
	Nodes []NodeRule `yaml:"nodes,omitempty"`
	// CertSANs are additional Subject Alternative Names (DNS names or IP addresses) for the API
	// server certificates.
	CertSANs []string `yaml:"certSANs,omitempty" example:"[api.example.net]"`
	// ImageRepository is the repository to pull Kubernetes images from instead of registry.k8s.io.
	// Preloaded images must also use this prefix. The CoreDNS image must be named coredns, not
	// coredns/coredns. flannel images are still pulled from ghcr.io, or from its mirrors in
	// spec.registries. For kube-network-policies, see `network.networkPolicy.image`.
	ImageRepository string    `yaml:"imageRepository,omitempty" example:"mirror.example.net/k8s"`
	APIServer       Component `yaml:"apiServer,omitempty"`
	// ControllerManager adds flags and volumes to kube-controller-manager. New clusters default to
	// kube-api-qps=100 and kube-api-burst=200.
	ControllerManager Component   `yaml:"controllerManager,omitempty"`
	Scheduler         Component   `yaml:"scheduler,omitempty"`
	Etcd              EtcdOptions `yaml:"etcd,omitempty"`
	// FeatureGates enables or disables Kubernetes feature gates in all components.
	FeatureGates map[string]bool `yaml:"featureGates,omitempty" example:"{ContainerCheckpoint: false}"`
	Audit        Audit           `yaml:"audit,omitempty"`
	OIDC         OIDC            `yaml:"oidc,omitempty"`
	// Kubelet holds settings to merge into the KubeletConfiguration. Only common mistakes are
	// detected (see docs/checks.md), and `userdata check` warns about each key except
	// `serverTLSBootstrap`. If that is true, muster approves the kubelets' serving certificates.
	Kubelet map[string]any `yaml:"kubelet,omitempty"`
	// KubeProxy holds settings to merge into the KubeProxyConfiguration. Only common mistakes are detected,
	// and `userdata check` warns about each key.
	KubeProxy map[string]any `yaml:"kubeProxy,omitempty"`
	// IgnorePreflightErrors lists the preflight checks whose errors kubeadm init and kubeadm join
	// ignore. `userdata check` warns about each entry.
	IgnorePreflightErrors []string `yaml:"ignorePreflightErrors,omitempty"`
	// SkipPhases lists the kubeadm init phases to skip, such as addon/coredns. `userdata check`
	// warns about each entry.
	SkipPhases []string `yaml:"skipPhases,omitempty"`
}

// Endpoint is the address that clients use to reach the API server: host:port,
// {local: true} for a cluster-local name, or {address, external: true} for an address that muster
// does not announce.
type Endpoint struct {
	// Address is the endpoint in host:port form. Default with `local`: api.NAME.internal:6443,
	// where NAME is the name of the cluster.
	Address string `yaml:"address,omitempty"`
	// External indicates that the address is managed externally. muster does not assign or
	// announce it.
	External bool `yaml:"external,omitempty"`
	// Local makes the host a cluster-local name, which muster adds to /etc/hosts on every server.
	// The name leads to the API server on a control plane, and to a balancer for all control planes
	// on a worker. The network does not have to provide a shared address.
	Local bool `yaml:"local,omitempty"`
}

// Containerd extends the containerd configuration that muster generates.
type Containerd struct {
	// Extra maps containerd 2 plugin IDs to settings that override muster's. `userdata check`
	// does not validate them: it warns about each entry, and suggests replacements for outdated
	// plugin IDs. In a running cluster, the servers check them during `apply`.
	Extra map[string]map[string]any `yaml:"extra,omitempty"`
}

// Network configures the pod network, the addresses that servers announce, and the firewall.
type Network struct {
	// ElasticIPs are addresses that the control planes share, through BGP or on the servers' subnet.
	ElasticIPs   []ElasticIP  `yaml:"elasticIPs,omitempty"`
	BGP          BGP          `yaml:"bgp,omitempty"`
	Link         Link         `yaml:"link,omitempty"`
	LoadBalancer LoadBalancer `yaml:"loadBalancer,omitempty"`
	// NodeAddress selects the address that servers use to reach each other. Use `public` for servers
	// that have no private network: the firewall then admits only the addresses of members, and
	// `podEncryption` is required. Default: private.
	NodeAddress string `yaml:"nodeAddress,omitempty" allowed:"private public"`
	// PodEncryption encrypts pod traffic between nodes. `wireguard` requires `podNetwork: flannel`
	// and uses UDP 51820 and 51821. Cannot be changed after the cluster has formed. Default: none.
	PodEncryption string `yaml:"podEncryption,omitempty" allowed:"none wireguard"`
	// PodNetwork is the pod network that the control planes install before any add-ons. Both
	// `flannel` (UDP 8472) and `calico` (UDP 4789) use VXLAN. flannel enforces NetworkPolicies
	// only with `networkPolicy.enforce`. If set to `none`, you install a pod network yourself, for example as an
	// add-on. Cannot be changed after the cluster has formed. Default: none.
	PodNetwork string   `yaml:"podNetwork,omitempty" allowed:"flannel calico none"`
	Flannel    Flannel  `yaml:"flannel,omitempty"`
	Firewall   Firewall `yaml:"firewall,omitempty"`
	// Probes enables the probes of the data path, which `bootstrap status` and upkeep rely on. Every
	// node then runs a probe pod that holds only the pause container. Default: on.
	Probes string `yaml:"probes,omitempty" allowed:"on off"`

	NetworkPolicy NetworkPolicy `yaml:"networkPolicy,omitempty"`
}

// ElasticIP is an address that the selected servers share.
type ElasticIP struct {
	// Address is the address, as a /32 or /128.
	Address netip.Prefix `yaml:"address" required:"true" example:"147.75.194.92/32"`
	// On selects the servers that hold the address while they are healthy.
	On string `yaml:"on" required:"true" allowed:"control-planes"`
	// Via selects how traffic reaches the address. With `bgp`, every healthy server announces it to
	// its routers. With `link`, the address is in the servers' subnet, and one healthy server at a
	// time holds it and answers ARP or neighbour solicitations for it. Default: bgp.
	Via string `yaml:"via,omitempty" allowed:"bgp link"`
}

// OnControlPlanes is the one value of ElasticIP.On so far.
const OnControlPlanes = "control-planes"

// Ports configures muster's ports. muster listens only on the private address.
type Ports struct {
	// Gossip is the port for peer discovery (TCP and UDP).
	Gossip uint16 `yaml:"gossip,omitempty"`
	// Agents is the port for agent-to-agent connections (TCP, mutual TLS).
	Agents uint16 `yaml:"agents,omitempty"`
	// Enrolment is the port for voting and certificate enrolment (TCP).
	Enrolment uint16 `yaml:"enrolment,omitempty"`
	// Directory is the port for the replicated membership database (TCP, mutual TLS).
	Directory uint16 `yaml:"directory,omitempty"`
	// Metrics is the port for Prometheus metrics, served over plain HTTP at /metrics. If unset,
	// metrics are disabled.
	Metrics uint16 `yaml:"metrics,omitempty" example:"9764"`
	// Link is the port for the broadcasts of servers that hold an address with `via: link` (UDP).
	// Default: 9765.
	Link uint16 `yaml:"link,omitempty" example:"9765"`
}

// Unsafe disables safety checks. Use it only on test servers.
type Unsafe struct {
	// StateFilesystem allows muster's state directory to be on tmpfs, ramfs or overlay. Votes are then
	// lost on power failure.
	StateFilesystem bool `yaml:"stateFilesystem,omitempty"`
}
