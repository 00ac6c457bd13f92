package input

import (
	"errors"
	"fmt"
	"io"
	"os"
)

// ErrTooLarge is wrapped by the error for input that exceeds its limit.
var ErrTooLarge = errors.New("exceeds the size limit")

// Read reads r to its end, or fails as soon as it has more than limit bytes. name appears in errors.
func Read(name string, r io.Reader, limit int64) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(r, limit+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("reading %s: %w", name, err)
	case int64(len(data)) > limit:
		return nil, fmt.Errorf("%s %w of %s; check that it is the right file", name, ErrTooLarge, FormatSize(limit))
	}
	return data, nil
}

// ReadFile is Read for a path, which may be a pipe or a device.
func ReadFile(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return Read(path, f, limit)
}
