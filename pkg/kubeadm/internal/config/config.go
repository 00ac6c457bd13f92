package config

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/internal/yamltext"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// The types below are the subset of kubeadm.k8s.io/v1beta4 that muster writes. kubeadm 1.31 to
// 1.37 read this version. Source: Kubernetes, cmd/kubeadm/app/apis/kubeadm/v1beta4.
const apiVersion = "kubeadm.k8s.io/v1beta4"

type initConfiguration struct {
	APIVersion       string           `yaml:"apiVersion"`
	Kind             string           `yaml:"kind"`
	BootstrapTokens  []bootstrapToken `yaml:"bootstrapTokens"`
	NodeRegistration nodeRegistration `yaml:"nodeRegistration"`
	LocalAPIEndpoint apiEndpoint      `yaml:"localAPIEndpoint"`
	SkipPhases       []string         `yaml:"skipPhases,omitempty"`
	Patches          patches          `yaml:"patches"`
	Timeouts         timeouts         `yaml:"timeouts"`
}

type joinConfiguration struct {
	APIVersion       string            `yaml:"apiVersion"`
	Kind             string            `yaml:"kind"`
	Discovery        discovery         `yaml:"discovery"`
	ControlPlane     *joinControlPlane `yaml:"controlPlane,omitempty"`
	NodeRegistration nodeRegistration  `yaml:"nodeRegistration"`
	SkipPhases       []string          `yaml:"skipPhases,omitempty"`
	Patches          patches           `yaml:"patches"`
	Timeouts         timeouts          `yaml:"timeouts"`
}

type resetConfiguration struct {
	APIVersion    string   `yaml:"apiVersion"`
	Kind          string   `yaml:"kind"`
	CRISocket     string   `yaml:"criSocket"`
	Force         bool     `yaml:"force"`
	CleanupTmpDir bool     `yaml:"cleanupTmpDir"`
	Timeouts      timeouts `yaml:"timeouts"`
}

type clusterConfiguration struct {
	APIVersion           string          `yaml:"apiVersion"`
	Kind                 string          `yaml:"kind"`
	ClusterName          string          `yaml:"clusterName"`
	KubernetesVersion    string          `yaml:"kubernetesVersion"`
	ControlPlaneEndpoint string          `yaml:"controlPlaneEndpoint"`
	EncryptionAlgorithm  string          `yaml:"encryptionAlgorithm"`
	ImageRepository      string          `yaml:"imageRepository,omitempty"`
	FeatureGates         map[string]bool `yaml:"featureGates,omitempty"`
	Networking           networking      `yaml:"networking"`
	APIServer            apiServer       `yaml:"apiServer"`
	ControllerManager    Component       `yaml:"controllerManager,omitempty"`
	Scheduler            Component       `yaml:"scheduler,omitempty"`
	Etcd                 etcdSection     `yaml:"etcd,omitempty"`
}

type bootstrapToken struct {
	Token       string   `yaml:"token"`
	Description string   `yaml:"description"`
	TTL         string   `yaml:"ttl"`
	Usages      []string `yaml:"usages"`
	Groups      []string `yaml:"groups"`
}

type nodeRegistration struct {
	Name                  string   `yaml:"name"`
	CRISocket             string   `yaml:"criSocket"`
	ImagePullPolicy       string   `yaml:"imagePullPolicy"`
	ImagePullSerial       bool     `yaml:"imagePullSerial"`
	IgnorePreflightErrors []string `yaml:"ignorePreflightErrors,omitempty"`
	KubeletExtraArgs      []Arg    `yaml:"kubeletExtraArgs"`
	// Taints is nil for kubeadm's default taints. An empty list means no taints.
	Taints *[]plan.Taint `yaml:"taints,omitempty"`
}

// Arg is a command-line flag, without its leading dashes.
type Arg struct {
	Name  string `yaml:"name"`
	Value string `yaml:"value"`
}

type apiEndpoint struct {
	AdvertiseAddress netip.Addr `yaml:"advertiseAddress"`
	BindPort         uint16     `yaml:"bindPort"`
}

type joinControlPlane struct {
	LocalAPIEndpoint apiEndpoint `yaml:"localAPIEndpoint"`
}

