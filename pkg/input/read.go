package input

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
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

// ReadState reads a JSON file that the agent wrote.
func ReadState(path string) ([]byte, error) {
	data, err := ReadFile(path, maxState)
	if err != nil {
		return nil, err
	}
	return data, CheckValues(path, data)
}

// Shared returns a ReadFile for files that share one limit. what names the files in errors.
func Shared(what string, limit int64) func(path string) ([]byte, error) {
	left := limit
	return func(path string) ([]byte, error) {
		data, err := ReadFile(path, left)
		if errors.Is(err, ErrTooLarge) {
			left = 0
			return nil, fmt.Errorf("%s %w of %s for %s together", path, ErrTooLarge, FormatSize(limit), what)
		}
		left -= int64(len(data))
		return data, err
	}
}

// Included returns a reader of the files that a cluster file names, relative to that file.
func Included(clusterFile string) func(path string) ([]byte, error) {
	read := Shared("all included files", MaxIncluded)
	return func(path string) ([]byte, error) {
		data, err := read(filepath.Join(filepath.Dir(clusterFile), path))
		if err != nil {
			return nil, err
		}
		return data, CheckValues(path, data)
	}
}

// ReadDocument is ReadFile for a cluster file or a lock file.
func ReadDocument(path string) ([]byte, error) {
	data, err := ReadFile(path, MaxDocument)
	if err != nil {
		return nil, err
	}
	return data, CheckValues(path, data)
}
