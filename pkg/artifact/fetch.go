package artifact

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/internal/share"
	"github.com/mustermetal/muster/pkg/member"
)

// source is a place that may have an artefact: the image, a peer or a mirror.
type source struct {
	name     string // of the place, for people: one for all its artefacts
	location string // this artefact there
	open     func(ctx context.Context, offset int64) (body io.ReadCloser, at int64, err error)
}

var (
	errSlow    = errors.New("too slow")
	errCorrupt = errors.New("wrong file")
)

// fetch tries every place. One that is merely slow is left for the next, and asked
// again with more patience when no other had it.
func (s *Store) fetch(ctx context.Context, it item, sources []source) error {
	var failures []string
	var slow []source
	places := s.progress.failedLast(sources)
	try := func(f source, patient bool) (done bool) {
		err := s.try(ctx, it, f, patient)
		if err != nil {
			failures = append(failures, fmt.Sprintf("%s: %v", f.location, err))
		}
		if errors.Is(err, errSlow) && !patient {
			slow = append(slow, f)
		}
		return err == nil
	}
	for i, f := range places {
		if try(f, i == len(places)-1 && len(slow) == 0) {
			return nil
		}
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("fetching %s: %w", it.name, context.Cause(ctx))
		}
	}
	for _, f := range slow {
		if try(f, true) {
			return nil
		}
	}
	return fmt.Errorf("cannot download %s: %s", it.name, strings.Join(failures, "; "))
}

// try fetches an artifact from one source, and reports the result in the log and the status.
func (s *Store) try(ctx context.Context, it item, f source, patient bool) error {
	s.progress.setSource(member.Download{Name: it.name, From: f.name})
	err := s.fetchFrom(ctx, it, f, patient)
	switch {
	case err == nil:
		s.Log.Info("artifact", "name", it.name, "from", f.location, "bytes", it.Size)
		return nil
	case ctx.Err() != nil, errors.Is(err, share.ErrBusy), s.notBaked(f, err): // not the source's fault
	default:
		s.Log.Warn("artifact", "name", it.name, "from", f.location, "error", err)
		s.progress.fault(f.name, err.Error())
	}
	s.progress.setSource(member.Download{Name: it.name})
	return err
}

func (s *Store) baked(it item) source {
	path := filepath.Join(s.Baked, it.SHA256)
	return source{name: s.Baked, location: path, open: opener(path)}
}

// notBaked reports whether err only says that the image lacks an artifact, which is normal.
func (s *Store) notBaked(f source, err error) bool {
	return s.Baked != "" && f.name == s.Baked && errors.Is(err, fs.ErrNotExist)
}

// remoteSources lists the peers and mirrors that may have an artifact, the nearest first.
func (s *Store) remoteSources(it item, peers []Peer) []source {
	var out []source
	for _, p := range peers {
		out = append(out, source{name: p.Name, location: p.Name, open: func(ctx context.Context, offset int64) (io.ReadCloser, int64, error) {
			body, err := p.Open(ctx, it.SHA256, offset)
			return body, offset, err
		}})
	}
	for _, u := range it.urls {
		out = append(out, s.mirror(u))
	}
	return out
}

func (s *Store) mirror(address string) source {
	u, err := url.Parse(address)
	if err != nil { // validated: only a bug comes here
		return source{name: address, location: address, open: func(context.Context, int64) (io.ReadCloser, int64, error) { return nil, 0, err }}
	}
	if u.Scheme == "file" {
		return source{name: filepath.Dir(u.Path), location: address, open: opener(u.Path)}
	}
	return source{name: u.Scheme + "://" + u.Host, location: address, open: func(ctx context.Context, offset int64) (io.ReadCloser, int64, error) {
		return s.get(ctx, address, offset)
	}}
}

func opener(path string) func(context.Context, int64) (io.ReadCloser, int64, error) {
	return func(context.Context, int64) (io.ReadCloser, int64, error) {
		f, err := os.Open(path)
		return f, 0, err
	}
}

// get asks a mirror for a file from an offset on; one that knows no ranges begins
// at 0.
func (s *Store) get(ctx context.Context, address string, offset int64) (io.ReadCloser, int64, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, 0, err
	}
	if offset > 0 {
		request.Header.Set("Range", fmt.Sprintf("bytes=%d-", offset))
	}
	response, err := s.HTTP.Do(request)
	var long *url.Error // repeats the address
	if errors.As(err, &long) {
		err = long.Err
	}
	if err != nil {
		return nil, 0, err
	}
	switch {
	case response.StatusCode == http.StatusPartialContent && strings.HasPrefix(response.Header.Get("Content-Range"), fmt.Sprintf("bytes %d-", offset)):
		return response.Body, offset, nil
	case response.StatusCode == http.StatusOK:
		return response.Body, 0, nil
	}
	return nil, 0, errors.Join(fmt.Errorf("HTTP status %s", response.Status), response.Body.Close())
}

