package kubeadm

import (
	"os"
	"sync"

	"github.com/mustermetal/muster/pkg/internal/diskspace"
)

// unsavedState holds the state files that a full disk has refused, by path.
type unsavedState struct {
	sync.Mutex
	files map[string][]byte
}

// saveState writes a state file. A change must be recorded before it is made, but a rollback must not wait
// for disk space: the record of a failure stays in memory until it can be written. If the agent restarts
// first, the file still has everything that the rollback needs.
func (u *Upgrades) saveState(path string, data []byte, failed bool) error {
	u.unsaved.Lock()
	defer u.unsaved.Unlock()
	err := u.put(path, data, 0o600)
	switch {
	case err == nil:
		delete(u.unsaved.files, path)
	case failed && diskspace.IsFull(err):
		if u.unsaved.files == nil {
			u.unsaved.files = map[string][]byte{}
		}
		u.unsaved.files[path] = data
		return nil
	}
	return err
}

// loadState returns the latest state, and retries the write if it is only in memory.
func (u *Upgrades) loadState(path string) ([]byte, error) {
	u.unsaved.Lock()
	defer u.unsaved.Unlock()
	data, unsaved := u.unsaved.files[path]
	if !unsaved {
		return os.ReadFile(u.path(path))
	}
	if u.put(path, data, 0o600) == nil {
		delete(u.unsaved.files, path)
	}
	return data, nil
}

func (u *Upgrades) removeState(path string) error {
	u.unsaved.Lock()
	defer u.unsaved.Unlock()
	delete(u.unsaved.files, path)
	return os.RemoveAll(u.path(path))
}
