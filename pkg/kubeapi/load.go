package kubeapi

import (
	"bytes"
	"os"
	"path/filepath"
	"sync"
)

// loaded is a parsed kubeconfig, with the contents of all files that it was read from.
type loaded struct {
	files  map[string][]byte
	access Access
}

// lastLoaded maps file names to a loaded. An idle agent reads its few kubeconfigs about once a
// second, and parsing the YAML and the RSA key costs far more than comparing the bytes.
var lastLoaded sync.Map

// Load reads a kubeconfig below a root ("/" on a server), and the files that it names.
func Load(root, path string) (Access, error) {
	name := filepath.Join(root, path)
	if last, ok := lastLoaded.Load(name); ok && last.(loaded).current() {
		return last.(loaded).access.clone(), nil
	}
	lastLoaded.Delete(name)
	l := loaded{files: map[string][]byte{}}
	read := func(p string) (data []byte, err error) {
		p = filepath.Join(root, p)
		if data, known := l.files[p]; known { // the certificate and its key can share a file
			return data, nil
		}
		l.files[p], err = os.ReadFile(p)
		return l.files[p], err
	}
	data, err := read(path)
	if err != nil {
		return Access{}, err
	}
	if l.access, err = parse(data, read); err != nil {
		return Access{}, err
	}
	lastLoaded.Store(name, l)
	return l.access.clone(), nil
}

func (l loaded) current() bool {
	for name, was := range l.files {
		if now, err := os.ReadFile(name); err != nil || !bytes.Equal(now, was) {
			return false
		}
	}
	return true
}

// clone returns a copy whose fields the caller may change.
func (a Access) clone() Access {
	a.Server, a.Roots = new(*a.Server), a.Roots.Clone()
	if a.Client != nil {
		a.Client = new(*a.Client)
	}
	return a
}
