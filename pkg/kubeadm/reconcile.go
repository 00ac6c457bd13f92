package kubeadm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/layout"
)

// Reconcile returns kubeadm's ClusterConfiguration with what this control plane runs: a version,
// unless that is empty, the encryption flags and etcd's quota. On the server that has just restored
// a life, it also adds what changed in its manifests after it saved the snapshot.
func (r Restorer) Reconcile(configuration, version string, life election.Life) (string, error) {
	edits := []config.Edit{r.Kubeadm.withEssentials, config.SetVersion(version)}
	if life.Snapshot != "" {
		edits = append(edits, r.withChangesSince(life), r.Kubeadm.withoutUnusedEncryption, func(c *yaml.Node) (bool, error) {
			return config.AddCertSANs(c, config.CertSANs(InitInput{Cluster: r.Kubeadm.Cluster}))
		})
	}
	text, err := config.Apply([]byte(configuration), config.Chain(edits...))
	if err != nil || text == nil {
		return configuration, err
	}
	return string(text), nil
}

// withEssentials adds the settings of this server without which a control plane that kubeadm
// configures could not read Secrets, or would stop all writes with a NOSPACE alarm.
func (k *Kubeadm) withEssentials(configuration *yaml.Node) (bool, error) {
	apiServer, errAPIServer := k.settingsOf(config.APIServerPod)
	etcd, errEtcd := k.settingsOf(config.EtcdPod)
	stored, errStored := config.EtcdPod.Configured(configuration)
	if err := errors.Join(errAPIServer, errEtcd, errStored); err != nil {
		return false, err
	}
	var encrypt, quota config.Settings
	// Keys that only decrypt may be left from before a restore, and missing on other control planes.
	if keys, _, _ := k.EncryptionKeys(); keys.Writes() != "" { // none if they are not muster's
		encrypt = apiServer.Only(encryption.ConfigFlag, encryption.ReloadFlag)
	}
	if config.BackendQuota(etcd.Args[config.BackendQuotaFlag]) > config.BackendQuota(config.FlagValues(stored.ExtraArgs, config.BackendQuotaFlag)) && len(etcd.Args[config.BackendQuotaFlag]) > 0 {
		quota = etcd.Only(config.BackendQuotaFlag)
	}
	// A provider that an operator is rolling out by hand is already in the ConfigMap, and stays.
	if other, _ := config.APIServerPod.Configured(configuration); len(config.FlagValues(other.ExtraArgs, encryption.ConfigFlag)) > 0 {
		encrypt = config.Settings{}
	}
	return config.Chain(config.MergeSettings(config.APIServerPod, config.Settings{}, encrypt), config.MergeSettings(config.EtcdPod, config.Settings{}, quota))(configuration)
}

// withoutUnusedEncryption removes muster's encryption flags if this server has no keys. A snapshot
// has that state if it was saved while encryption was being enabled.
func (k *Kubeadm) withoutUnusedEncryption(configuration *yaml.Node) (bool, error) {
	running, errRunning := k.settingsOf(config.APIServerPod)
	stored, errStored := config.APIServerPod.Configured(configuration)
	if err := errors.Join(errRunning, errStored); err != nil || len(running.Args[encryption.ConfigFlag]) > 0 || !slices.Contains(stored.ExtraArgs, config.EncryptionFlags[0]) {
		return false, err
	}
	was := config.Settings{Args: map[string][]string{}}
	for _, a := range config.EncryptionFlags {
		was.Args[a.Name] = []string{a.Value}
	}
	return config.APIServerPod.Merge(configuration, was, config.Settings{})
}

// withChangesSince repeats the changes between the snapshot's manifests and this server's. Flags
// that are the same in both were not rewound, and may be meant for the manifests only. The manifests
// of another server say nothing about changes, because they also differ in what is local to each.
func (r Restorer) withChangesSince(life election.Life) config.Edit {
	return func(configuration *yaml.Node) (bool, error) {
		if r.saved(life).advertisedAddress() != r.Kubeadm.advertisedAddress() {
			return false, nil
		}
		var edits []config.Edit
		for _, p := range config.StaticPods {
			was, errWas := r.saved(life).settingsOf(p)
			is, errIs := r.Kubeadm.settingsOf(p)
			if err := errors.Join(errWas, errIs); err == nil {
				edits = append(edits, config.MergeSettings(p, was, is))
			} else if !errors.Is(err, fs.ErrNotExist) { // kubeadm moves a manifest away while it upgrades it
				return false, err
			}
		}
		return config.Chain(edits...)(configuration)
	}
}

// Reopen undoes what else the restored data has rewound: a NOSPACE alarm that was active, and the
// CA certificates that joining servers and a renewal read from ConfigMaps.
func (r Restorer) Reopen(ctx context.Context, life election.Life) (renewedCAs []byte, err error) {
	g, err := r.Kubeadm.localEtcdClient()
	if err != nil {
		return nil, err
	}
	defer g.Close()
	if err := g.ClearNoSpaceAlarms(ctx); err != nil {
		return nil, err
	}
	if renewedCAs, err = r.renewedCAs(life); err != nil || renewedCAs == nil {
		return nil, err
	}
	return renewedCAs, CARenewal{Kubeadm: r.Kubeadm}.publish(ctx)
}

// renewedCAs returns this server's CA certificates if they were renewed after the snapshot.
func (r Restorer) renewedCAs(life election.Life) ([]byte, error) {
	if life.Snapshot == "" {
		return nil, nil
	}
	var certificates [][]byte
	for _, p := range pairs {
		cert, err := os.ReadFile(r.Kubeadm.path(filepath.Join(layout.KubernetesPKI, p.cert)))
		if err != nil {
			return nil, fmt.Errorf("reading a CA certificate: %w", err)
		}
		certificates = append(certificates, cert)
	}
	if all := bytes.Join(certificates, nil); (CARenewal{Kubeadm: r.saved(life)}).Newer(all) {
		return all, nil
	}
	return nil, nil
}

// AdoptKeys gives this server's API server the Secrets encryption keys, and the flags to use them.
// Unlike SetEncryptionKeys it does not need the Kubernetes API.
func (r Restorer) AdoptKeys(keys encryption.Keys) error {
	if err := r.Kubeadm.putEncryption(keys); err != nil {
		return err
	}
	return r.Kubeadm.enableEncryption()
}
