package main

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/input"
)

// downloadDir holds verified files, named by their sha256. An interrupted download is kept as
// SHA256.part, and is resumed from any mirror.
type downloadDir string

// maxDownload keeps a response that never ends from filling the disk.
const maxDownload = input.MaxArchive

// openDownloads returns the download cache. If that is not writable, as in some CI jobs, it
// returns a temporary directory, which cleanup removes.
func openDownloads(warnings io.Writer) (dir downloadDir, cleanup func(), err error) {
	path, err := downloadCache()
	if err == nil {
		err = checkWritable(path)
	}
	if err == nil {
		return downloadDir(path), func() {}, nil
	}
	fmt.Fprintf(warnings, "warning: downloads will not be cached because the cache directory is unusable: %v\n", err)
	path, err = os.MkdirTemp("", "userdata-")
	return downloadDir(path), func() { _ = os.RemoveAll(path) }, err
}

func checkWritable(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, ".probe-")
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), os.Remove(f.Name()))
}

func (d downloadDir) path(sum string) string { return filepath.Join(string(d), sum) }

// find returns the digest of a cached file. A corrupt file counts as missing.
func (d downloadDir) find(sum string) (cluster.Digest, bool) {
	if sum == "" {
		return cluster.Digest{}, false
	}
	digest, err := digestOfFile(d.path(sum))
	return digest, err == nil && digest.SHA256 == sum
}

func digestOfFile(path string) (cluster.Digest, error) {
	f, err := os.Open(path)
	if err != nil {
		return cluster.Digest{}, err
	}
	defer f.Close()
	hash := sha256.New()
	size, err := io.Copy(hash, f)
	return cluster.Digest{SHA256: fmt.Sprintf("%x", hash.Sum(nil)), Size: size}, err
}

// download is a file to add to the cache.
type download struct {
	url          string // for messages
	sum, sumFrom string // the expected sha256, if known, and its source
	// open returns the content from start, which is offset or 0.
	open func(offset int64) (body io.ReadCloser, start int64, err error)
}

// get returns the digest of a file, which it downloads unless it is cached. A file without a known
// checksum is never resumed, because nothing would detect a change between the two parts.
func (d downloadDir) get(file download) (cluster.Digest, error) {
	if digest, ok := d.find(file.sum); ok {
		return digest, nil
	}
	temp, err := os.CreateTemp(string(d), ".download-")
	if err != nil {
		return cluster.Digest{}, err
	}
	_ = temp.Close() // only its name is used
	path, part := temp.Name(), d.path(file.sum+".part")
	defer func() { _ = os.Remove(path) }()
	// The rename claims the partial file, so concurrent runs never write to the same one.
	resumed := file.sum != "" && os.Rename(part, path) == nil
	size, err := file.appendTo(path)
	if err != nil {
		if file.sum != "" && size > 0 && cli.CodeOf(err) != cli.Data {
			_ = os.Rename(path, part) // if this fails, the next attempt starts from the beginning
		}
		return cluster.Digest{}, err
	}
	digest, err := digestOfFile(path)
	switch wrong := file.sum != "" && digest.SHA256 != file.sum; {
	case err != nil:
		return cluster.Digest{}, err
	case wrong && resumed: // the first part may be at fault
		return d.get(file)
	case wrong:
		return cluster.Digest{}, cli.Exit(cli.Data, fmt.Errorf("%s has sha256 %s (%d bytes), expected %s according to %s", file.url, digest.SHA256, digest.Size, file.sum, file.sumFrom))
	case digest.Size == 0:
		return cluster.Digest{}, cli.Exit(cli.Data, errors.New(file.url+" is empty"))
	}
	return digest, os.Rename(path, d.path(digest.SHA256))
}

// appendTo downloads what the file at path lacks, and returns that file's size.
func (file download) appendTo(path string) (size int64, err error) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	have, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return 0, err
	}
	body, start, err := file.open(have)
	if err != nil {
		return have, err
	}
	defer body.Close()
	if err := f.Truncate(start); err != nil {
		return have, err
	}
	n, err := io.Copy(io.NewOffsetWriter(f, start), io.LimitReader(body, maxDownload-start))
	switch size = start + n; {
	case isFileError(err):
		return size, err
	case err != nil:
		return size, transientError{fmt.Errorf("%s: %w after %d bytes", file.url, err, size), size}
	case size == maxDownload:
		return size, cli.Exit(cli.Data, fmt.Errorf("%s exceeds the limit of %d GiB", file.url, maxDownload>>30))
	}
	return size, f.Sync()
}

// isFileError reports whether err comes from a local disk, where a retry does not help.
func isFileError(err error) bool {
	_, ok := errors.AsType[*os.PathError](err)
	return ok
}
