package snapshot

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"time"

	"filippo.io/age"

	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

// Etcd is the member on this server.
type Etcd interface {
	// Describe has the revision, the versions and the size of the database. It refuses a
	// member whose data is not that of the majority.
	Describe(ctx context.Context) (member.Snapshot, error)
	// Stream writes the database, and its sha256 after it.
	Stream(ctx context.Context, to io.Writer) error
	// TestRestore restores the Database in layout.SnapshotWork into an empty directory, starts an
	// etcd on that, and reads from it. It leaves some Secrets in secrets.json beside the Database.
	TestRestore(ctx context.Context) error
}

// Saver saves the etcd of a control plane. Its methods are called one at a time.
type Saver struct {
	*Store
	Etcd       Etcd
	Key        func() (Key, error)
	Recipients []string // public keys of operators
	Now        func() time.Time
	Root       string // "/"; another directory in tests
}

// besides is what a restore needs besides the database: CAs, the keys of Secrets, the spec,
// the decree, the members, and who was removed.
var besides = []string{layout.KubernetesPKI, layout.Manifests, layout.PKI, layout.ClusterFile, layout.Spec, layout.Elect, layout.Revoked, layout.Members}

// Save makes a snapshot. by is this server, restored the time of the last test restore.
func (s Saver) Save(ctx context.Context, by string, restored time.Time) (one member.Snapshot, err error) {
	recipients, err := s.recipients()
	if err != nil {
		return one, err
	}
	if one, err = s.Etcd.Describe(ctx); err != nil {
		return one, err
	}
	need := 2 * one.Size // plain and encrypted
	one.Cluster, one.Time, one.By, one.Restored, one.Recipients, one.Size = s.Cluster(), s.Now().UTC(), by, restored, len(s.Recipients), 0
	described, err := json.Marshal(description{descriptionVersion, one})
	if err != nil {
		return one, err
	}
	err = s.inWork(need, func(dir string) error {
		keys, err := readKeyFile(s.Root)
		if err != nil {
			return err
		}
		// To the disk first: etcd's own file grows while a slow reader holds its transaction.
		database := filepath.Join(dir, Database)
		if _, _, err := writeSynced(database, func(w io.Writer) error { return s.Etcd.Stream(ctx, w) }); err != nil {
			return err
		}
		err = errors.Join(checkDatabase(database, ctx.Err), gather(dir, s.Root, besides), keepEarlierKeys(dir, keys), create(filepath.Join(dir, "snapshot.json"), bytes.NewReader(described)))
		if err == nil {
			one, err = s.add(one, func(w io.Writer) error { return pack(stopFunc(ctx.Err).writer(w), dir, recipients) })
		}
		return err
	})
	return one, err
}

func (s Saver) recipients() ([]age.Recipient, error) {
	key, err := s.Key()
	all := []age.Recipient{key}
	for _, text := range s.Recipients {
		r, wrong := age.ParseX25519Recipient(text)
		all, err = append(all, r), errors.Join(err, wrong)
	}
	return all, err
}

// TestRestore restores a stored snapshot, decrypts Secrets with its keys, and records the success.
func (s Saver) TestRestore(ctx context.Context, one member.Snapshot) error {
	key, err := s.Key()
	if err != nil {
		return err
	}
	database, err := s.Etcd.Describe(ctx)
	if err != nil {
		return err
	}
	const log = 128 << 20 // which etcd allocates at its start
	return s.inWork(2*database.Size+log, func(dir string) error {
		if err := unpack(s.path(one), dir, ctx.Err, key); err != nil {
			return err
		}
		if err := s.Etcd.TestRestore(ctx); err != nil {
			return err
		}
		if err := verifySecrets(dir); err != nil {
			return err
		}
		one.Restored = s.Now().UTC()
		return s.describe(one)
	})
}

// inWork gives do a directory that does not exist yet, with room for so many bytes, and
// leaves nothing of it: it holds every Secret.
func (s Saver) inWork(need int64, do func(dir string) error) error {
	dir := filepath.Join(s.Root, layout.SnapshotWork)
	if err := errors.Join(os.RemoveAll(dir), s.makeRoom(need)); err != nil {
		return err
	}
	return errors.Join(do(dir), os.RemoveAll(dir))
}
