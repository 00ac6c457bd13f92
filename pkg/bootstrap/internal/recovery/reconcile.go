package recovery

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

// ReconcileInterval is how often a control plane compares kubeadm-config with what it runs.
const ReconcileInterval = time.Minute

// reconcile brings what the restored data has rewound into line with this server. It runs before
// the directory is rebuilt, so no server joins with the rewound settings, and it is repeated until
// the restore is recorded as done, so it survives a power loss.
func (l *Controller) reconcile(ctx context.Context, life election.Life) error {
	hands, ok := l.hands.(seam.RestoreReconciler)
	if !ok {
		return nil
	}
	renewed, err := hands.Reopen(ctx, life)
	if err == nil && renewed != nil {
		// Servers that the renewal had not reached yet read it from here.
		err = l.editConfigMap(ctx, upkeep.CAConfigMap, upkeep.CAKey, func(string) (string, error) { return string(renewed), nil })
	}
	if err != nil {
		return err
	}
	runs, err := session.ReadKubeadmConfig(ctx, l.Directory.Authority)
	if err != nil {
		return err
	}
	version, err := l.settledVersion(ctx)
	if err != nil {
		return err
	}
	if order, ordered := plan.UpgradeOf(l.Cluster); ordered && order.Version == runs.Version && upkeep.MustChange(version, l.Cluster, plan.UpgradeState{}) {
		version = "" // an upgrade has reached kubeadm-config, and will reach this server
	}
	return l.reconfigure(ctx, hands, version, life)
}

// settledVersion is that of this server's API server, or "" while an upgrade may still roll it back.
func (l *Controller) settledVersion(ctx context.Context) (string, error) {
	upgrades := l.upgrades
	last, err := upgrades.Last()
	_, apiServer, unknown := upgrades.Versions(ctx)
	if err = errors.Join(err, unknown); err != nil || last.Stage == plan.UpgradeKubeadm || last.Stage == plan.UpgradeBack {
		return "", err
	}
	return apiServer, nil
}

// repairConfiguration covers restores that no agent reconciled: those done by hand, or by an earlier
// release. It acts only on differences that cannot be an operator's change in progress.
func (l *Controller) repairConfiguration(ctx context.Context) error {
	hands, ok := l.hands.(seam.RestoreReconciler)
	if !ok || time.Since(l.compared) < ReconcileInterval {
		return nil
	}
	l.compared = time.Now()
	ctx, cancel := context.WithTimeout(ctx, session.StatusTimeout)
	defer cancel()
	runs, err := session.ReadKubeadmConfig(ctx, l.Directory.Authority)
	if err != nil {
		return err
	}
	version, err := l.settledVersion(ctx)
	if err != nil {
		return err
	}
	order, ordered := plan.UpgradeOf(l.Cluster)
	stored, known := plan.ParseVersion(runs.Version)
	if own, _ := plan.ParseVersion(version); !ordered || order.Version != version || !known || stored.Compare(own) >= 0 {
		version = ""
	}
	keys, _, _ := l.encryption.EncryptionKeys() // none if they are not muster's
	if version == "" && (keys.Writes() == "" || runs.Encrypts()) {
		return nil
	}
	return l.reconfigure(ctx, hands, version, election.Life{})
}

func (l *Controller) reconfigure(ctx context.Context, hands seam.RestoreReconciler, version string, life election.Life) error {
	return l.editConfigMap(ctx, session.KubeadmConfigMap, session.KubeadmConfigKey, func(was string) (string, error) {
		if was == "" { // somebody deleted it, which must not hold up a restore
			return "", nil
		}
		return hands.Reconcile(was, version, life)
	})
}

// editConfigMap changes one key of a ConfigMap in kube-system.
func (l *Controller) editConfigMap(ctx context.Context, name, key string, edit func(was string) (string, error)) error {
	authority := l.Directory.Authority
	data, version, err := authority.ConfigMap(ctx, name)
	if err != nil {
		return err
	}
	text, err := edit(data[key])
	if err != nil {
		return fmt.Errorf("the ConfigMap kube-system/%s: %w", name, err)
	}
	if text == data[key] {
		return nil
	}
	next := map[string]string{}
	maps.Copy(next, data)
	next[key] = text
	if version, err = authority.WriteConfigMap(ctx, name, next, version); err != nil || version == "" {
		return cmp.Or(err, fmt.Errorf("the ConfigMap kube-system/%s changed while it was being updated", name))
	}
	l.Log.Info("updated a ConfigMap to match this control plane", "name", name)
	return nil
}

// adoptKeys gives this server's API server the keys of the restored cluster. It keeps its own for
// decryption, because its data may still be the source of another restore.
func (l *Controller) adoptKeys(ctx context.Context, own, restored encryption.Keys) error {
	keys := restored.With(own.DecryptOnly())
	if keys.Equal(own) {
		return nil
	}
	if hands, ok := l.hands.(seam.RestoreReconciler); ok {
		return hands.AdoptKeys(keys)
	}
	return l.encryption.SetEncryptionKeys(ctx, keys)
}