type discovery struct {
	File              fileDiscovery `yaml:"file"`
	TLSBootstrapToken string        `yaml:"tlsBootstrapToken"`
}

type fileDiscovery struct {
	KubeConfigPath string `yaml:"kubeConfigPath"`
}

type networking struct {
	PodSubnet     string `yaml:"podSubnet,omitempty"`
	ServiceSubnet string `yaml:"serviceSubnet,omitempty"`
	DNSDomain     string `yaml:"dnsDomain,omitempty"`
}

type patches struct {
	Directory string `yaml:"directory"`
}

type timeouts struct {
	ControlPlaneComponentHealthCheck string `yaml:"controlPlaneComponentHealthCheck,omitempty"`
	KubeletHealthCheck               string `yaml:"kubeletHealthCheck,omitempty"`
	KubernetesAPICall                string `yaml:"kubernetesAPICall,omitempty"`
	EtcdAPICall                      string `yaml:"etcdAPICall,omitempty"`
	TLSBootstrap                     string `yaml:"tlsBootstrap,omitempty"`
	Discovery                        string `yaml:"discovery,omitempty"`
	UpgradeManifests                 string `yaml:"upgradeManifests,omitempty"`
}

// longTimeouts apply to init and join. kubernetesAPICall must be long because it, and not
// controlPlaneComponentHealthCheck, bounds the API server's first start in kubeadm 1.34.10,
// 1.35.8, 1.36.1 and later (kubeadm#3320). etcdAPICall must be long because etcd allows only one
// learner, so a joining control plane may have to wait for another.
var longTimeouts = timeouts{
	ControlPlaneComponentHealthCheck: "10m0s",
	KubeletHealthCheck:               "5m0s",
	KubernetesAPICall:                "5m0s",
	EtcdAPICall:                      "5m0s",
	TLSBootstrap:                     "10m0s",
	Discovery:                        "10m0s",
}

// InitTokenTTL is the lifetime of the bootstrap token that kubeadm init creates. The token is
// never used, because each joining server gets its own, but by default kubeadm would create one
// that is valid for a day.
const InitTokenTTL = 15 * time.Minute

// tokenGroup allows the holder of a bootstrap token to request a kubelet certificate.
const tokenGroup = "system:bootstrappers:kubeadm:default-node-token"

// InitInput is the input of Init.
type InitInput struct {
	Cluster cluster.Cluster
	Node    plan.Node
	Token   cluster.Secret // bootstrap token, see NewToken
	// Finish resumes an interrupted run, and ignores the files and open ports that it left.
	// kubeadm keeps existing certificates and kubeconfigs, and repeats the rest.
	Finish bool
}

// JoinInput is the input of Join.
type JoinInput struct {
	Cluster cluster.Cluster
	Node    plan.Node
	Join    plan.Join
	// DiscoveryFile is the path of the discovery kubeconfig.
	DiscoveryFile string
	Finish        bool // as in InitInput
	// Bootstrapped is true if the kubelet already has its certificate, so TLS bootstrap is
	// skipped.
	Bootstrapped bool
}

// resumeIgnoredChecks are the preflight checks that fail because of the files and processes of an
// interrupted kubeadm run.
var resumeIgnoredChecks = []string{
	"DirAvailable--etc-kubernetes-manifests",
	"DirAvailable--var-lib-etcd",
	"FileAvailable--etc-kubernetes-bootstrap-kubelet.conf",
	"FileAvailable--etc-kubernetes-kubelet.conf",
	"FileAvailable--etc-kubernetes-manifests-etcd.yaml",
	"FileAvailable--etc-kubernetes-manifests-kube-apiserver.yaml",
	"FileAvailable--etc-kubernetes-manifests-kube-controller-manager.yaml",
	"FileAvailable--etc-kubernetes-manifests-kube-scheduler.yaml",
	"FileAvailable--etc-kubernetes-pki-ca.crt",
	"Port-10250",
	"Port-10257",
	"Port-10259",
	"Port-2379",
	"Port-2380",
	"Port-6443",
}

