package serve

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"
)

const (
	maxAgent = 256 << 20        // bytes; the agent's pin has no size
	stall    = 30 * time.Second // an upstream that is silent for this long has failed
)

// via marks this process's downloads. A mirror's host name may resolve to this process, which
// would otherwise wait for its own download.
var via = "1.1 userdata-" + rand.Text()

// Store provides verified copies of pinned files. Unlike the agent's artifact.Store, it uses
// local files in place, works on Windows, and can share its cache with other processes.
type Store struct {
	Cache string // directory for downloads, named by sha256
	// From is a directory in the mirror layout. If set, nothing is downloaded.
	From string
	// Local returns other paths that may have the file.
	Local func(File) []string
	// Self is an address not to download from.
	Self netip.AddrPort
	// Progress receives a line for each download.
	Progress io.Writer

	group    singleflight.Group
	verified sync.Map // sha256 to localCopy
	gzipped  sync.Map // sha256 to []byte
}

// localCopy is a file and its state when it was verified.
type localCopy struct {
	path string
	info fs.FileInfo
}

func (c localCopy) open() (*os.File, error) {
	f, err := os.Open(c.path)
	if err != nil {
		return nil, err
	}
	if now, err := f.Stat(); err != nil || !os.SameFile(now, c.info) || now.Size() != c.info.Size() || !now.ModTime().Equal(c.info.ModTime()) {
		f.Close()
		return nil, fmt.Errorf("%s has changed since it was verified", c.path)
	}
	return f, nil
}

// Open opens a verified copy of a file, downloading it if necessary. Concurrent calls share one
// download, so ctx should outlive any single request.
func (s *Store) Open(ctx context.Context, f File) (*os.File, error) {
	if c, ok := s.verified.Load(f.SHA256); ok {
		if file, err := c.(localCopy).open(); err == nil {
			return file, nil
		}
	}
	c, err, _ := s.group.Do(f.SHA256, func() (any, error) {
		c, err := s.find(ctx, f)
		if err == nil {
			s.verified.Store(f.SHA256, c)
		}
		return c, err
	})
	if err != nil {
		return nil, err
	}
	return c.(localCopy).open()
}

// Gzip returns a file compressed. The result stays in memory.
func (s *Store) Gzip(ctx context.Context, f File) ([]byte, error) {
	data, err, _ := s.group.Do(f.SHA256+".gz", func() (any, error) {
		if data, ok := s.gzipped.Load(f.SHA256); ok {
			return data, nil
		}
		file, err := s.Open(ctx, f)
		if err != nil {
			return []byte(nil), err
		}
		defer file.Close()
		var b bytes.Buffer
		w := gzip.NewWriter(&b)
		if err := errors.Join(copyVerified(w, file, f), w.Close()); err != nil {
			return []byte(nil), err
		}
		s.gzipped.Store(f.SHA256, b.Bytes())
		return b.Bytes(), nil
	})
	return data.([]byte), err
}

func (s *Store) find(ctx context.Context, f File) (localCopy, error) {
	cached := filepath.Join(s.Cache, f.SHA256)
	paths := append([]string{cached}, s.Local(f)...)
	var remote, failures []string
	for _, address := range f.URLs {
		switch u, err := url.Parse(address); {
		case err != nil:
		case s.From != "":
			paths = append(paths, filepath.Join(s.From, u.Host, filepath.FromSlash(u.Path)))
		case u.Scheme == "file":
			paths = append(paths, filepath.FromSlash(u.Path))
		case !s.Self.IsValid() || Address(address) != s.Self:
			remote = append(remote, address)
		}
	}
	if s.From != "" {
		paths = append(paths, filepath.Join(s.From, filepath.FromSlash(f.Paths[0])))
	}
	for _, path := range paths {
		c, err := verify(ctx, path, f)
		if err == nil {
			return c, nil
		}
		if !errors.Is(err, fs.ErrNotExist) {
			failures = append(failures, fmt.Sprintf("%s: %v", path, err))
		}
	}
	for _, address := range remote {
		fmt.Fprintf(s.Progress, "downloading %s from %s\n", f, address)
		err := download(ctx, address, cached, f)
		if err == nil {
			return verify(ctx, cached, f)
		}
		failures = append(failures, fmt.Sprintf("%s: %v", address, err))
	}
	if len(failures) == 0 {
		failures = []string{"not found at " + strings.Join(paths, ", ")}
	}
	return localCopy{}, fmt.Errorf("%s is unavailable: %s", f, strings.Join(failures, "; "))
}

func verify(ctx context.Context, path string, f File) (localCopy, error) {
	file, err := os.Open(path)
	if err != nil {
		return localCopy{}, err
	}
	defer file.Close()
	defer context.AfterFunc(ctx, func() { file.Close() })() // an image archive takes a while to read
	info, err := file.Stat()
	if err != nil {
		return localCopy{}, err
	}
	return localCopy{path, info}, copyVerified(io.Discard, file, f)
}

// copyVerified copies a file, and fails at the end if it does not match its pin.
func copyVerified(w io.Writer, r io.Reader, f File) error {
	limit := f.Size
	if limit == 0 {
		limit = maxAgent
	}
	hash := sha256.New()
	n, err := io.Copy(io.MultiWriter(w, hash), io.LimitReader(r, limit+1))
	switch sum := fmt.Sprintf("%x", hash.Sum(nil)); {
	case err != nil:
		return err
	case n > limit:
		return fmt.Errorf("larger than the expected %d bytes", limit)
	case sum != f.SHA256:
		return fmt.Errorf("sha256 is %s, expected %s", sum, f.SHA256)
	}
	return nil
}

func download(ctx context.Context, address, to string, f File) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(stall, func() { cancel(fmt.Errorf("no data received for %s", stall)) })
	defer watchdog.Stop()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return err
	}
	request.Header.Set("Accept-Encoding", "identity") // the pin is for the file as stored
	request.Header.Set("Via", via)
	response, err := http.DefaultClient.Do(request)
	if wrapped := (*url.Error)(nil); errors.As(err, &wrapped) {
		return wrapped.Err // the caller adds the URL
	} else if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("HTTP status %d", response.StatusCode)
	}
	if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return err
	}
	part, err := os.CreateTemp(filepath.Dir(to), ".download-*")
	if err != nil {
		return err
	}
	if err := errors.Join(copyVerified(io.MultiWriter(part, keepAlive{watchdog}), response.Body, f), part.Close()); err != nil {
		return errors.Join(err, os.Remove(part.Name()))
	}
	return os.Rename(part.Name(), to) // no fsync: the cache is verified before each use
}

// keepAlive restarts a timer on each write.
type keepAlive struct{ timer *time.Timer }

func (k keepAlive) Write(b []byte) (int, error) {
	k.timer.Reset(stall)
	return len(b), nil
}
