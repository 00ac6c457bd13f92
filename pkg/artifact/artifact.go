// Package artifact fetches the files that the lock file pins, from the image, another
// server of the cluster or a mirror, and keeps them in a cache. It resumes broken
// downloads and uses no file whose sha256 differs from the pinned one.
//
// It does not know what an artefact is for. Floor 2, for muster's own programs.
package artifact

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/internal/share"
	"github.com/mustermetal/muster/pkg/member"
)

// Peer is another server that has verified copies.
type Peer struct {
	Name string
	// Open opens a copy from an offset on; its error says why there is none.
	Open func(ctx context.Context, sha256 string, offset int64) (io.ReadCloser, error)
}

// Store is the cache of artefacts on this server. Files in it are named by their
// sha256; what is not whole yet ends in .part.
type Store struct {
	Dir   string // made when missing, 0700
	Baked string // a directory of the image with files named likewise; may be missing
	Arch  string // amd64 or arm64
	// Peers are asked before mirrors; nil is nobody.
	Peers func(ctx context.Context) []Peer
	// Group coordinates downloads with other booting servers; nil downloads without them.
	Group *share.Group
	HTTP  *http.Client
	Free  func(path string) (bytes uint64, err error)
	Now   func() time.Time
	Log   *slog.Logger

	mu       sync.Mutex
	corrupt  map[string]time.Time // when a source served a wrong file, by location and sha256
	progress progress
}

// item is a pin for this server's architecture. The agent's has no size.
type item struct {
	name string
	urls []string
	cluster.Digest
}

// maxUnsized bounds a download whose pin has no size, in bytes.
const maxUnsized = 256 << 20

// limit is the size, or what it may be at most.
func (it item) limit() int64 {
	if it.Size == 0 {
		return maxUnsized
	}
	return it.Size
}

// hasSize says whether a file's size fits the pin.
func (it item) hasSize(size int64) bool { return size == it.Size || it.Size == 0 }

func (s *Store) item(p cluster.Pin) (item, error) {
	it := item{name: p.Name, Digest: p.For(s.Arch)}
	if it.SHA256 == "" {
		return it, fmt.Errorf("%s is not pinned for %s: add the architecture to spec.artifacts.architectures, run userdata lock, and render the user-data again", p.Name, s.Arch)
	}
	for _, u := range p.URLs {
		it.urls = append(it.urls, strings.ReplaceAll(u, "ARCH", s.Arch))
	}
	return it, nil
}

// Fetch returns when every pin lies in the cache, verified. What can be had is
// had, even if another one fails. report hears how far it is.
func (s *Store) Fetch(ctx context.Context, pins []cluster.Pin, report func(member.Fetching)) error {
	return s.FetchEach(ctx, pins, report, func(cluster.Pin) {})
}

// FetchEach is like Fetch, and calls arrived for each pin as soon as it is in the cache.
// arrived may be called concurrently, and must not block.
func (s *Store) FetchEach(ctx context.Context, pins []cluster.Pin, report func(member.Fetching), arrived func(cluster.Pin)) error {
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		return fmt.Errorf("creating the artifact directory: %w", err)
	}
	var missing []item
	var errs []error
	waiting := map[string][]cluster.Pin{} // by sha256: two pins may name the same file
	for _, p := range pins {
		it, err := s.item(p)
		switch {
		case err != nil:
			errs = append(errs, err)
		case s.has(it):
			arrived(p)
		default:
			if waiting[it.SHA256] == nil {
				missing = append(missing, it)
			}
			waiting[it.SHA256] = append(waiting[it.SHA256], p)
		}
	}
	if len(errs) > 0 || len(missing) == 0 {
		return errors.Join(errs...)
	}
	if err := s.checkSpace(missing); err != nil {
		return err
	}
	s.progress.begin(missing, report)
	peers := sync.OnceValue(func() []Peer {
		if s.Peers == nil {
			return nil
		}
		return s.Peers(ctx)
	})
	failures := make([]error, len(missing))
	done := func(it item, err error) {
		failures[slices.IndexFunc(missing, func(m item) bool { return m.SHA256 == it.SHA256 })] = err
		if s.progress.done(it, err); err == nil {
			for _, p := range waiting[it.SHA256] {
				arrived(p)
			}
		}
	}
	var remote []item
	for _, it := range missing {
		if s.Baked != "" && s.try(ctx, it, s.baked(it), true) == nil {
			done(it, nil)
		} else {
			remote = append(remote, it)
		}
	}
	if s.Group != nil {
		s.fetchInGroup(ctx, remote, peers, done)
		return errors.Join(failures...)
	}
	var group errgroup.Group
	group.SetLimit(share.MirrorTransfers)
	for _, it := range remote {
		group.Go(func() error {
			done(it, s.fetch(ctx, it, s.remoteSources(it, peers())))
			return nil
		})
	}
	_ = group.Wait() // each has its own error
	return errors.Join(failures...)
}

