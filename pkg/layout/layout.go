// Package layout names every file of muster on a server, in one place, so that
// the agent, its units, the generator and the docs agree.
//
// Floor 0, for muster's own programs, but for what pkg/userdata takes of it. docs/formats.md describes the contents.
package layout

import "strings"

// Files and directories. Those under Run are gone at reboot.
const (
	ClusterFile = "/etc/muster/cluster.yaml" // 0600, the spec as rendered, with the secret
	FetchEnv    = "/etc/muster/fetch.env"    // URLs and sha256 of the agent
	ProxyEnv    = "/etc/muster/proxy.env"    // 0600, spec.proxy for muster-fetch and containerd
	TrustedCAs  = "/etc/muster/ca.d/ca.pem"  // spec.trust, for the same two
	UnitDir     = "/etc/systemd/system"

	// PodScopes is the drop-in of every container's scope.
	PodScopes = "/etc/systemd/system/cri-containerd-.scope.d/muster.conf"

	State     = "/var/lib/muster"                        // 0700
	Elect     = "/var/lib/muster/elect"                  // state.a, state.b
	Journal   = "/var/lib/muster/journal"                // steps done, appended and fsynced
	Buried    = "/var/lib/muster/buried"                 // why the node on this disk must not start, until a reset
	PKI       = "/var/lib/muster/pki"                    // pre-made CAs, agent CA, agent leaf
	Directory = "/var/lib/muster/directory"              // e<epoch>-g<generation>/
	Revoked   = "/var/lib/muster/directory/revoked.json" // instances whose certificates are refused
	Device    = "/var/lib/muster/device.json"
	Trial     = "/var/lib/muster/trial.json"    // the latest revision whose host settings this server has tried
	Spec      = "/var/lib/muster/spec.json"     // revision of the cluster's spec that this server runs by
	Artifacts = "/var/lib/muster/artifacts"     // by sha256, and installed.json
	Upgrade   = "/var/lib/muster/upgrade.json"  // the last exchange of agents
	Versions  = "/var/lib/muster/kubernetes"    // VERSION/kubeadm, kubectl and kubelet, as ordered
	Turn      = "/var/lib/muster/turn.json"     // this server's turn for an upgrade or a reboot
	Snapshots = "/var/lib/muster/snapshots"     // of etcd, encrypted
	Marks     = "/var/lib/muster/timeline.json" // what this server did when
	Members   = "/var/lib/muster/members.json"  // as the directory last listed them
	// RestoreVote is this server's vote on restores of etcd, and RestoreWork holds the snapshot
	// for one in plain, by its sha256.
	RestoreVote = "/var/lib/muster/restore.json"
	RestoreWork = "/var/lib/muster/restore"
	// SnapshotWork holds one in plain, while it is saved or tested.
	SnapshotWork = Snapshots + "/work"
	// Configuration is the last reconfiguration of Kubernetes on this server.
	Configuration = "/var/lib/muster/configuration.json"
	// KubeletReallocate makes kubelet.service remove the CPU and memory managers' checkpoints.
	KubeletReallocate = "/run/muster/reallocate"
	// KubernetesUpgrade is the last upgrade of Kubernetes on this server.
	KubernetesUpgrade = "/var/lib/muster/kubernetes.json"
	// Agents are programs of the agent, by sha256 too: what is pinned and what runs.
	Agents = Artifacts + "/agents"

	// HostsPlan and BalancerPlan list the control planes behind the cluster-local endpoint.
	// BalancerPlan exists only on workers.
	HostsPlan    = State + "/hosts.json"
	BalancerPlan = State + "/balancer.json"
	BalancerSock = Run + "/balancer.sock"
	Hosts        = "/etc/hosts"

	// HostRequests and PackageRequests hold the agent's request to muster-host.service and
	// muster-packages.service, and the reply.
	HostRequests    = Run + "/host"
	PackageRequests = Run + "/packages"

	Run            = "/run/muster"                    // 0700
	Socket         = "/run/muster/agent.sock"         // status and the operator's acts
	Drive          = "/run/muster/drive"              // documents of a labelled disk
	TPM            = "/run/muster/tpm"                // what the agent asks of the TPM, and its reply
	Notice         = "/run/muster/notice"             // one line for the console and the message of the day
	PolicyEnforcer = "/run/muster/network-policy"     // exists if the NetworkPolicy enforcer was enabled during this boot
	Boot           = "/run/muster/boot"               // random name of this boot
	InitConfig     = "/run/muster/kubeadm-init.yaml"  // 0600
	JoinConfig     = "/run/muster/kubeadm-join.yaml"  // 0600
	ResetConfig    = "/run/muster/kubeadm-reset.yaml" // its presence permits one kubeadm reset
	CertsConfig    = "/run/muster/kubeadm-certs.yaml"
	UpgradeConfig  = "/run/muster/kubeadm-upgrade.yaml"
	RestoreConfig  = "/run/muster/kubeadm-restore.yaml"
	EtcdOrder      = "/run/muster/etcd-data.json"      // what muster-restore.service does
	UpgradeEnv     = "/run/muster/kubeadm-upgrade.env" // which kubeadm does what
	RenewServing   = "/run/muster/renew-serving"       // its presence has the kubelet make its serving certificate anew
	KubeletStaged  = "/run/muster/kubelet"             // files that kubelet.service moves to KubeletData, where the agent cannot write
	EtcdRejoins    = "/run/muster/etcd-rejoins"        // its presence lets the kubelet start an etcd without data
	DiscoveryFile  = "/run/muster/discovery.conf"      // 0600
	GoStands       = "/run/muster/go-stands"           // enough electors confirmed GO since this boot
	DirectoryPlan  = "/run/muster/directory.json"      // how muster-directory shall start
	DirectorySock  = "/run/muster/directory.sock"
	KubectlCache   = "/run/muster/kubectl"       // what the API server can do
	NetworkState   = "/run/muster/network.json"  // which IPv6 addresses on lo are ours
	FirewallState  = "/run/muster/firewall.json" // how the packet filter's table looked when it was right
	AnnouncePlan   = "/run/muster/announce.json" // 0600: holds MD5 passwords
	AnnounceSock   = "/run/muster/announce.sock"
	LinkPlan       = "/run/muster/link.json" // the addresses that muster-link may hold
	LinkSock       = "/run/muster/link.sock"
	ServicesWork   = "/run/muster/services-work" // Services have worked on this server since the boot
	KubeadmPatches = "/etc/kubernetes/patches"
	Kubernetes     = "/etc/kubernetes"
	KubeletData    = "/var/lib/kubelet"
	KubeletPKI     = "/var/lib/kubelet/pki"
	KubernetesPKI  = "/etc/kubernetes/pki"
	FormerCerts    = "/etc/kubernetes/pki/former.json"     // 0600: kubeadm's certificates with their keys, while they are renewed
	Encryption     = "/etc/kubernetes/pki/encryption.yaml" // 0600: the keys with which the API server encrypts Secrets
	Manifests      = "/etc/kubernetes/manifests"
	APIServer      = "/etc/kubernetes/manifests/kube-apiserver.yaml"
	KubeVIP        = "/etc/kubernetes/manifests/kube-vip.yaml" // 0600: holds MD5 passwords
	AdminConf      = "/etc/kubernetes/admin.conf"
	KubeletConf    = "/etc/kubernetes/kubelet.conf"
	KubeletJoins   = "/etc/kubernetes/bootstrap-kubelet.conf" // 0600: how a kubelet asks for a certificate without having one
	EtcdData       = "/var/lib/etcd"
	Containerd     = "/run/containerd/containerd.sock"
	CNIBinDir      = "/opt/cni/bin"
	CNIConfDir     = "/etc/cni/net.d"
)

