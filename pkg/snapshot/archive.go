// Package snapshot keeps snapshots of etcd: encrypted archives of the database and of what a
// restore needs besides, on this server's disk and in S3. docs/formats.md describes them.
//
// Floor 2, for muster's own programs.
package snapshot

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"filippo.io/age"

	"github.com/mustermetal/muster/pkg/member"
)

// Database is the name of etcd's own snapshot in an archive.
const Database = "etcd.db"

// Errors of a file that cannot be restored from.
var (
	ErrDamaged      = errors.New("the snapshot is corrupt")
	ErrTruncated    = errors.New("the snapshot is truncated")
	ErrOtherCluster = errors.New("the snapshot belongs to another cluster")
)

// checkDatabase compares what etcd sent with the sha256 that it sent last.
func checkDatabase(path string, stopped stopFunc) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	const sector = 512
	if info.Size()%sector != sha256.Size {
		return fmt.Errorf("%w: the etcd database ends after %d bytes and has no checksum", ErrTruncated, info.Size())
	}
	hash := sha256.New()
	if _, err := io.CopyN(hash, stopped.reader(f), info.Size()-sha256.Size); err != nil {
		return err
	}
	sum, err := io.ReadAll(f)
	if err == nil && !bytes.Equal(sum, hash.Sum(nil)) {
		err = fmt.Errorf("%w: the etcd database does not match its checksum", ErrDamaged)
	}
	return err
}

// pack writes an archive of a directory.
func pack(to io.Writer, dir string, recipients []age.Recipient) error {
	encrypted, err := age.Encrypt(to, recipients...)
	if err != nil {
		return err
	}
	compressed, err := gzip.NewWriterLevel(encrypted, gzip.BestSpeed)
	if err != nil {
		return err
	}
	archive := tar.NewWriter(compressed)
	return errors.Join(archive.AddFS(os.DirFS(dir)), archive.Close(), compressed.Close(), encrypted.Close())
}

// gather copies files and directories below root into dir, as far as they exist.
func gather(dir, root string, paths []string) error {
	for _, top := range paths {
		err := fs.WalkDir(os.DirFS(root), top[1:], func(path string, d fs.DirEntry, err error) error {
			var data []byte
			if err == nil && !d.IsDir() {
				if data, err = os.ReadFile(filepath.Join(root, path)); err == nil {
					return create(filepath.Join(dir, path), bytes.NewReader(data))
				}
			}
			if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) { // what people laid beside ours
				return nil
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func create(path string, content io.Reader) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(paced(f), content)
	return errors.Join(err, f.Close())
}

// Unpack verifies a snapshot and writes its files to a new directory, all or none.
func Unpack(file, dir string, keys ...age.Identity) error {
	return unpack(file, dir, func() error { return nil }, keys...)
}

func unpack(file, dir string, stopped stopFunc, keys ...age.Identity) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	// Decryption cannot tell a lost end from a changed one.
	if described, err := readDescription(file + descriptionSuffix); err == nil {
		if info, err := f.Stat(); err == nil && info.Size() < described.Size {
			return fmt.Errorf("%w: found %d of %d bytes", ErrTruncated, info.Size(), described.Size)
		}
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	switch err = extract(stopped.reader(f), dir, keys...); {
	case stopped() != nil:
		err = stopped()
	case err == nil:
		err = checkDatabase(filepath.Join(dir, Database), stopped)
	case errors.As(err, new(*age.NoIdentityMatchError)):
		err = ErrOtherCluster
	case !errors.As(err, new(*fs.PathError)) && !errors.Is(err, ErrDamaged):
		err = fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(dir))
	}
	return nil
}

// UnpackTo unpacks a snapshot to the directory for its sha256, and describes it.
func UnpackTo(file string, dirOf func(sha256 string) string, keys ...age.Identity) (one member.Snapshot, err error) {
	f, err := os.Open(file)
	if err != nil {
		return one, err
	}
	defer f.Close()
	hash := sha256.New()
	_, err = io.Copy(hash, f)
	sum := hex.EncodeToString(hash.Sum(nil))
	dir := dirOf(sum)
	part := dir + ".part"
	if err = errors.Join(err, os.MkdirAll(filepath.Dir(dir), 0o700), os.RemoveAll(part)); err == nil {
		err = Unpack(file, part, keys...)
	}
	if err == nil {
		err = syncTree(part) // a directory that a power loss left torn would be kept below
	}
	if err != nil {
		return one, err
	}
	if err := os.Rename(part, dir); err != nil && !errors.Is(err, fs.ErrExist) { // a restore may be reading it
		return one, err
	}
	one, err = readDescription(filepath.Join(dir, "snapshot.json"))
	one.SHA256 = sum
	return one, errors.Join(err, os.RemoveAll(part))
}

// syncTree returns when all files and directories below dir are on disk.
func syncTree(dir string) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		return errors.Join(f.Sync(), f.Close())
	})
}

func extract(from io.Reader, dir string, keys ...age.Identity) error {
	from, err := CheckHeader(from)
	if err != nil {
		return err
	}
	compressed, err := age.Decrypt(from, keys...)
	if err != nil {
		return err
	}
	plain, err := gzip.NewReader(compressed)
	if err != nil {
		return err
	}
	for archive := tar.NewReader(plain); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			_, err = io.Copy(io.Discard, plain) // the checksums come last
			return err
		}
		if err == nil && h.Typeflag == tar.TypeReg && filepath.IsLocal(h.Name) {
			err = create(filepath.Join(dir, h.Name), archive)
		}
		if err != nil {
			return err
		}
	}
}
