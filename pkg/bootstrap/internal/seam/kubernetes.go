package seam

import (
	"context"
	"net/netip"

	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// Certificates are Kubernetes' own on this server.
type Certificates interface {
	Dates() (plan.NodeCertificates, error)
	// Recover brings back what a renewal that was cut off began to write over.
	Recover(ctx context.Context) error
	// Renew has kubeadm renew what it made on this control plane.
	Renew(ctx context.Context, n plan.Node) error
	// Outdated names the components that run with a former certificate; Restart starts
	// them anew.
	Outdated(ctx context.Context) ([]string, error)
	Restart(ctx context.Context, components []string) error
	// RenewServing has the kubelet make its serving certificate anew.
	RenewServing(ctx context.Context) error
	// Rejoin has the kubelet ask for a client certificate as it did when it joined, and
	// Rejoined takes away what it asked with.
	Rejoin(ctx context.Context, n plan.Node, j plan.Join) error
	Rejoined() error
}

// Encryption is that of Secrets by the API server of this server.
type Encryption interface {
	// EncryptionKeys are those in its file; serves says that there is an API server.
	EncryptionKeys() (keys encryption.Keys, serves bool, err error)
	// EncryptionLoaded says whether it runs with them, which takes it up to a minute.
	EncryptionLoaded(ctx context.Context) (bool, error)
	// SetEncryptionKeys gives it others. One that had none starts anew.
	SetEncryptionKeys(ctx context.Context, keys encryption.Keys) error
	// RewriteSecrets has it write a page of the Secrets anew, from a place on that the page
	// before named. left are those after it, and next is empty after the last.
	RewriteSecrets(ctx context.Context, from string) (next string, written, left int, err error)
}

// Kubernetes is Kubernetes as this server runs and reaches it.
type Kubernetes interface {
	ClusterCAs
	ServerNames
	Kubeadm
	Etcd
	Nodes
	ServiceWatch
	Admission
	StaticPods
	ClusterUpkeep
	Healthy(ctx context.Context) error // the API server of this server
}

// ClusterCAs are the cluster's certificate authorities on this server.
type ClusterCAs interface {
	// EnsureAuthorities makes the cluster's CAs, or reads those made before, and
	// returns the hash that joiners pin. A set whose hash is void is replaced.
	EnsureAuthorities(void []string) (caHash string, err error)
	Authorities() ([]byte, error)                        // certificates and keys, for another control plane
	AdoptAuthorities(bundle []byte, pinned string) error // those of the cluster
	CA() ([]byte, error)                                 // PEM of the cluster CA's certificate
}

// ServerNames are the names and addresses in the certificate of this server's API server.
type ServerNames interface {
	// MissingNames are those of the cluster file that it lacks; AddNames makes it anew with
	// them.
	MissingNames(n plan.Node) ([]string, error)
	AddNames(ctx context.Context, n plan.Node) error
}

// Kubeadm runs kubeadm in its units and reads what it left behind.
type Kubeadm interface {
	// NodeCA is the hash of the CA in /etc/kubernetes, "" where there is none: the
	// cluster that a node here was made for.
	NodeCA() string
	// Initialised and Joined say whether it has been done on this disk.
	Initialised() bool
	Joined() bool
	// Init runs kubeadm init, or what is left of it; it returns when the API
	// server answers and this node is registered.
	Init(ctx context.Context, n plan.Node) error
	Join(ctx context.Context, n plan.Node, j plan.Join) error
	// JoinUnderway says whether kubeadm join runs now, begun by an agent before this one.
	JoinUnderway(ctx context.Context) (bool, error)
	// Resume starts what a reboot left stopped: containerd and kubelet.
	Resume(ctx context.Context) error
	// StandDown stops kubeadm and the kubelet. Containers run on until a reboot.
	StandDown(ctx context.Context) error
	// Reset runs kubeadm reset over what there is of a node: its etcd must have left.
	Reset(ctx context.Context) error
}

// Etcd is the membership of the cluster's etcd.
type Etcd interface {
	// Votes says whether the etcd of this server, which joins, votes; until then no other
	// control plane can join. Promoted says it of any node.
	Votes(ctx context.Context) (bool, error)
	Promoted(ctx context.Context, node string) (bool, error)
	// EtcdMembers asks each member for its health too, EtcdLearners none; RemoveEtcdMember
	// of one that is gone does nothing.
	EtcdMembers(ctx context.Context) ([]plan.EtcdMember, error)
	EtcdLearners(ctx context.Context) ([]plan.EtcdMember, error)
	RemoveEtcdMember(ctx context.Context, id uint64) error
	// EtcdHas says whether etcd has a member of that name or at that address, as its
	// majority knows.
	EtcdHas(ctx context.Context, node string, address netip.Addr) (bool, error)
}

// Nodes are the nodes in Kubernetes.
type Nodes interface {
	NodeState(ctx context.Context, name string) (plan.NodeState, error)
	// NodeAt is the address of a node, none when there is no such node.
	NodeAt(ctx context.Context, node string) (netip.Addr, error)
	// Cordon keeps new pods from a node. Pods are those on it; Evict asks one to go,
	// and its error says what keeps it.
	Cordon(ctx context.Context, node string) error
	Pods(ctx context.Context, node string) ([]plan.Pod, error)
	Evict(ctx context.Context, p plan.Pod) error
	// DeleteNode of one that is gone does nothing.
	DeleteNode(ctx context.Context, name string) error
	// Return makes this server's node again, which somebody deleted, with all that
	// kubeadm gave it.
	Return(ctx context.Context, n plan.Node, controlPlane bool) error
	// Mark gives the node of this server the labels and taints of the cluster file, unless
	// it had them before: what a person changed since stays. MarkWorkers does it on a
	// control plane for the workers that ask, until ctx ends.
	Mark(ctx context.Context, n plan.Node, controlPlane bool) error
	MarkWorkers(ctx context.Context, failed func(error))
}

// Admission lets servers join.
type Admission interface {
	// JoinToken makes a bootstrap token with which a server becomes that node and no other.
	// ApproveJoins lets the kubelets of those have their certificates, for some minutes.
	JoinToken(ctx context.Context, node string) (string, error)
	ApproveJoins(ctx context.Context) error
}

// StaticPods are those of this server's kubelet.
type StaticPods interface {
	// SetStaticPod gives the kubelet a pod, or, without content, takes it away.
	SetStaticPod(manifest string, content []byte) error
	// EndKubeVIP ends the pod that announces in the speaker's place, if there is one.
	EndKubeVIP(ctx context.Context) error
}

// Addons applies the add-ons of the cluster file.
type Addons interface {
	// Run returns when they are applied, or are not for this server to apply; first is
	// the control plane that ran kubeadm init. report hears how far each is, and what
	// went wrong.
	Run(ctx context.Context, self Self, first bool, report func(list []member.AddonStatus, problem error)) error
}
