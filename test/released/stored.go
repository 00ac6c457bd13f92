package released

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"embed"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
)

// stored has a directory for each release, named by its short commit. NAME.tar.gz is
// /etc/muster and /var/lib/muster of one server, and files/ has what those archives lack.
//
//go:embed testdata
var stored embed.FS

// Servers are those of each stored cluster: three control planes, the first of which
// created it, and two workers.
var Servers = []string{"cp1", "cp2", "cp3", "w1", "w2"}

// File is First.File.
func File(name string) ([]byte, error) { return First.File(name) }

// Unpack is First.Unpack.
func Unpack(server, dir string) error { return First.Unpack(server, dir) }

// File returns one file that the release wrote.
func (r Release) File(name string) ([]byte, error) {
	return stored.ReadFile(path.Join("testdata", r.String(), "files", name))
}

// Unpack extracts the files of one of the release's Servers into dir.
func (r Release) Unpack(server, dir string) error {
	data, err := stored.ReadFile(path.Join("testdata", r.String(), server+".tar.gz"))
	if err != nil {
		return err
	}
	unzipped, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		return fmt.Errorf("files of %s: %w", server, err)
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	for archive := tar.NewReader(unzipped); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("files of %s: %w", server, err)
		}
		name, mode := filepath.Clean(h.Name), h.FileInfo().Mode()
		if mode.IsDir() {
			err = root.MkdirAll(name, mode.Perm())
		} else {
			var content []byte
			if content, err = io.ReadAll(archive); err == nil {
				err = root.WriteFile(name, content, mode.Perm())
			}
		}
		if err != nil {
			return fmt.Errorf("files of %s: %w", server, err)
		}
	}
}
