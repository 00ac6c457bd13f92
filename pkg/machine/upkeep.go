package machine

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/host"
	"github.com/mustermetal/muster/pkg/internal/diskspace"
	"github.com/mustermetal/muster/pkg/kubeadm"
	"github.com/mustermetal/muster/pkg/layout"
)

func newUpkeep(k *kubeadm.Kubeadm, certificates *kubeadm.Certificates, h *host.Host, have *artifacts, saved snapshots, boot string) bootstrap.Upkeep {
	upgrades := &kubeadm.Upgrades{Kubeadm: k, Prefix: h.Prefix, Containers: certificates.Containers, Run: host.Run, Now: time.Now}
	reconfigurer := &kubeadm.Reconfigurer{Upgrades: upgrades, Halt: containers().Halt, Pull: containers().EnsureImage}
	return bootstrap.Upkeep{
		Turns:     turnFile(layout.Turn),
		Programs:  host.Versions{Host: h, Files: have.versions},
		Upgrades:  upgrades,
		System:    system{boot, k.Units},
		CAs:       kubeadm.CARenewal{Kubeadm: k, Certificates: certificates},
		Etcd:      kubeadm.EtcdData{Kubeadm: k},
		Snapshots: saved,
		Restorer:  newRestorer(k),
		Disk:      system{},

		Reconfigurer: reconfigurer,
		Publisher:    reconfigurer,
		Defragmenter: kubeadm.EtcdDefragmenter{Kubeadm: k, Containers: certificates.Containers},
	}
}

// system implements bootstrap.System and bootstrap.DiskSpace.
type system struct {
	boot  string
	units kubeadm.Units
}

func (s system) Boot() string                     { return s.boot }
func (s system) RebootReason() string             { return host.RebootReason("/", time.Now()) }
func (s system) Reboot(ctx context.Context) error { return s.units.Start(ctx, layout.UnitReboot) }

func (system) CheckSpace(path string, bytes int64) error { return diskspace.Check("/", path, bytes) }

// FullDisk calls a file system full on which etcd could not begin another file of its log.
func (system) FullDisk() string {
	for _, path := range []string{layout.EtcdData, layout.State, layout.KubeletData, "/var/lib/containerd"} {
		var s unix.Statfs_t
		if unix.Statfs(path, &s) == nil && (int64(s.Bavail)*s.Bsize < min(64<<20, int64(s.Blocks)*s.Bsize/20) || s.Files > 0 && s.Ffree == 0) {
			return path
		}
	}
	return ""
}

// turnFile implements bootstrap.Turns.
type turnFile string

// keptTurn is its content (docs/formats.md).
type keptTurn struct {
	Version int `json:"version"`
	bootstrap.Turn
}

const keptTurnVersion = 1

func (f turnFile) Load() (bootstrap.Turn, error) {
	data, err := os.ReadFile(string(f))
	var kept keptTurn
	if err == nil {
		err = json.Unmarshal(data, &kept)
	}
	if err == nil && kept.Version != keptTurnVersion {
		err = fmt.Errorf("unsupported version %d (this agent supports %d)", kept.Version, keptTurnVersion)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return bootstrap.Turn{}, fmt.Errorf("reading %s: %w; if no upkeep task is in progress on this server, remove the file", f, err)
	}
	return kept.Turn, nil
}

func (f turnFile) Save(t bootstrap.Turn) error {
	data, err := json.Marshal(keptTurn{keptTurnVersion, t})
	if err != nil {
		return err
	}
	return durable.WriteFile(string(f), append(data, '\n'), 0o600)
}
