// Package diskspace says how much may be written to a file system before the kubelet reports
// DiskPressure and evicts pods.
package diskspace

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

const (
	kubeletDir    = "/var/lib/kubelet"
	kubeletConfig = kubeletDir + "/config.yaml"
	imageDir      = "/var/lib/containerd"
)

// ErrNoRoom is wrapped by the error of a check that found too little space.
var ErrNoRoom = errors.New("not enough disk space")

// IsFull reports whether a write failed because the file system or a quota is full.
func IsFull(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }

// Disk is a file system at one moment. Sizes are in bytes.
type Disk struct {
	Path           string // for messages
	Free, Capacity int64
	Thresholds     []Threshold // those that the kubelet applies to this file system
}

// highest returns the threshold that the kubelet reaches first.
func (d Disk) highest() (first Threshold) {
	for _, t := range d.Thresholds {
		if t.Of(d.Capacity) > first.Of(d.Capacity) {
			first = t
		}
	}
	return first
}

// margin is for what pods, logs and etcd write in the meantime.
func (d Disk) margin() int64 { return min(d.Capacity/20, 1<<30) }

// Room returns how many bytes may be written. It is negative if too few are free already.
func (d Disk) Room() int64 { return d.Free - d.highest().Of(d.Capacity) - d.margin() }

// Check returns an error that wraps ErrNoRoom unless so many bytes may be written.
func (d Disk) Check(bytes int64) error {
	missing := bytes - d.Room()
	if missing <= 0 {
		return nil
	}
	reason := "as a margin"
	if t := d.highest(); t.Name != "" {
		reason = fmt.Sprintf("so that the kubelet does not evict pods (%s, plus a margin of %s)", t.Name, size(d.margin()))
	}
	return fmt.Errorf("%w for %s: %s needed, %s of %s free, and %s must remain free %s; free at least %s on that file system, or enlarge it",
		ErrNoRoom, d.Path, size(bytes), size(d.Free), size(d.Capacity), size(d.Free-d.Room()), reason, size(missing))
}

// size rounds up, so that freeing the amount in a message is enough.
func size(bytes int64) string {
	mib := (bytes + 1<<20 - 1) >> 20
	if mib < 10<<10 {
		return fmt.Sprintf("%d MiB", mib)
	}
	return fmt.Sprintf("%d GiB", (mib+1<<10-1)>>10)
}

// Check returns an error unless so many bytes may be written to the file system of path, which
// need not exist yet. root is the prefix of the server's files: "/", or a directory in tests.
func Check(root, path string, bytes int64) error {
	d, err := Stat(root, path)
	if err != nil {
		return err
	}
	return d.Check(bytes)
}

// Stat describes the file system of path, with the arguments of Check.
func Stat(root, path string) (Disk, error) {
	config, err := os.ReadFile(filepath.Join(root, kubeletConfig))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Disk{}, fmt.Errorf("reading the kubelet's eviction thresholds: %w", err)
	}
	thresholds, err := Parse(config)
	if err != nil {
		return Disk{}, fmt.Errorf("reading the eviction thresholds in %s: %w", kubeletConfig, err)
	}
	own, err := statFS(filepath.Join(root, path))
	if err != nil {
		return Disk{}, err
	}
	shares := func(dir string) bool {
		other, err := statFS(filepath.Join(root, dir))
		// Btrfs subvolumes share their space but not their ID, so the size decides. When in
		// doubt, the threshold counts.
		return err != nil || other.Type == own.Type && other.Blocks == own.Blocks
	}
	d := Disk{Path: path, Free: int64(own.Bavail) * int64(own.Bsize), Capacity: int64(own.Blocks) * int64(own.Bsize)}
	if shares(kubeletDir) {
		d.Thresholds = thresholds.NodeFS
	}
	if shares(imageDir) {
		d.Thresholds = slices.Concat(d.Thresholds, thresholds.ImageFS)
	}
	return d, nil
}

// statFS describes the file system of path, or of its nearest parent that exists.
func statFS(path string) (s unix.Statfs_t, err error) {
	for p := path; ; p = filepath.Dir(p) {
		if err = unix.Statfs(p, &s); err == nil {
			return s, nil
		}
		if !errors.Is(err, unix.ENOENT) || p == filepath.Dir(p) {
			return s, &fs.PathError{Op: "statfs", Path: p, Err: err}
		}
	}
}
