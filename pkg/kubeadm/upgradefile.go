package kubeadm

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// upgradeFile is an upgrade of Kubernetes on this server, as it lies on the disk. Each stage
// is there before its work begins, so that a restart of the agent or a power loss goes on
// there. Version 1 (docs/formats.md).
type upgradeFile struct {
	Version int               `json:"version"`
	From    string            `json:"from"` // version of Kubernetes
	To      string            `json:"to"`
	Stage   plan.UpgradeStage `json:"stage"`
	Since   time.Time         `json:"since"` // of the stage, this server's clock
	First   bool              `json:"first,omitempty"`
	Tries   int               `json:"tries,omitempty"` // of this stage that failed
	Why     string            `json:"why,omitempty"`   // it went back, a sentence
	// EtcdKept says that kubeadm left etcd's manifest as it was.
	EtcdKept bool `json:"etcdKept,omitempty"`
	// FailedEtcd is etcd's new manifest, while a rollback tries the previous one.
	FailedEtcd []byte `json:"failedEtcd,omitempty"`
	// Former are the files that kubeadm writes over, by path: the way back. Manifests go when
	// the new ones have proved good.
	Former map[string][]byte `json:"former,omitempty"`
}

const upgradeFileVersion = 1

func (u *Upgrades) read() (*upgradeFile, error) {
	data, err := u.loadState(layout.KubernetesUpgrade)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var f upgradeFile
	if err == nil {
		err = json.Unmarshal(data, &f)
	}
	if err == nil && f.Version != upgradeFileVersion {
		err = fmt.Errorf("unsupported version %d (this agent supports %d)", f.Version, upgradeFileVersion)
	}
	if err != nil {
		return nil, fmt.Errorf("reading the Kubernetes upgrade state from %s: %w; if kubelet --version and kubectl get node show the same version, remove the file", layout.KubernetesUpgrade, err)
	}
	return &f, nil
}

func (u *Upgrades) write(f upgradeFile) error {
	f.Version = upgradeFileVersion
	data, err := json.Marshal(f)
	if err != nil {
		return fmt.Errorf("encoding the Kubernetes upgrade state: %w", err)
	}
	return u.saveState(layout.KubernetesUpgrade, append(data, '\n'), f.Why != "" || f.Tries > 0)
}
