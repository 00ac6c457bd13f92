package machine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/internal/egress"
	"github.com/mustermetal/muster/pkg/ipc"
	"github.com/mustermetal/muster/pkg/kubeadm"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/snapshot"
)

// snapshots implements bootstrap.Snapshots. Copies travel as artifacts do.
type snapshots struct {
	snapshot.Saver
	snapshot.Bucket
	peers *artifacts
	etcd  kubeadm.EtcdData
}

func newSnapshots(k *kubeadm.Kubeadm, have *artifacts) snapshots {
	spec := k.Cluster.Spec.Upkeep.Snapshots.WithDefaults()
	store := &snapshot.Store{Dir: layout.Snapshots, Cluster: k.NodeCA, Keep: spec.Keep, Write: durable.WriteFile}
	have.sources = append(have.sources, store.Open)
	etcd := kubeadm.EtcdData{Kubeadm: k}
	return snapshots{
		Saver:  snapshot.Saver{Store: store, Etcd: etcd, Key: snapshotKey, Recipients: spec.Recipients, Now: time.Now, Root: "/"},
		Bucket: snapshot.Bucket{S3: spec.S3, Folder: k.Cluster.Metadata.Name, From: store, HTTP: egress.Client(k.Cluster.Spec, snapshot.NewS3Client(spec.S3.CA)), Secrets: &kubeadm.SecretReader{Kubeadm: k}},
		peers:  have,
		etcd:   etcd,
	}
}

func (s snapshots) Fetch(ctx context.Context, from agent.Peer, one member.Snapshot) error {
	file, err := s.peers.call.Artifact(ctx, from, one.SHA256, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	return s.Receive(one, file)
}

// DatabaseSize is the size of this server's etcd database, or 0 if it has none.
func (s snapshots) DatabaseSize() int64 { return s.etcd.DatabaseSize() }

// snapshotKey comes from the key of the cluster CA, which never changes.
func snapshotKey() (snapshot.Key, error) {
	secret, err := os.ReadFile(layout.PKI + "/kubernetes/ca.key")
	if err != nil {
		return snapshot.Key{}, fmt.Errorf("only control planes have the snapshot key; on other machines, decrypt with age and your age identity: %w", err)
	}
	return snapshot.DeriveKey(secret)
}

// UnpackSnapshot verifies a snapshot and writes its files to a new directory.
func UnpackSnapshot(file, dir string) error {
	key, err := snapshotKey()
	if err != nil {
		return err
	}
	err = snapshot.Unpack(file, dir, key)
	if errors.Is(err, snapshot.ErrDamaged) || errors.Is(err, snapshot.ErrTruncated) || errors.Is(err, snapshot.ErrOtherCluster) {
		return ipc.OfKind(fmt.Errorf("cannot use %s: %w; run bootstrap snapshot --list to find other copies", file, err), bootstrap.ErrInvalid)
	}
	return err
}
