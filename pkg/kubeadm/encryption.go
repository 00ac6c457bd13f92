package kubeadm

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/layout"
)

// makeEncryption makes the first key of a cluster that forms. What an unfinished run of
// kubeadm left may have Secrets of the key that is there.
func (k *Kubeadm) makeEncryption(step Step) error {
	if !k.Cluster.Spec.Kubernetes.EncryptSecrets {
		return nil
	}
	keys, err := k.encryptionFile()
	if err == nil && keys.None() && step == Finish {
		err = errNoKeys
	}
	if err != nil || !keys.None() {
		return err
	}
	return k.putEncryption(encryption.New())
}

var errNoKeys = errors.New(layout.Encryption + " is missing, and the API server cannot start without it; copy it from another control plane or from your backup")

func (k *Kubeadm) putEncryption(keys encryption.Keys) error {
	data, err := keys.Configuration()
	if err = errors.Join(err, os.MkdirAll(k.path(layout.KubernetesPKI), 0o755)); err != nil { // a new server that restores has none
		return err
	}
	return k.put(layout.Encryption, data, 0o600)
}

func (k *Kubeadm) encryptionFile() (encryption.Keys, error) {
	data, err := os.ReadFile(k.path(layout.Encryption))
	if errors.Is(err, fs.ErrNotExist) {
		return encryption.Keys{}, nil
	}
	if err != nil {
		return encryption.Keys{}, fmt.Errorf("reading the Secrets encryption keys: %w", err)
	}
	keys, err := encryption.Parse(data)
	if err != nil {
		err = fmt.Errorf("invalid Secrets encryption keys in %s: %w; copy the file from another control plane", layout.Encryption, err)
	}
	return keys, err
}

// EncryptionKeys are those with which the API server of this server encrypts Secrets;
// serves says that there is one.
func (k *Kubeadm) EncryptionKeys() (keys encryption.Keys, serves bool, err error) {
	manifest, err := os.ReadFile(k.path(layout.APIServer))
	if errors.Is(err, fs.ErrNotExist) {
		return keys, false, nil
	}
	if err != nil {
		return keys, false, fmt.Errorf("reading the API server manifest: %w", err)
	}
	file, err := config.FlagValue(manifest, encryption.ConfigFlag)
	switch {
	case err != nil || file == "":
		return keys, true, err
	case file != layout.Encryption:
		return keys, true, fmt.Errorf("the local API server uses the encryption configuration %s, which muster does not manage", file)
	}
	if keys, err = k.encryptionFile(); err == nil && keys.None() {
		err = errNoKeys
	}
	return keys, true, err
}

// SetEncryptionKeys gives the API server of this server other keys, which it reads within
// a minute. One that had none restarts, and those of later control planes will have them, too.
func (k *Kubeadm) SetEncryptionKeys(ctx context.Context, keys encryption.Keys) error {
	if _, err := os.Stat(k.path(layout.APIServer)); err != nil {
		return fmt.Errorf("reading the API server manifest: %w", err)
	}
	// Every time, because a restore may have removed the flags; first, while the API server answers.
	share := func(configuration *yaml.Node) (bool, error) {
		return config.AddAPIServerFlags(configuration, config.EncryptionFlags)
	}
	if err := k.reconfigure(ctx, share); err != nil {
		return err
	}
	return Restorer{Kubeadm: k}.AdoptKeys(keys)
}

// enableEncryption adds the flags to the API server's manifest, if there is one.
func (k *Kubeadm) enableEncryption() error {
	manifest, err := os.ReadFile(k.path(layout.APIServer))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("reading the API server manifest: %w", err)
	}
	if manifest, err = withEncryption(manifest); err != nil || manifest == nil {
		return err
	}
	return k.put(layout.APIServer, manifest, 0o600)
}

// withEncryption returns the manifest with muster's flags, or nil if it already has a provider.
func withEncryption(manifest []byte) ([]byte, error) {
	if file, err := config.FlagValue(manifest, encryption.ConfigFlag); err != nil || file != "" {
		return nil, err
	}
	return config.SetFlags(manifest, config.EncryptionFlags)
}

// keepingEncryption returns a former manifest of the API server with the flags for keys that this
// server got since. It leaves them out if the current manifest is intact and does without them.
func (k *Kubeadm) keepingEncryption(former []byte) []byte {
	current, _ := os.ReadFile(k.path(layout.APIServer)) // kubeadm may have moved it away
	if file, err := config.FlagValue(current, encryption.ConfigFlag); err == nil && file != layout.Encryption || !exists(k.path(layout.Encryption)) {
		return former
	}
	if with, err := withEncryption(former); err == nil && with != nil {
		return with
	}
	return former
}

// loadedConfig is the metric by which an API server of Kubernetes 1.34 and later says which
// configuration it encrypts by, as sha256 of the file.
const loadedConfig = "apiserver_encryption_config_controller_last_config_info{"

// EncryptionLoaded says whether the API server of this server runs with the keys that are
// in its file.
func (k *Kubeadm) EncryptionLoaded(ctx context.Context) (bool, error) {
	keys, _, err := k.EncryptionKeys()
	if err != nil {
		return false, err
	}
	api, err := k.admin()
	if err != nil {
		return false, err
	}
	if keys.None() {
		err := api.Readyz(ctx)
		return err == nil, err
	}
	data, err := os.ReadFile(k.path(layout.Encryption))
	if err != nil {
		return false, fmt.Errorf("reading the Secrets encryption keys: %w", err)
	}
	sum, loaded := fmt.Sprintf("%x", sha256.Sum256(data)), false
	err = api.Lines(ctx, kubeapi.At("/metrics"), func(line string) (more bool) {
		if strings.HasPrefix(line, loadedConfig) {
			loaded = strings.Contains(line, sum)
			return false
		}
		return true
	})
	return loaded, err
}

// RewriteSecrets has the API server write a page of the Secrets anew, from a place on that
// the page before named. One that another key encrypted, or none, is then encrypted with
// the first of its keys; it does so on a change that changes nothing, and no Secret comes
// here. left are those after the page, as far as the API server says.
func (k *Kubeadm) RewriteSecrets(ctx context.Context, from string) (next string, written, left int, err error) {
	api, err := k.admin()
	if err != nil {
		return from, 0, 0, err
	}
	page, err := api.Names(ctx, kubeapi.At("/api/v1/secrets"), from)
	if err != nil {
		return from, 0, 0, fmt.Errorf("listing Secrets: %w", err)
	}
	for _, s := range page.Names {
		if err := api.touch(ctx, s); err != nil {
			return from, 0, 0, fmt.Errorf("rewriting Secret %s/%s: %w", s.Namespace, s.Name, err)
		}
	}
	return page.Next, len(page.Names), page.Left, nil
}

// touch has a Secret written as it is. One that is gone needs nothing.
func (a *API) touch(ctx context.Context, s kubeapi.Name) error {
	at := kubeapi.At("/api/v1/namespaces").Object(s.Namespace).Object("secrets").Object(s.Name)
	const attempts = 5
	var err error
	for range attempts {
		err = a.Call(ctx, http.MethodPatch, at, []byte("{}"), nil)
		if !kubeapi.HasCode(err, http.StatusConflict) { // somebody else writes it all the time
			break
		}
	}
	if kubeapi.HasCode(err, http.StatusNotFound) {
		return nil
	}
	return err
}