// corruptRetry is how long a source is skipped after it served a corrupt file.
const corruptRetry = 10 * time.Minute

// fetchFrom gets an artefact from one source and resumes an earlier attempt. When a
// resumed file turns out corrupt, any part may be at fault: it is fetched whole once
// more before the source counts as corrupt.
func (s *Store) fetchFrom(ctx context.Context, it item, f source, patient bool) error {
	key := f.location + " " + it.SHA256 // a peer has one location for all of its files
	s.mu.Lock()
	since, bad := s.corrupt[key]
	s.mu.Unlock()
	if left := corruptRetry - s.Now().Sub(since); bad && left > 0 {
		return fmt.Errorf("served the %w (sha256 mismatch); retrying in %s", errCorrupt, left.Round(time.Second))
	}
	whole, err := s.download(ctx, it, f, patient)
	if errors.Is(err, errCorrupt) && !whole {
		_, err = s.download(ctx, it, f, patient)
	}
	if errors.Is(err, errCorrupt) {
		s.mu.Lock()
		if s.corrupt == nil {
			s.corrupt = map[string]time.Time{}
		}
		s.corrupt[key] = s.Now()
		s.mu.Unlock()
	}
	return err
}

// download appends to the part that is there; whole says that all bytes came from
// this place.
func (s *Store) download(ctx context.Context, it item, f source, patient bool) (whole bool, err error) {
	part, err := os.OpenFile(s.path(it.SHA256)+partial, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, part.Close()) }()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	hash := sha256.New()
	offset, err := io.Copy(hash, part)
	if err != nil {
		return false, err
	}
	if offset > it.limit() { // longer than it may be: nothing of it is of use
		if offset, err = 0, restart(part, hash); err != nil {
			return false, err
		}
	}
	sum := hex.EncodeToString(hash.Sum(nil))
	// All came, and a power loss was faster than its name: no server has a rest of it.
	if offset > 0 && (offset == it.Size || it.Size == 0 && sum == it.SHA256) {
		s.progress.add(offset)
		if err := s.finish(part, it, offset, sum); err != nil {
			s.progress.add(-offset)
			return false, err
		}
		return false, nil
	}
	w := cancelIfSlow(ctx, cancel, patient)
	defer w.stop()
	body, at, err := f.open(limitConnect(ctx, cancel, patient), offset)
	if err != nil {
		return false, cancelCause(ctx, err)
	}
	defer body.Close()
	if at != offset {
		if offset, err = 0, restart(part, hash); err != nil {
			return false, err
		}
	}
	s.progress.add(offset)
	total := offset
	count := counter(func(n int64) {
		w.add(n)
		s.progress.add(n)
		if total += n; s.Group != nil {
			s.Group.Received(it.SHA256, n, total)
		}
	})
	n, err := io.Copy(io.MultiWriter(part, hash, count), io.LimitReader(body, it.limit()-offset+1))
	if err != nil {
		s.progress.add(-offset - n)
		return false, cancelCause(ctx, err)
	}
	if err := s.finish(part, it, offset+n, hex.EncodeToString(hash.Sum(nil))); err != nil {
		s.progress.add(-offset - n)
		return offset == 0, err
	}
	return offset == 0, nil
}

// restart forgets a part.
func restart(part *os.File, hash interface{ Reset() }) error {
	hash.Reset()
	_, err := part.Seek(0, io.SeekStart)
	return errors.Join(err, part.Truncate(0))
}

// finish gives a file its name when it is what was pinned, and removes it when it
// is whole and something else.
func (s *Store) finish(part *os.File, it item, size int64, sum string) error {
	switch {
	case size < it.Size:
		return fmt.Errorf("download ended after %d of %d bytes", size, it.Size)
	case size > it.limit():
		return errors.Join(fmt.Errorf("%w: larger than the pinned %d bytes", errCorrupt, it.limit()), os.Remove(part.Name()))
	case sum != it.SHA256:
		return errors.Join(fmt.Errorf("%w: sha256 is %s, expected %s", errCorrupt, sum, it.SHA256), os.Remove(part.Name()))
	}
	if err := part.Sync(); err != nil {
		return err
	}
	if err := os.Rename(part.Name(), s.path(it.SHA256)); err != nil {
		return err
	}
	return syncDir(s.Dir)
}

func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// cancelCause is the reason why a transfer was canceled, otherwise err.
func cancelCause(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	return err
}

// counter hears the sizes of writes.
type counter func(int64)

func (c counter) Write(b []byte) (int, error) {
	c(int64(len(b)))
	return len(b), nil
}
