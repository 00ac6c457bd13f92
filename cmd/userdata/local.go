package main

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
)

// localAgent returns the path of the agent for an architecture that is installed next to this
// program.
func localAgent(arch string) (string, error) {
	self, err := os.Executable()
	if err != nil {
		return "", fmt.Errorf("finding the directory of userdata: %w", err)
	}
	names := []string{"bootstrap_linux_" + arch}
	if runtime.GOOS == "linux" && runtime.GOARCH == arch {
		names = append(names, "bootstrap")
	}
	dir := filepath.Dir(self)
	for _, name := range names {
		if path := filepath.Join(dir, name); isFile(path) {
			return path, nil
		}
	}
	return "", fmt.Errorf("no agent for %s found in %s: run make build, or copy bootstrap_linux_%s there", arch, dir, arch)
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// downloadCache returns the directory for verified downloads. Files are named by their sha256, as
// in an artifact.Store.
func downloadCache() (string, error) {
	dir, err := os.UserCacheDir()
	if err != nil {
		return "", fmt.Errorf("finding the download cache: %w; set XDG_CACHE_HOME", err)
	}
	return filepath.Join(dir, "muster", "downloads"), nil
}
