package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/layout"
)

// vault is how the API servers of a world encrypt Secrets in etcd.
type vault struct {
	encrypts bool               // from the beginning
	on       map[string]*keeper // by server's name
	secrets  map[string]string  // to the name of the key that encrypted it, "" for none
	wrote    int                // so many were written anew
	unaware  string             // a server whose agent does not know of keys
	fails    int                // so many pages of Secrets cannot be written
}

// keeper is an API server with its keys.
type keeper struct {
	file, runs encryption.Keys
	reads      time.Time // when it takes up what is in its file
	stopped    bool      // for a restore
}

// encryptedCluster is what kubeadm keeps of a cluster that encrypts Secrets.
const encryptedCluster = `apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
apiServer:
  extraArgs:
    - {name: encryption-provider-config, value: ` + layout.Encryption + `}
`

func (w *world) encryptFirst(s *testServer) {
	if w.book.vault.on = map[string]*keeper{s.name: {}}; !w.book.vault.encrypts {
		return
	}
	k := encryption.New()
	w.book.vault.on[s.name] = &keeper{file: k, runs: k}
	w.shareEncryption()
}

// shareEncryption has the API servers of later control planes encrypt; the world is locked.
func (w *world) shareEncryption() {
	if w.book.configMaps == nil {
		w.book.configMaps = map[string]versioned{}
	}
	if !w.sharesEncryption() {
		w.book.configMaps[session.KubeadmConfigMap] = versioned{map[string]string{session.KubeadmConfigKey: encryptedCluster}, 1}
	}
}

func (w *world) sharesEncryption() bool {
	return strings.Contains(w.book.configMaps[session.KubeadmConfigMap].data[session.KubeadmConfigKey], layout.Encryption)
}

func (v *vault) join(s *testServer, k encryption.Keys) {
	if encrypts := s.world.sharesEncryption(); encrypts == k.None() {
		s.world.t.Errorf("%s joins with the keys %v of a cluster that encrypts: %t", s.name, k, encrypts)
	}
	if v.on == nil {
		v.on = map[string]*keeper{}
	}
	v.on[s.name] = &keeper{file: k, runs: k}
}

// look lets API servers read their files, and checks that each reads every Secret.
func (v *vault) look(w *world) {
	for name, k := range v.on {
		if !time.Now().Before(k.reads) {
			k.runs = k.file
		}
		for secret, key := range v.secrets {
			if !k.stopped && !k.runs.Reads(key) {
				w.t.Errorf("the API server of %s cannot read the Secret %s, which %s encrypted: it has %v", name, secret, key, k.runs)
			}
		}
	}
}

type fakeEncryption struct{ s *testServer }

func (f fakeEncryption) open() (v *vault, own *keeper, end func()) {
	w := f.s.world
	w.mu.Lock()
	w.book.vault.look(w)
	return &w.book.vault, w.book.vault.on[f.s.name], w.mu.Unlock
}

func (f fakeEncryption) EncryptionKeys() (encryption.Keys, bool, error) {
	_, own, end := f.open()
	defer end()
	if own == nil {
		return encryption.Keys{}, false, nil
	}
	return own.file, true, nil
}

func (f fakeEncryption) EncryptionLoaded(context.Context) (bool, error) {
	_, own, end := f.open()
	defer end()
	if !f.s.healthy {
		return false, errors.New("connection refused")
	}
	return own.runs.Equal(own.file), nil
}

func (f fakeEncryption) SetEncryptionKeys(_ context.Context, k encryption.Keys) error {
	_, own, end := f.open()
	defer end()
	f.s.world.shareEncryption()
	own.file, own.reads = k, time.Now().Add(40*time.Second)
	return nil
}

// RewriteSecrets has two Secrets on a page.
func (f fakeEncryption) RewriteSecrets(_ context.Context, from string) (next string, written, left int, err error) {
	v, own, end := f.open()
	defer end()
	if v.fails > 0 {
		v.fails--
		return from, 0, 0, errors.New("etcdserver: request timed out")
	}
	var at int
	if from != "" {
		if _, err := fmt.Sscan(from, &at); err != nil {
			return from, 0, 0, err
		}
	}
	for i := at; i < at+2 && i < len(v.secrets); i++ {
		v.secrets[fmt.Sprint("secret-", i)] = own.runs.Writes()
		written++
	}
	v.wrote += written
	if left = len(v.secrets) - at - written; left > 0 {
		next = fmt.Sprint(at + written)
	}
	return next, written, left, nil
}
