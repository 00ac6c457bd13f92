package remote

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strconv"
)

// maxInMemory is the size of the largest upload that is stored in /run.
const maxInMemory = 4 << 20

// Upload stores size bytes under a relative name in the session's directory.
func (s *Session) Upload(ctx context.Context, name string, content io.Reader, size int64) error {
	if !fs.ValidPath(name) {
		return fmt.Errorf("cannot upload %q: the name must be a relative path in UTF-8", name)
	}
	if size > maxInMemory {
		if err := s.request(ctx, bytes.NewReader(encode("reserve", name)), nil, nil); err != nil {
			return err
		}
	}
	return s.put(ctx, name, content, size)
}

func (s *Session) put(ctx context.Context, name string, content io.Reader, size int64) error {
	if err := s.request(ctx, bytes.NewReader(encode("put", name, strconv.FormatInt(size, 10))), nil, nil); err != nil {
		return err
	}
	return s.request(ctx, &exactReader{io.LimitedReader{R: content, N: size}}, nil, nil)
}

// exactReader fails if a file shrinks while it is being sent.
type exactReader struct{ io.LimitedReader }

func (r *exactReader) Read(p []byte) (int, error) {
	n, err := r.LimitedReader.Read(p)
	if errors.Is(err, io.EOF) && r.N > 0 {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

// File is a file on a server.
type File struct {
	Path   string
	Size   int64
	SHA256 string
}

// Stat returns the size and checksum of a file.
func (s *Session) Stat(ctx context.Context, path string) (File, error) {
	file := File{Path: path}
	out, err := s.output(ctx, nil, "sh", "-c", `wc -c <"$1" && sha256sum <"$1"`, "sh", path)
	if err == nil {
		_, err = fmt.Sscan(string(out), &file.Size, &file.SHA256)
	}
	return file, err
}

// Download streams a file to w, and verifies its size and checksum.
func (s *Session) Download(ctx context.Context, file File, w io.Writer) error {
	hash := sha256.New()
	if err := s.Run(ctx, Command{Args: []string{"cat", "--", file.Path}, Stdout: &cappedWriter{io.MultiWriter(w, hash), file.Size}}); err != nil {
		return err
	}
	if sum := hex.EncodeToString(hash.Sum(nil)); sum != file.SHA256 {
		return fmt.Errorf("%s on %s is corrupt: its sha256 is %s, expected %s", file.Path, s.Name, sum, file.SHA256)
	}
	return nil
}

type cappedWriter struct {
	w    io.Writer
	left int64
}

func (c *cappedWriter) Write(p []byte) (int, error) {
	if c.left -= int64(len(p)); c.left < 0 {
		return 0, errors.New("the file is larger than its recorded size")
	}
	return c.w.Write(p)
}
