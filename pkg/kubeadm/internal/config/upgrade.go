package config

import (
	"fmt"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
)

// upgradeConfiguration is the part of kubeadm's that muster writes. kubeadm upgrade apply
// reads the one half, kubeadm upgrade node the other.
type upgradeConfiguration struct {
	APIVersion string      `yaml:"apiVersion"`
	Kind       string      `yaml:"kind"`
	Apply      upgradeWork `yaml:"apply"`
	Node       upgradeWork `yaml:"node"`
	Timeouts   timeouts    `yaml:"timeouts"`
}

type upgradeWork struct {
	KubernetesVersion     string   `yaml:"kubernetesVersion,omitempty"` // node takes what apply stored in the cluster
	CertificateRenewal    bool     `yaml:"certificateRenewal"`
	EtcdUpgrade           bool     `yaml:"etcdUpgrade"`
	IgnorePreflightErrors []string `yaml:"ignorePreflightErrors,omitempty"`
	Patches               patches  `yaml:"patches"`
	ImagePullPolicy       string   `yaml:"imagePullPolicy"`
	ImagePullSerial       bool     `yaml:"imagePullSerial"`
}

// Upgrade is the file for kubeadm upgrade. etcd says that its version changes: else
// its data is not copied, and it is not restarted.
func Upgrade(k cluster.Kubernetes, version string, etcd bool, perComponent time.Duration) ([]byte, error) {
	ignore := slices.Sorted(slices.Values(k.IgnorePreflightErrors))
	work := upgradeWork{
		// The agent renews certificates, all at once and in turns.
		CertificateRenewal: false, EtcdUpgrade: etcd, IgnorePreflightErrors: slices.Compact(ignore),
		// Without them the kubelet would listen on all addresses.
		Patches:         patches{Directory: layout.KubeadmPatches},
		ImagePullPolicy: "IfNotPresent",
	}
	apply := work
	apply.KubernetesVersion = version
	// The startup probes in the manifests are made of these timeouts, and stay as they were.
	limits := generous
	limits.UpgradeManifests = perComponent.String()
	return documents(upgradeConfiguration{APIVersion: apiVersion, Kind: "UpgradeConfiguration", Apply: apply, Node: work, Timeouts: limits})
}

// UpgradeEnv says which kubeadm the unit runs, and what it does. The first control plane
// applies the version to the cluster, all others follow it.
func UpgradeEnv(version string, first bool) []byte {
	work := "node"
	if first {
		work = "apply --yes"
	}
	return fmt.Appendf(nil, "KUBEADM=%s/%s/kubeadm\nWORK=%s\n", layout.Versions, version, work)
}
