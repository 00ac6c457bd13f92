package main

import (
	"debug/elf"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
)

// ownPath returns the path of this program. Tests replace it.
var ownPath = os.Executable

// localAgent returns the path of the agent for an architecture that is installed next to this
// program.
func localAgent(arch string) (string, error) {
	self, err := ownPath()
	if err == nil {
		self, err = filepath.EvalSymlinks(self)
	}
	if err != nil {
		return "", fmt.Errorf("locating the userdata binary: %w", err)
	}
	dir, name := filepath.Dir(self), "bootstrap_linux_"+arch
	if path := filepath.Join(dir, name); isFile(path) {
		if err := checkAgentBinary(path, arch); err != nil {
			return "", fmt.Errorf("%s is not an agent for %s: %w; replace or remove it", path, arch, err)
		}
		return path, nil
	}
	// Where make build and make install put it, and where the muster-bootstrap package does.
	for _, other := range []string{"bootstrap", "../lib/muster/bootstrap"} {
		if path := filepath.Join(dir, other); isFile(path) && checkAgentBinary(path, arch) == nil {
			return path, nil
		}
	}
	remedy := "copy " + name + " (built by make dist) to that directory"
	if runtime.GOOS == "linux" && runtime.GOARCH == arch {
		remedy = "run make build, install the muster-bootstrap package, or " + remedy
	}
	return "", fmt.Errorf("no agent for %s found in %s: %s", arch, dir, remedy)
}

var elfMachines = map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64}

func checkAgentBinary(path, arch string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	binary, err := elf.NewFile(f)
	if err != nil {
		return errors.New("not an ELF binary")
	}
	if binary.Machine != elfMachines[arch] {
		return fmt.Errorf("built for %s", binary.Machine)
	}
	return nil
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