// Allowlist holds the members' addresses for the firewall, with public node addresses.
const Allowlist = "/var/lib/muster/allowlist.json"

// RuntimeUpgrade records an upgrade of the container runtime, and TrialPod is the static pod that tests it.
const (
	RuntimeUpgrade = State + "/runtime.json"
	TrialPod       = Manifests + "/muster-trial.yaml"
)

// ProbePod is the probe pod's manifest, and ProbeRequest holds the agent's request to
// muster-probe.service.
const (
	ProbePod     = Manifests + "/muster-probe.yaml"
	ProbeRequest = Run + "/probe"
)

// Units that the agent or the image installs.
const (
	UnitFetch          = "muster-fetch.service"
	UnitAgent          = "muster.service"
	UnitDirectory      = "muster-directory.service"
	UnitRoutes         = "muster-routes.service"
	UnitPods           = "muster-pods.service"
	UnitUpgrade        = "muster-upgrade.service"
	UnitDrive          = "muster-drive.service"
	UnitTPM            = "muster-tpm.service"
	UnitHost           = "muster-host.service"
	UnitHosts          = "muster-hosts.service"
	UnitBalancer       = "muster-balancer.service"
	UnitProbe          = "muster-probe.service"
	UnitPackages       = "muster-packages.service"
	UnitNotice         = "muster-notice.service"
	UnitReboot         = "muster-reboot.service"
	UnitTestRestore    = "muster-test-restore.service"
	UnitRestore        = "muster-restore.service"
	UnitKubeadmRestore = "kubeadm-restore.service"
	UnitAnnounce       = "muster-announce.service"
	UnitLink           = "muster-link.service"
	UnitKubeadmInit    = "kubeadm-init.service"
	UnitKubeadmUpgrade = "kubeadm-upgrade.service"
	UnitKubeadmJoin    = "kubeadm-join.service"
	UnitKubeadmReset   = "kubeadm-reset.service"
	UnitKubeadmCerts   = "kubeadm-certs.service"
	UnitKubelet        = "kubelet.service"
	UnitContainerd     = "containerd.service"
)

// Prefix is the directory below which a server has its programs: all of the layout in
// which servers differ. The generator chooses it, and an agent knows it by where it lies.
type Prefix string

// Local is the default. Opt is for servers whose /usr cannot be written, /usr/local
// included, as Flatcar's.
const (
	Local Prefix = "/usr/local"
	Opt   Prefix = "/opt"
)

// Prefixes are all, the default first.
var Prefixes = []Prefix{Local, Opt}

// Bin holds the agent, kubeadm, kubelet, kubectl, containerd, ctr and crictl.
func (p Prefix) Bin() string { return string(p) + "/bin" }

// Runc is the one that containerd runs.
func (p Prefix) Runc() string { return string(p) + "/sbin/runc" }

// Agent is this program on a server.
func (p Prefix) Agent() string { return p.Bin() + "/bootstrap" }

// FormerAgent is the one before, which watches a new one and takes its place back.
func (p Prefix) FormerAgent() string { return p.Bin() + "/bootstrap.former" }

// AgentPart is where muster-fetch looks for a whole agent that lacks its name only.
func (p Prefix) AgentPart() string { return p.Bin() + "/.bootstrap.part" }

// Fetch is the script that gets the agent.
func (p Prefix) Fetch() string { return string(p) + "/libexec/muster-fetch" }

// BakedArtifacts may hold artefacts by sha256 in an image.
func (p Prefix) BakedArtifacts() string { return string(p) + "/share/muster/artifacts" }

// Move is a text for servers with this prefix, of one that was written for Local: a
// unit, or the script that gets the agent.
func (p Prefix) Move(text string) string {
	return strings.ReplaceAll(text, string(Local), string(p))
}