// reserved is the space that must stay free for votes and journals, in bytes.
const reserved = 64 << 20

func (s *Store) checkSpace(missing []item) error {
	need := uint64(reserved)
	for _, it := range missing {
		need += uint64(it.Size)
		if part, err := os.Stat(s.path(it.SHA256) + partial); err == nil {
			need -= min(uint64(part.Size()), uint64(it.Size))
		}
	}
	free, err := s.Free(s.Dir)
	if err != nil {
		return fmt.Errorf("checking free space in %s: %w", s.Dir, err)
	}
	if free < need {
		return fmt.Errorf("%s has %d MiB free, but artifacts need at least %d MiB; free up space or use a larger disk", s.Dir, free>>20, need>>20)
	}
	return nil
}

const partial = ".part"

func (s *Store) path(sum string) string { return filepath.Join(s.Dir, sum) }

// has says that an artefact lies in the cache. It was verified when it got its
// name; Install verifies it again.
func (s *Store) has(it item) bool {
	info, err := os.Stat(s.path(it.SHA256))
	return err == nil && info.Mode().IsRegular() && it.hasSize(info.Size())
}

// isSum keeps names that peers ask for from being paths.
func isSum(name string) bool {
	_, err := hex.DecodeString(name)
	return err == nil && len(name) == 2*sha256.Size && strings.ToLower(name) == name
}

// Open opens a verified artefact, for another server; fs.ErrNotExist says that
// there is none of that name.
func (s *Store) Open(sum string) (*os.File, error) {
	if !isSum(sum) {
		return nil, fmt.Errorf("%q is not a valid sha256: %w", sum, fs.ErrNotExist)
	}
	f, err := os.Open(s.path(sum))
	if errors.Is(err, fs.ErrNotExist) && s.Baked != "" {
		return os.Open(filepath.Join(s.Baked, sum))
	}
	return f, err
}

// Keep removes what came into the cache under another sha256 than these, whole or not.
func (s *Store) Keep(sums ...string) error {
	entries, err := os.ReadDir(s.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		sum := strings.TrimSuffix(e.Name(), partial)
		if isSum(sum) && !slices.Contains(sums, sum) {
			err = errors.Join(err, os.Remove(filepath.Join(s.Dir, e.Name())))
		}
	}
	if err != nil {
		return fmt.Errorf("removing unneeded files from the cache: %w", err)
	}
	return nil
}

// Path is where an artefact lies, for programs that read it themselves, once its
// sha256 was checked again.
func (s *Store) Path(ctx context.Context, p cluster.Pin) (string, error) {
	it, err := s.item(p)
	if err != nil {
		return "", err
	}
	f, err := os.Open(s.path(it.SHA256))
	if err != nil {
		return "", err
	}
	defer f.Close()
	if err := s.verify(ctx, f, it); err != nil {
		return "", err
	}
	return s.path(it.SHA256), nil
}

// verify reads a file to its end; one that is not what its name says is removed,
// so that it is fetched anew.
func (s *Store) verify(ctx context.Context, f *os.File, it item) error {
	hash := sha256.New()
	if _, err := io.Copy(hash, readerIn(ctx, f)); err != nil {
		return fmt.Errorf("reading %s from the cache: %w", it.name, err)
	}
	if have := hex.EncodeToString(hash.Sum(nil)); have != it.SHA256 {
		return errors.Join(fmt.Errorf("cached %s has sha256 %s, expected %s: the disk is faulty or the file was modified; it will be downloaded again", it.name, have, it.SHA256), os.Remove(f.Name()))
	}
	return nil
}

// readerIn ends a long read with its context.
func readerIn(ctx context.Context, r io.Reader) io.Reader { return contextReader{ctx, r} }

type contextReader struct {
	ctx context.Context
	r   io.Reader
}

func (c contextReader) Read(b []byte) (int, error) {
	if err := c.ctx.Err(); err != nil {
		return 0, err
	}
	return c.r.Read(b)
}
