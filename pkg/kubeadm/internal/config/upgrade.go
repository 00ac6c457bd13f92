package config

import (
	"fmt"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
)

// upgradeConfiguration is the subset of kubeadm's UpgradeConfiguration that muster writes. kubeadm
// upgrade apply reads Apply, and kubeadm upgrade node reads Node.
type upgradeConfiguration struct {
	APIVersion string         `yaml:"apiVersion"`
	Kind       string         `yaml:"kind"`
	Apply      upgradeOptions `yaml:"apply"`
	Node       upgradeOptions `yaml:"node"`
	Timeouts   timeouts       `yaml:"timeouts"`
}

type upgradeOptions struct {
	KubernetesVersion     string   `yaml:"kubernetesVersion,omitempty"` // upgrade node uses the version that upgrade apply stored
	CertificateRenewal    bool     `yaml:"certificateRenewal"`
	EtcdUpgrade           bool     `yaml:"etcdUpgrade"`
	IgnorePreflightErrors []string `yaml:"ignorePreflightErrors,omitempty"`
	Patches               patches  `yaml:"patches"`
	ImagePullPolicy       string   `yaml:"imagePullPolicy"`
	ImagePullSerial       bool     `yaml:"imagePullSerial"`
}

// Upgrade returns the file for kubeadm upgrade. etcd is true if the etcd version changes;
// otherwise kubeadm neither copies its data nor restarts it.
func Upgrade(k cluster.Kubernetes, version string, etcd bool, perComponent time.Duration) ([]byte, error) {
	ignore := slices.Sorted(slices.Values(k.IgnorePreflightErrors))
	work := upgradeOptions{
		// The agent renews certificates itself, one server at a time.
		CertificateRenewal: false, EtcdUpgrade: etcd, IgnorePreflightErrors: slices.Compact(ignore),
		// Without them the kubelet would listen on all addresses.
		Patches:         patches{Directory: layout.KubeadmPatches},
		ImagePullPolicy: "IfNotPresent",
	}
	apply := work
	apply.KubernetesVersion = version
	// kubeadm derives the startup probes from these timeouts, so they must match those of init.
	limits := longTimeouts
	limits.UpgradeManifests = perComponent.String()
	return marshalDocuments(upgradeConfiguration{APIVersion: apiVersion, Kind: "UpgradeConfiguration", Apply: apply, Node: work, Timeouts: limits})
}

// UpgradeEnv returns the unit's environment file, which selects the kubeadm binary and subcommand.
// The first control plane runs upgrade apply, and all other nodes run upgrade node.
func UpgradeEnv(version string, first bool) []byte {
	work := "node"
	if first {
		work = "apply --yes"
	}
	return fmt.Appendf(nil, "KUBEADM=%s/%s/kubeadm\nWORK=%s\n", layout.Versions, version, work)
}
