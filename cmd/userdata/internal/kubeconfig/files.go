package kubeconfig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/input"
)

const (
	maxFile     = 16 << 20
	lockTimeout = 10 * time.Second
)

// Paths returns the files that kubectl reads: those in $KUBECONFIG, or else ~/.kube/config.
func Paths() ([]string, error) {
	if paths := slices.DeleteFunc(filepath.SplitList(os.Getenv("KUBECONFIG")), func(p string) bool { return p == "" }); len(paths) > 0 {
		return paths, nil
	}
	home, err := os.UserHomeDir()
	return []string{filepath.Join(home, ".kube", "config")}, err
}

// Merge adds or updates the context, makes it the current one, and returns the files that it
// wrote. Without force, it refuses to replace the context of another cluster.
func (c Context) Merge(ctx context.Context, paths []string, force bool) (written []string, err error) {
	// Only files that change are locked, because the others may be in read-only directories.
	// Taking a lock can mean waiting for a writer, so the files are then read again.
	locked := map[string]bool{}
	for {
		changed, err := c.edit(paths, force)
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(changed, func(d *document) bool { return !locked[d.path] })
		if i < 0 {
			return c.save(changed)
		}
		lockFile := changed[i].path + ".lock"
		if err := lock(ctx, lockFile); err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, os.Remove(lockFile)) }()
		locked[changed[i].path] = true
	}
}

// edit returns the documents that change. As with kubectl config, new entries go to the first
// file that exists, or else to the last file.
func (c Context) edit(paths []string, force bool) ([]*document, error) {
	var documents []*document
	var firstExisting *document
	for _, path := range paths {
		data, readErr := input.ReadFile(path, maxFile)
		if readErr != nil && !errors.Is(readErr, fs.ErrNotExist) {
			return nil, readErr
		}
		d, err := parse(path, data)
		if err != nil {
			return nil, err
		}
		if documents = append(documents, d); readErr == nil && firstExisting == nil {
			firstExisting = d
		}
	}
	if err := c.conflict(documents); err != nil && !force {
		return nil, err
	}
	err := c.mergeInto(documents, cmp.Or(firstExisting, documents[len(documents)-1]))
	return slices.DeleteFunc(documents, func(d *document) bool { return !d.changed }), err
}

// save keeps the permissions of a file, unless the context contains a private key.
func (c Context) save(documents []*document) (written []string, err error) {
	for _, d := range documents {
		data, err := d.encode()
		if err != nil {
			return written, err
		}
		mode := fs.FileMode(0o600)
		if info, err := os.Stat(d.path); err == nil && len(c.Exec) > 0 {
			mode = info.Mode().Perm()
		}
		if err := replace(d.path, data, mode); err != nil {
			return written, fmt.Errorf("writing %s: %w", d.path, err)
		}
		written = append(written, d.path)
	}
	return written, nil
}

// lock creates the lock file that kubectl config also uses.
func lock(ctx context.Context, path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	for {
		f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
		if err == nil {
			return f.Close()
		} else if !errors.Is(err, fs.ErrExist) {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("the kubeconfig is locked; if no other program is editing it, remove %s", path)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// replace atomically replaces a file, or the target of a symbolic link.
func replace(path string, data []byte, mode fs.FileMode) error {
	path, err := target(path)
	if err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+"-*")
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(f.Name()) }() // it is gone after the rename
	_, err = f.Write(data)
	if err := errors.Join(err, f.Chmod(mode), f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

// target follows symbolic links, including a link to a file that does not exist yet.
func target(path string) (string, error) {
	info, err := os.Stat(path)
	switch {
	case err == nil && !info.Mode().IsRegular():
		return "", errors.New("not a regular file")
	case !errors.Is(err, fs.ErrNotExist):
		return filepath.EvalSymlinks(path)
	}
	dir, err := filepath.EvalSymlinks(filepath.Dir(path))
	link, _ := os.Readlink(path) // empty unless path is a link
	if err != nil || link == "" {
		return path, err
	}
	if !filepath.IsAbs(link) {
		link = filepath.Join(dir, link)
	}
	return target(link)
}
