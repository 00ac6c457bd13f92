package kubeadm

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/layout"
)

// shareEssentials makes sure that the manifests which kubeadm is about to write from kubeadm-config
// keep this server's encryption flags and quota. An upgrade that a restore interrupted may resume
// before the restore has put them back.
func (u *Upgrades) shareEssentials(ctx context.Context) error {
	if !u.controlPlane() {
		return nil
	}
	apiServer, _ := u.settingsOf(config.APIServerPod) // withEssentials reports the errors
	etcd, _ := u.settingsOf(config.EtcdPod)
	change := config.Edit(u.checkEncryption)
	if len(apiServer.Args[encryption.ConfigFlag])+len(etcd.Args[config.BackendQuotaFlag]) > 0 {
		change = config.Chain(u.withEssentials, change)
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
	const remedy = "run bootstrap rotate encryption --yes on a control plane to let the upgrade continue"
	stored, err := config.APIServerPod.Configured(configuration)
	if err != nil {
		return false, err
	}
	providers := config.FlagValues(stored.ExtraArgs, encryption.ConfigFlag)
	if slices.Contains(providers, layout.Encryption) && !exists(u.path(layout.Encryption)) {
		return false, fmt.Errorf("the ClusterConfiguration enables Secrets encryption, but %s is missing on this server, so the API server would not start; %s", layout.Encryption, remedy)
	}
	if keys, _, _ := u.EncryptionKeys(); len(providers) == 0 && !keys.None() {
		return false, errors.New("the ClusterConfiguration does not enable Secrets encryption, so the local API server would lose keys that some Secrets may need; " + remedy)
	}
	return false, nil
}
