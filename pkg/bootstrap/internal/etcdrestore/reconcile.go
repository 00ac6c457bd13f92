package etcdrestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/upkeep"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/plan"
)

// ReconcileInterval is how often a control plane compares kubeadm-config with its own configuration.
const ReconcileInterval = time.Minute

// reconcile updates the settings that the restore rewound to match this server. It runs before the
// directory is rebuilt, so that no server joins with the rewound settings. It is repeated until the
// restore is recorded as done, so it survives a power loss.
func (c *Controller) reconcile(ctx context.Context, life election.Life) error {
	reconciler, ok := c.restorer.(seam.RestoreReconciler)
	if !ok {
		return nil
	}
	renewed, err := reconciler.Reopen(ctx, life)
	if err == nil && renewed != nil {
		// Servers that have not installed the renewed CAs yet read them from this ConfigMap.
		err = c.editConfigMap(ctx, upkeep.CAConfigMap, upkeep.CAKey, func(string) (string, error) { return string(renewed), nil })
	}
	if err != nil {
		return err
	}
	config, err := session.ReadKubeadmConfig(ctx, c.Directory.Authority)
	if err != nil {
		return err
	}
	version, err := c.settledVersion(ctx)
	if err != nil {
		return err
	}
	if order, ordered := plan.UpgradeOf(c.Cluster); ordered && order.Version == config.Version && upkeep.MustChange(version, c.Cluster, plan.UpgradeState{}) {
		version = "" // an upgrade has reached kubeadm-config, and will reach this server
	}
	if err := c.reconfigure(ctx, reconciler, version, life); err != nil || c.publisher == nil {
		return err
	}
	return c.publisher.Republish(ctx, c.Self.Node)
}

// settledVersion returns the version of this server's API server, or "" while an upgrade may still
// roll it back.
func (c *Controller) settledVersion(ctx context.Context) (string, error) {
	upgrades := c.upgrades
	last, err := upgrades.Last()
	_, apiServer, unknown := upgrades.Versions(ctx)
	if err = errors.Join(err, unknown); err != nil || last.Stage == plan.UpgradeKubeadm || last.Stage == plan.UpgradeBack {
		return "", err
	}
	return apiServer, nil
}

// repairConfiguration covers restores that no agent reconciled: manual ones, and those of an earlier
// release. It acts only on differences that cannot be an operator's change in progress.
func (c *Controller) repairConfiguration(ctx context.Context) error {
	reconciler, ok := c.restorer.(seam.RestoreReconciler)
	if !ok || time.Since(c.comparedAt) < ReconcileInterval {
		return nil
	}
	c.comparedAt = time.Now()
	ctx, cancel := context.WithTimeout(ctx, session.StatusTimeout)
	defer cancel()
	config, err := session.ReadKubeadmConfig(ctx, c.Directory.Authority)
	if err != nil {
		return err
	}
	version, err := c.settledVersion(ctx)
	if err != nil {
		return err
	}
	order, ordered := plan.UpgradeOf(c.Cluster)
	stored, known := plan.ParseVersion(config.Version)
	if own, _ := plan.ParseVersion(version); !ordered || order.Version != version || !known || stored.Compare(own) >= 0 {
		version = ""
	}
	keys, _, _ := c.encryption.EncryptionKeys() // empty if muster does not manage them
	if version == "" && (keys.Writes() == "" || config.Encrypts()) {
		return nil
	}
	return c.reconfigure(ctx, reconciler, version, election.Life{})
}

func (c *Controller) reconfigure(ctx context.Context, reconciler seam.RestoreReconciler, version string, life election.Life) error {
	return c.editConfigMap(ctx, session.KubeadmConfigMap, session.KubeadmConfigKey, func(was string) (string, error) {
		if was == "" { // a deleted ConfigMap must not block a restore
			return "", nil
		}
		return reconciler.Reconcile(was, version, life)
	})
}

// editConfigMap changes one key of a ConfigMap in kube-system.
func (c *Controller) editConfigMap(ctx context.Context, name, key string, edit func(was string) (string, error)) error {
	authority := c.Directory.Authority
	data, version, err := authority.ConfigMap(ctx, name)
	if err != nil {
		return err
	}
	text, err := edit(data[key])
	if err != nil {
		return fmt.Errorf("ConfigMap kube-system/%s: %w", name, err)
	}
	if text == data[key] {
		return nil
	}
	next := map[string]string{}
	maps.Copy(next, data)
	next[key] = text
	if version, err = authority.WriteConfigMap(ctx, name, next, version); err != nil || version == "" {
		return cmp.Or(err, fmt.Errorf("ConfigMap kube-system/%s was modified during the update", name))
	}
	c.Log.Info("updated a ConfigMap to match this control plane", "name", name)
	return nil
}

// adoptKeys gives this server's API server the keys of the restored cluster. The server keeps its own
// keys for decryption, because its data may still be the source of another restore.
func (c *Controller) adoptKeys(ctx context.Context, own, restored encryption.Keys) error {
	keys := restored.With(own.DecryptOnly())
	if keys.Equal(own) {
		return nil
	}
	if reconciler, ok := c.restorer.(seam.RestoreReconciler); ok {
		return reconciler.AdoptKeys(keys)
	}
	return c.encryption.SetEncryptionKeys(ctx, keys)
}
