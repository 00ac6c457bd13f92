package seam

import (
	"context"
	"net/netip"

	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// Certificates manages the Kubernetes certificates on this server.
type Certificates interface {
	Dates() (plan.NodeCertificates, error)
	// Recover restores the files that an interrupted renewal had started to overwrite.
	Recover(ctx context.Context) error
	// Renew runs kubeadm to renew the certificates that it created on this control plane.
	Renew(ctx context.Context, n plan.Node) error
	// Outdated lists the components that still use an old certificate.
	Outdated(ctx context.Context) ([]string, error)
	// Restart restarts the given components.
	Restart(ctx context.Context, components []string) error
	// RenewServing makes the kubelet regenerate its serving certificate.
	RenewServing(ctx context.Context) error
	// Rejoin makes the kubelet request a client certificate, as it did when it joined.
	Rejoin(ctx context.Context, n plan.Node, j plan.Join) error
	// Rejoined removes the bootstrap credentials that Rejoin installed.
	Rejoined() error
}

// Encryption manages the encryption of Secrets by this server's API server.
type Encryption interface {
	// EncryptionKeys returns the keys in the configuration file. serves is true if this server has an API
	// server.
	EncryptionKeys() (keys encryption.Keys, serves bool, err error)
	// EncryptionLoaded reports whether the API server has loaded those keys, which takes up to a minute.
	EncryptionLoaded(ctx context.Context) (bool, error)
	// SetEncryptionKeys replaces the keys. An API server that had no keys is restarted.
	SetEncryptionKeys(ctx context.Context, keys encryption.Keys) error
	// RewriteSecrets rewrites one page of Secrets, starting at the position that the previous page
	// returned. left is the number of remaining Secrets, and next is empty after the last page.
	RewriteSecrets(ctx context.Context, from string) (next string, written, left int, err error)
}

// Kubernetes combines all Kubernetes operations that this server performs.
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
	Healthy(ctx context.Context) error // checks the local API server
}

// ClusterCAs manages the cluster's certificate authorities on this server.
type ClusterCAs interface {
	// EnsureAuthorities creates the cluster's CAs or loads the existing ones, and returns the hash that
	// joining servers pin. CAs whose hash is listed in void are replaced.
	EnsureAuthorities(void []string) (caHash string, err error)
	Authorities() ([]byte, error)                        // certificates and keys, for another control plane
	AdoptAuthorities(bundle []byte, pinned string) error // installs the cluster's CAs
	CA() ([]byte, error)                                 // the cluster CA certificate, as PEM
}

// ServerNames manages the subject alternative names in the local API server's certificate.
type ServerNames interface {
	// MissingNames returns the names in the cluster file that the certificate lacks.
	MissingNames(n plan.Node) ([]string, error)
	// AddNames reissues the certificate with those names.
	AddNames(ctx context.Context, n plan.Node) error
}

// Kubeadm runs kubeadm in its systemd units and inspects the result.
type Kubeadm interface {
	// NodeCA returns the hash of the CA in /etc/kubernetes, or "" if there is none. It identifies the
	// cluster that the local node was created for.
	NodeCA() string
	// Initialised and Joined report whether kubeadm init or kubeadm join has completed on this disk.
	Initialised() bool
	Joined() bool
	// Init runs or resumes kubeadm init. It returns once the API server responds and this node is
	// registered.
	Init(ctx context.Context, n plan.Node) error
	Join(ctx context.Context, n plan.Node, j plan.Join) error
	// JoinUnderway reports whether a kubeadm join that a previous agent process started is still running.
	JoinUnderway(ctx context.Context) (bool, error)
	// Resume starts containerd and the kubelet after a reboot.
	Resume(ctx context.Context) error
	// StandDown stops kubeadm and the kubelet. Containers keep running until a reboot.
	StandDown(ctx context.Context) error
	// Reset runs kubeadm reset on a complete or partial node. Its etcd member must already be removed.
	Reset(ctx context.Context) error
}

// Etcd manages the cluster's etcd membership.
type Etcd interface {
	// Votes reports whether this joining server's etcd member is a voter. Until it is, no other control
	// plane can join.
	Votes(ctx context.Context) (bool, error)
	// Promoted reports whether the given node's etcd member is a voter.
	Promoted(ctx context.Context, node string) (bool, error)
	// EtcdMembers lists the members and checks the health of each.
	EtcdMembers(ctx context.Context) ([]plan.EtcdMember, error)
	// EtcdLearners lists the learners without checking their health.
	EtcdLearners(ctx context.Context) ([]plan.EtcdMember, error)
	// RemoveEtcdMember removes a member. It does nothing if the member does not exist.
	RemoveEtcdMember(ctx context.Context, id uint64) error
	// EtcdHas reports whether etcd has a member with that name or address, according to a quorum.
	EtcdHas(ctx context.Context, node string, address netip.Addr) (bool, error)
}

// Nodes manages Kubernetes nodes.
type Nodes interface {
	NodeState(ctx context.Context, name string) (plan.NodeState, error)
	// NodeAt returns a node's address, or the zero address if the node does not exist.
	NodeAt(ctx context.Context, node string) (netip.Addr, error)
	// Cordon marks a node as unschedulable.
	Cordon(ctx context.Context, node string) error
	// Pods lists the pods on a node.
	Pods(ctx context.Context, node string) ([]plan.Pod, error)
	// Evict requests the eviction of a pod. The error explains what prevents it.
	Evict(ctx context.Context, p plan.Pod) error
	// DeleteNode deletes a node. It does nothing if the node does not exist.
	DeleteNode(ctx context.Context, name string) error
	// Return registers this server's node again after it was deleted, with everything that kubeadm had set
	// on it.
	Return(ctx context.Context, n plan.Node, controlPlane bool) error
	// Mark applies the cluster file's labels and taints to this server's node, unless they were applied
	// before, so that later changes by an operator are preserved.
	Mark(ctx context.Context, n plan.Node, controlPlane bool) error
	// MarkWorkers runs on a control plane until ctx is done, and does the same for workers that request
	// it.
	MarkWorkers(ctx context.Context, failed func(error))
}

// Admission lets servers join the cluster.
type Admission interface {
	// JoinToken creates a bootstrap token that is valid only for the given node.
	JoinToken(ctx context.Context, node string) (string, error)
	// ApproveJoins approves the certificate requests of those nodes' kubelets for a few minutes.
	ApproveJoins(ctx context.Context) error
}

// StaticPods manages the static pods of this server's kubelet.
type StaticPods interface {
	// SetStaticPod writes a static pod manifest, or removes it if content is empty.
	SetStaticPod(manifest string, content []byte) error
	// EndKubeVIP stops the kube-vip pod that replaces the built-in speaker, if there is one.
	EndKubeVIP(ctx context.Context) error
}

// Addons applies the cluster file's add-ons.
type Addons interface {
	// Run returns once the add-ons are applied, or if this server is not responsible for them. first is
	// true on the control plane that ran kubeadm init. report is called with the status of each add-on and
	// any error.
	Run(ctx context.Context, self Self, first bool, report func(list []member.AddonStatus, problem error)) error
}
