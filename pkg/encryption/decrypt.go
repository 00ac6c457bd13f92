package encryption

import (
	"bytes"
	"errors"
	"fmt"

	nacl "golang.org/x/crypto/nacl/secretbox"
)

// The API server stores an encrypted value as this prefix, the key's name, a colon, a nonce and
// the sealed box (k8s.io/apiserver, pkg/storage/value/encrypt/secretbox).
const (
	storedPrefix = "k8s:enc:secretbox:v1:"
	nonceSize    = 24
)

// Verify decrypts a Secret as etcd stores it, and discards the result. It accepts a value that is
// not encrypted, or that is encrypted with a provider or key that muster does not manage.
func (k Keys) Verify(stored []byte) error {
	rest, ours := bytes.CutPrefix(stored, []byte(storedPrefix))
	name, box, _ := bytes.Cut(rest, []byte(":"))
	if !ours || !keyName.Match(name) {
		return nil
	}
	for _, key := range k.list {
		if key.name != string(name) {
			continue
		}
		if len(box) < nonceSize {
			return errors.New("the stored value is truncated")
		}
		if _, ok := nacl.Open(nil, box[nonceSize:], (*[nonceSize]byte)(box), &key.secret); !ok {
			return fmt.Errorf("decryption with key %s failed", name)
		}
		return nil
	}
	return fmt.Errorf("encryption key %s not found", name)
}