// Init returns the file for kubeadm init: InitConfiguration, ClusterConfiguration,
// KubeletConfiguration and KubeProxyConfiguration. Node-specific settings go only in the first,
// because kubeadm copies the others to every later control plane.
func Init(in InitInput) ([]byte, error) {
	if err := checkNode(in.Node); err != nil {
		return nil, fmt.Errorf("generating the kubeadm init configuration: %w", err)
	}
	k := in.Cluster.Spec.Kubernetes
	return marshalDocuments(
		initConfiguration{
			APIVersion: apiVersion, Kind: "InitConfiguration",
			BootstrapTokens: []bootstrapToken{{
				Token: in.Token.Reveal(), Description: "muster: created by kubeadm init, unused", TTL: InitTokenTTL.String(),
				Usages: []string{"signing", "authentication"}, Groups: []string{tokenGroup},
			}},
			NodeRegistration: registration(in.Node, in.Cluster.Spec, true, in.Finish),
			LocalAPIEndpoint: apiEndpoint{AdvertiseAddress: in.Node.Private, BindPort: plan.APIServerPort},
			SkipPhases:       k.SkipPhases,
			Patches:          patches{Directory: layout.KubeadmPatches},
			Timeouts:         longTimeouts,
		},
		clusterConfiguration{
			APIVersion: apiVersion, Kind: "ClusterConfiguration",
			ClusterName: in.Cluster.Metadata.Name, KubernetesVersion: k.Version,
			ControlPlaneEndpoint: in.Node.Endpoint,
			// P-256 keys are an eighth of the size of RSA keys, and faster to generate.
			EncryptionAlgorithm: "ECDSA-P256",
			Networking: networking{
				PodSubnet: joinPrefixes(k.PodSubnets), ServiceSubnet: joinPrefixes(k.ServiceSubnets), DNSDomain: k.DNSDomain,
			},
			ImageRepository:   k.ImageRepository,
			FeatureGates:      kubeadmOnlyGates(k.FeatureGates),
			APIServer:         apiServer{CertSANs(in), apiServerOptions(k).with(k, k.APIServer)},
			ControllerManager: Component{ExtraArgs: controllerManagerArgs(k)}.with(k, k.ControllerManager),
			Scheduler:         Component{}.with(k, k.Scheduler),
			Etcd:              etcdOptions(k.Etcd),
		},
		kubelet(k),
		kubeProxy(k),
	)
}

// Join returns the file for kubeadm join. File-based discovery pins the CA, and needs no anonymous
// access to cluster-info.
func Join(in JoinInput) ([]byte, error) {
	if err := checkNode(in.Node); err != nil {
		return nil, fmt.Errorf("generating the kubeadm join configuration: %w", err)
	}
	c := joinConfiguration{
		APIVersion: apiVersion, Kind: "JoinConfiguration",
		Discovery: discovery{
			File:              fileDiscovery{KubeConfigPath: in.DiscoveryFile},
			TLSBootstrapToken: in.Join.Token,
		},
		NodeRegistration: registration(in.Node, in.Cluster.Spec, in.Join.ControlPlane, in.Finish),
		Patches:          patches{Directory: layout.KubeadmPatches},
		Timeouts:         longTimeouts,
	}
	if in.Join.ControlPlane {
		c.ControlPlane = &joinControlPlane{LocalAPIEndpoint: apiEndpoint{AdvertiseAddress: in.Node.Private, BindPort: plan.APIServerPort}}
	}
	switch {
	case in.Bootstrapped:
		// kubelet-start refuses to join a name whose node is Ready.
		c.SkipPhases = []string{"kubelet-start"}
	case in.Join.ControlPlane && !in.Finish:
		// check-etcd waits for every member to respond, which takes 7 s for the most recently
		// joined one (see Kubeadm.Votes), and then checks the quorum. That is redundant: a quorum
		// has just stored this join's token, and etcd adds no member unless a majority (3.6: every
		// voter) has been connected for 5 s.
		c.SkipPhases = []string{"check-etcd"}
	}
	return marshalDocuments(c)
}

// Reset returns the file for kubeadm reset. The API timeout is short, because a node that has not
// finished joining may have no API server.
func Reset() ([]byte, error) {
	return marshalDocuments(resetConfiguration{
		APIVersion: apiVersion, Kind: "ResetConfiguration",
		CRISocket: CRISocket, Force: true, CleanupTmpDir: true,
		Timeouts: timeouts{KubernetesAPICall: "20s", EtcdAPICall: "1m0s"},
	})
}

