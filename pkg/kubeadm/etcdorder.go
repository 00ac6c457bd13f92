package kubeadm

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/internal/etcdsize"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/etcd"
	"github.com/mustermetal/muster/pkg/layout"
)

// EtcdOrder is what muster-restore.service does: it moves the data of etcd aside, and restores
// a database in its place if it names one. One that was cut off goes on where it was, and one
// that was done does nothing.
type EtcdOrder struct {
	Aside    string        `json:"aside"` // a name in layout.EtcdData
	Database string        `json:"database,omitempty"`
	Image    string        `json:"image,omitempty"` // of etcd, which has etcdutl
	Life     election.Life `json:"life,omitzero"`
}

// Etcdutl runs that program of an image, with a database as /etcd.db and layout.EtcdData in its place.
type Etcdutl func(ctx context.Context, image, database string, args ...string) ([]byte, error)

const (
	etcdMemberDir = layout.EtcdData + "/member"
	etcdDatabase  = etcdMemberDir + "/snap/db"
	etcdRestored  = layout.EtcdData + "/restored"
)

// Do carries it out below root. Nothing is moved before the new data is complete and on disk.
func (o EtcdOrder) Do(ctx context.Context, root string, etcdutl Etcdutl, flush func(...string) error) error {
	dir := filepath.Join(root, layout.EtcdData)
	current, aside, restored := filepath.Join(root, etcdMemberDir), filepath.Join(dir, o.Aside), filepath.Join(root, etcdRestored)
	if !exists(aside) {
		err := errors.Join(os.RemoveAll(restored), os.MkdirAll(current, 0o700))
		if err == nil && o.Database != "" {
			limited, cancel := context.WithTimeout(ctx, restoreTimeout(filepath.Join(root, o.Database)))
			defer cancel()
			err = o.restore(limited, etcdutl)
		}
		if err = cmp.Or(err, flush(dir)); err != nil {
			return err
		}
		if err := os.Rename(current, aside); err != nil {
			return err
		}
	}
	if err := os.Rename(restored+"/member", current); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return errors.Join(os.RemoveAll(restored), flush(dir))
}

// restoreTimeout includes the pull of etcd's image. etcdutl reports a missing database.
func restoreTimeout(database string) time.Duration {
	var size int64
	if info, err := os.Stat(database); err == nil {
		size = info.Size()
	}
	return etcdsize.Timeout(30*time.Minute, size)
}

// restore makes a cluster of one. The token gives it new ids, which old members refuse. With
// all earlier revisions compacted, every watch ends and lists anew.
func (o EtcdOrder) restore(ctx context.Context, etcdutl Etcdutl) error {
	out, err := etcdutl(ctx, o.Image, o.Database, "snapshot", "status", "/etcd.db", "--write-out", "json")
	var has struct{ Revision int64 }
	if err = cmp.Or(err, json.Unmarshal(out, &has)); err != nil {
		return fmt.Errorf("checking %s: %w", o.Database, err)
	}
	if has.Revision <= 0 || has.Revision >= o.Life.Revision() {
		return fmt.Errorf("%s has revision %d, expected 1 to %d: the database is empty, or was saved after a later restore", o.Database, has.Revision, o.Life.Revision()-1)
	}
	peer := etcd.PeerURL(o.Life.Address)
	_, err = etcdutl(ctx, o.Image, o.Database, "snapshot", "restore", "/etcd.db", "--data-dir", etcdRestored,
		"--name", o.Life.Name, "--initial-cluster", o.Life.Name+"="+peer, "--initial-advertise-peer-urls", peer, "--initial-cluster-token", o.Life.Token,
		"--bump-revision", strconv.FormatInt(o.Life.Revision()-has.Revision, 10), "--mark-compacted",
		"--skip-hash-check="+strconv.FormatBool(o.Life.Snapshot == "")) // a member's own file has none
	return err
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return !errors.Is(err, fs.ErrNotExist)
}
