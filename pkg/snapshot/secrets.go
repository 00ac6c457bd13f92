package snapshot

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/layout"
)

// secretSample is the file in which muster-test-restore.service leaves a few Secrets of the
// restored database, as printed by etcdctl get --write-out json.
const secretSample = "secrets.json"

// readKeyFile returns the Secrets encryption configuration below root, or nil if there is none.
func readKeyFile(root string) ([]byte, error) {
	data, err := os.ReadFile(filepath.Join(root, layout.Encryption))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return data, err
}

// keepEarlierKeys adds the keys from before the database was streamed to those gathered in dir.
// The database is as old as the start of the stream, and a rotation may have ended since.
func keepEarlierKeys(dir string, earlier []byte) error {
	later, err := readKeyFile(dir)
	if err != nil || earlier == nil || bytes.Equal(earlier, later) {
		return err
	}
	before, errBefore := encryption.Parse(earlier)
	after, errAfter := encryption.Parse(later)
	if err := errors.Join(errBefore, errAfter); err != nil {
		return fmt.Errorf("%s changed while the snapshot was being saved, and the old and new keys cannot be merged: %w; run bootstrap snapshot again", layout.Encryption, err)
	}
	both, err := after.With(before).Configuration()
	if err != nil {
		return err
	}
	return create(filepath.Join(dir, layout.Encryption), bytes.NewReader(both))
}

// verifySecrets decrypts the sample in an unpacked snapshot with that snapshot's own keys.
func verifySecrets(dir string) error {
	data, err := os.ReadFile(filepath.Join(dir, secretSample))
	if errors.Is(err, fs.ErrNotExist) { // an Etcd need not leave a sample
		return nil
	}
	if err != nil {
		return err
	}
	var sample struct{ Kvs []struct{ Key, Value []byte } }
	if json.Unmarshal(data, &sample) != nil { // the error could quote a Secret
		return errors.New("etcdctl did not print the restored Secrets as JSON; see journalctl -u muster-test-restore")
	}
	file, err := readKeyFile(dir)
	if err != nil {
		return err
	}
	keys, _ := encryption.Parse(file) // without valid keys, any Secret that needs one fails below
	for _, secret := range sample.Kvs {
		if err := keys.Verify(secret.Value); err != nil {
			return fmt.Errorf("the snapshot's encryption keys cannot decrypt Secret %q: %w; run bootstrap snapshot to save a new snapshot", secret.Key, err)
		}
	}
	return nil
}