// Patches returns the files of kubeadm's patches directory, by name. They hold node-specific
// settings: the kubelet listens only on the private address, and resolver is the resolv.conf for
// its pods, or "" for the cluster-wide setting.
func Patches(n plan.Node, resolver string) map[string][]byte {
	kubelet := fmt.Appendf(nil, "address: %q\n", n.Private)
	if resolver != "" {
		kubelet = fmt.Appendf(kubelet, "resolvConf: %s\n", resolver)
	}
	return map[string][]byte{"kubeletconfiguration+merge.yaml": kubelet}
}

// CRISocket is containerd's CRI endpoint.
const CRISocket = "unix://" + layout.Containerd

func registration(n plan.Node, s cluster.Spec, controlPlane, finish bool) nodeRegistration {
	k := s.Kubernetes
	ignore := slices.Clone(k.IgnorePreflightErrors)
	if finish {
		ignore = append(ignore, resumeIgnoredChecks...)
	}
	slices.Sort(ignore)
	if slices.ContainsFunc(ignore, func(s string) bool { return strings.EqualFold(s, "all") }) {
		ignore = []string{"all"} // kubeadm rejects "all" combined with other values
	}
	// Without node-ip the kubelet uses the address of the default route, which is the public one,
	// or no address at all with an external cloud provider.
	args := []Arg{{Name: "node-ip", Value: nodeIPs(n)}}
	if k.CloudProvider != "" {
		// Only the kubelet needs this flag: kube-controller-manager only checks that it is
		// "external", and the API server does not have it.
		args = append(args, Arg{Name: "cloud-provider", Value: k.CloudProvider})
	}
	var taints *[]plan.Taint
	marks, usual := plan.MarksOf(s, n, controlPlane), plan.KubeadmMarks(controlPlane)
	if !slices.Equal(marks.Taints, usual.Taints) {
		taints = &marks.Taints
	}
	if labels := kubeletLabels(marks.Without(usual)); labels != "" {
		args = append(args, Arg{Name: "node-labels", Value: labels})
	}
	return nodeRegistration{
		Name: n.Name, CRISocket: CRISocket,
		// Do not pull images that are baked in or were pre-pulled.
		ImagePullPolicy: "IfNotPresent", ImagePullSerial: false,
		IgnorePreflightErrors: slices.Compact(ignore),
		KubeletExtraArgs:      args,
		Taints:                taints,
	}
}

// CertSANs returns the extra SANs of the API server certificate, which are the same on every
// control plane. kubeadm adds the node's own names and the endpoint.
func CertSANs(in InitInput) []string {
	sans := append([]string{"127.0.0.1"}, in.Cluster.Spec.Kubernetes.CertSANs...)
	for _, e := range in.Cluster.Spec.Network.ElasticIPs {
		sans = append(sans, e.Address.Addr().String())
	}
	if host, _, err := net.SplitHostPort(in.Node.Endpoint); err == nil {
		sans = append(sans, host)
	}
	slices.Sort(sans)
	return slices.Compact(sans)
}

func joinPrefixes(ps []netip.Prefix) string {
	var s []string
	for _, p := range ps {
		s = append(s, p.String())
	}
	return strings.Join(s, ",")
}

func marshalDocuments(docs ...any) ([]byte, error) {
	data, err := yamltext.Marshal(docs...)
	if err != nil {
		return nil, fmt.Errorf("encoding the kubeadm configuration: %w", err)
	}
	return data, nil
}

// checkNode rejects values that kubeadm would accept, but that produce a broken node.
func checkNode(n plan.Node) error {
	switch {
	case n.Name == "":
		return fmt.Errorf("the node has no name")
	case !n.Private.IsValid() || n.Private.IsLoopback() || n.Private.IsUnspecified():
		return fmt.Errorf("node %s: invalid private address %q: must be reachable from other servers", n.Name, n.Private)
	case n.Endpoint == "":
		return fmt.Errorf("node %s: the cluster endpoint is not set (expected host:port)", n.Name)
	}
	return nil
}
