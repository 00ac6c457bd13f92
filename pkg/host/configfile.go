package host

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// configFile is a file that muster owns. Empty content means that it must not exist.
type configFile struct {
	path, content string
	mode          fs.FileMode
}

func (h *Host) hasContent(f configFile) bool {
	have, _ := os.ReadFile(h.path(f.path)) // an unreadable file is replaced
	return string(have) == f.content
}

// syncFile writes or removes a file. It also corrects the mode, because earlier releases wrote
// config.toml with 0644.
func (h *Host) syncFile(f configFile) (err error) {
	at := h.path(f.path)
	info, missing := os.Stat(at)
	switch {
	case f.content == "":
		if !errors.Is(missing, fs.ErrNotExist) {
			err = os.Remove(at)
		}
	case missing != nil || !h.hasContent(f):
		if err = os.MkdirAll(filepath.Dir(at), 0o755); err == nil {
			err = h.Write(at, []byte(f.content), f.mode)
		}
	case info.Mode().Perm() != f.mode:
		err = os.Chmod(at, f.mode)
	}
	if err != nil {
		return fmt.Errorf("updating %s: %w", f.path, err)
	}
	return nil
}
