package kubeadm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/encryption"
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

// upgradeConfig is the file for kubeadm upgrade. etcd says that its version changes: else
// its data is not copied, and it is not restarted.
func upgradeConfig(k cluster.Kubernetes, version string, etcd bool, perComponent time.Duration) ([]byte, error) {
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

// shareEssentials makes sure that the manifests which kubeadm is about to write from kubeadm-config
// keep this server's encryption flags and quota. An upgrade that a restore interrupted may resume
// before the restore has put them back.
func (u *Upgrades) shareEssentials(ctx context.Context) error {
	if !u.controlPlane() {
		return nil
	}
	apiServer, _ := u.settingsOf(apiServerPod) // withEssentials reports the errors
	etcd, _ := u.settingsOf(etcdPod)
	change := edit(u.checkEncryption)
	if len(apiServer.args[encryption.ConfigFlag])+len(etcd.args[backendQuotaFlag]) > 0 {
		change = allOf(u.withEssentials, change)
	}
	share := u.reconfigure
	if u.share != nil {
		share = u.share
	}
	if err := share(ctx, change); err != nil {
		return hindered{err}
	}
	return nil
}

// checkEncryption refuses a configuration that would give this API server muster's flag without
// the keys, or take the flag from it. Even keys that only decrypt may be needed by some Secrets.
func (u *Upgrades) checkEncryption(configuration *yaml.Node) (changed bool, err error) {
	const remedy = "run bootstrap rotate encryption --yes on a control plane, and the upgrade continues"
	stored, err := apiServerPod.configured(configuration)
	if err != nil {
		return false, err
	}
	providers := valuesOf(stored.ExtraArgs, encryption.ConfigFlag)
	if slices.Contains(providers, layout.Encryption) && !exists(u.path(layout.Encryption)) {
		return false, fmt.Errorf("it enables the encryption of Secrets, but this server has no %s, so its API server would not start: %s", layout.Encryption, remedy)
	}
	if keys, _, _ := u.EncryptionKeys(); len(providers) == 0 && !keys.None() {
		return false, errors.New("it does not enable the encryption of Secrets, so this API server would lose keys that some Secrets may need: " + remedy)
	}
	return false, nil
}

// upgradeEnv says which kubeadm the unit runs, and what it does. The first control plane
// applies the version to the cluster, all others follow it.
func upgradeEnv(version string, first bool) []byte {
	work := "node"
	if first {
		work = "apply --yes"
	}
	return fmt.Appendf(nil, "KUBEADM=%s/%s/kubeadm\nWORK=%s\n", layout.Versions, version, work)
}
