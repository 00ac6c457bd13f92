package snapshot

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/internal/diskspace"
	"github.com/mustermetal/muster/pkg/member"
)

// Store is the snapshots on this server's disk. Those of another cluster, from before a
// reset, are neither listed nor removed.
type Store struct {
	Dir     string
	Cluster func() string // hash of the cluster CA
	Keep    int
	// Space, if set, replaces the size in bytes of the file system of Dir. The kubelet's default
	// eviction thresholds then apply, not those of this server.
	Space func() (free, total int64, err error)
	Write func(path string, data []byte, perm fs.FileMode) error // atomic and durable
	// NoReserve lets snapshots use all free space, whatever the kubelet's eviction thresholds are.
	NoReserve bool

	mu         sync.Mutex // for adding and removing
	describing sync.Mutex
}

// description lies beside each snapshot, and is written after it.
type description struct {
	Version int `json:"version"`
	member.Snapshot
}

const (
	descriptionVersion = 1
	descriptionSuffix  = ".json"
	partial            = ".part"
	diskShare          = 10 // snapshots take at most a tenth of the disk
)

func readDescription(path string) (member.Snapshot, error) {
	data, err := input.ReadState(path)
	var d description
	if err == nil {
		err = json.Unmarshal(data, &d)
	}
	if err == nil && d.Version != descriptionVersion {
		err = fmt.Errorf("%s has version %d, but this agent supports version %d", path, d.Version, descriptionVersion)
	}
	return d.Snapshot, err
}

// describe writes the description of a snapshot. An upload and a test restore run side by side,
// so neither may undo what the other recorded, or describe a snapshot that has expired since.
func (s *Store) describe(one member.Snapshot) error {
	s.describing.Lock()
	defer s.describing.Unlock()
	if _, err := os.Stat(s.path(one)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if stored, err := readDescription(s.path(one) + descriptionSuffix); err == nil {
		one.Uploaded = one.Uploaded || stored.Uploaded
		if stored.Restored.After(one.Restored) {
			one.Restored = stored.Restored
		}
	}
	data, err := json.Marshal(description{descriptionVersion, one})
	if err != nil {
		return err
	}
	return s.Write(s.path(one)+descriptionSuffix, append(data, '\n'), 0o600)
}

func (s *Store) path(one member.Snapshot) string { return filepath.Join(s.Dir, one.Name()) }

// List has the complete snapshots, the newest first. Misdated ones come last, and so expire first.
func (s *Store) List() (list []member.Snapshot) {
	paths, _ := filepath.Glob(filepath.Join(s.Dir, "etcd-*"+descriptionSuffix)) // the pattern is valid
	cluster := s.Cluster()
	for _, path := range paths {
		one, err := readDescription(path)
		if err != nil || one.Cluster != cluster {
			continue
		}
		if info, err := os.Stat(s.path(one)); err == nil && info.Size() == one.Size {
			list = append(list, one)
		}
	}
	slices.SortFunc(list, member.SnapshotOrder(list, time.Now()))
	return list
}

// Open opens a snapshot by its sha256, for another server.
func (s *Store) Open(sum string) (*os.File, error) {
	for _, one := range s.List() {
		if one.SHA256 == sum {
			return os.Open(s.path(one))
		}
	}
	return nil, fs.ErrNotExist
}

// Receive keeps the copy of another server's snapshot, if it is what that describes.
func (s *Store) Receive(one member.Snapshot, from io.Reader) error {
	if one.Cluster != s.Cluster() {
		return ErrOtherCluster
	}
	if err := s.makeRoom(one.Size); err != nil {
		return err
	}
	_, err := s.add(one, func(w io.Writer) error {
		n, err := io.CopyN(w, from, one.Size)
		if errors.Is(err, io.EOF) {
			return fmt.Errorf("%w: found %d of %d bytes", ErrTruncated, n, one.Size)
		}
		return err
	})
	return err
}

// add stores a snapshot and removes those that are too many then. A new one gets its size
// and sha256 here.
func (s *Store) add(one member.Snapshot, write func(io.Writer) error) (member.Snapshot, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	part := filepath.Join(s.Dir, partial)
	defer os.Remove(part) //nolint:errcheck // gone when all went well
	size, sum, err := writeSynced(part, write)
	if err != nil {
		return one, err
	}
	if one.SHA256 != "" && one.SHA256 != sum {
		return one, fmt.Errorf("%w: sha256 is %s, expected %q", ErrDamaged, sum, one.SHA256)
	}
	one.Size, one.SHA256 = size, sum
	older := slices.DeleteFunc(s.List(), func(o member.Snapshot) bool { return o.SHA256 == sum })
	if err := os.Rename(part, s.path(one)); err != nil {
		return one, err
	}
	if err := s.describe(one); err != nil {
		return one, err
	}
	disk, err := s.disk()
	for i, o := range older {
		if size += o.Size; err == nil && (i+1 >= s.Keep || size > disk.Capacity/diskShare) {
			err = s.remove(o)
		}
	}
	return one, err
}

func writeSynced(path string, write func(io.Writer) error) (size int64, sum string, err error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return 0, "", err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return 0, "", err
	}
	hash := sha256.New()
	if err = write(io.MultiWriter(paced(f), hash)); err == nil {
		size, err = f.Seek(0, io.SeekCurrent)
	}
	return size, hex.EncodeToString(hash.Sum(nil)), errors.Join(err, f.Sync(), f.Close())
}

func (s *Store) remove(one member.Snapshot) error {
	return errors.Join(os.Remove(s.path(one)), os.Remove(s.path(one)+descriptionSuffix))
}

func (s *Store) disk() (d diskspace.Disk, err error) {
	if s.Space == nil && s.NoReserve {
		var stat unix.Statfs_t
		if err := errors.Join(os.MkdirAll(s.Dir, 0o700), unix.Statfs(s.Dir, &stat)); err != nil {
			return d, fmt.Errorf("checking free space on %s: %w", s.Dir, err)
		}
		// The agent runs as root, which may use the reserved blocks.
		return diskspace.Disk{Path: s.Dir, Free: int64(stat.Bfree) * int64(stat.Bsize), Capacity: int64(stat.Blocks) * int64(stat.Bsize)}, nil
	}
	if s.Space == nil {
		return diskspace.Stat("/", s.Dir)
	}
	defaults := diskspace.Defaults()
	d = diskspace.Disk{Path: s.Dir, Thresholds: slices.Concat(defaults.NodeFS, defaults.ImageFS)}
	d.Free, d.Capacity, err = s.Space()
	return d, err
}

// makeRoom removes the oldest snapshots until so many bytes may be written without causing
// DiskPressure. It never removes the newest, and removes none if that would not be enough.
func (s *Store) makeRoom(need int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := os.RemoveAll(filepath.Join(s.Dir, partial)); err != nil { // left by a power loss
		return err
	}
	disk, err := s.disk()
	if err != nil {
		return err
	}
	list, missing := s.List(), need-disk.Room()
	if s.NoReserve {
		missing = need - disk.Free
	}
	kept := len(list)
	for ; missing > 0 && kept > 1; kept-- {
		missing -= list[kept-1].Size
	}
	if missing > 0 && s.NoReserve {
		return fmt.Errorf("%w for %s: free at least %d MiB on that file system", diskspace.ErrNoRoom, s.Dir, missing>>20+1)
	}
	if missing > 0 {
		return disk.Check(need)
	}
	for _, one := range list[kept:] {
		err = errors.Join(err, s.remove(one))
	}
	return err
}
