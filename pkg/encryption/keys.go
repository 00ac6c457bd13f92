// Package encryption holds the keys with which API servers encrypt Secrets in etcd, and
// says how a new key takes the place of a former one while every API server reads what
// any other writes.
//
// Floor 0, for muster's own programs.
package encryption

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/internal/yamltext"
)

// keySize is that of secretbox, the provider that Kubernetes calls strong and that sets
// no limit to the number of writes: aesgcm needs another key after 200,000, and aescbc
// falls to a padding oracle (Kubernetes, "Encrypting Confidential Data at Rest").
const keySize = 32

// Key is one key. It prints as its name.
type Key struct {
	name   string
	secret [keySize]byte
}

// keyName has the number of a key, which grows with each new one, and the beginning of
// its hash, so that no two keys have one name.
var keyName = regexp.MustCompile(`^muster-([1-9][0-9]{0,8})-[0-9a-f]{8}$`)

func makeKey(number int, secret [keySize]byte) Key {
	sum := sha256.Sum256(secret[:])
	return Key{name: fmt.Sprintf("muster-%d-%x", number, sum[:4]), secret: secret}
}

func (k Key) number() int {
	m := keyName.FindStringSubmatch(k.name)
	if m == nil {
		return 0
	}
	n, _ := strconv.Atoi(m[1])
	return n
}

// String is the name, which etcd has beside each Secret that the key encrypts.
func (k Key) String() string { return k.name }

// GoString hides the secret from %#v.
func (k Key) GoString() string { return k.name }

// Keys are those of one API server: the first encrypts, all of them decrypt. It reads
// what nobody encrypted, too. The zero Keys are those of an API server that has none.
type Keys struct {
	list []Key
	// plain says that the keys only decrypt, and nothing is encrypted yet: so an API
	// server begins of which others have no key.
	plain bool
}

// New makes the first key of a cluster that forms.
func New() Keys { return Keys{list: []Key{newKey(1)}} }

// With also decrypts what others do.
func (k Keys) With(others Keys) Keys {
	if k.None() {
		return others
	}
	k.list = slices.Concat(k.list, slices.DeleteFunc(slices.Clone(others.list), func(o Key) bool { return k.Reads(o.name) }))
	return k
}

// DecryptOnly returns the same keys for an API server that must not encrypt with any of them.
func (k Keys) DecryptOnly() Keys {
	k.plain = !k.None()
	return k
}

// Add adds a new key, which only decrypts.
func (k Keys) Add() Keys {
	number := 0
	for _, one := range k.list {
		number = max(number, one.number())
	}
	return k.with(newKey(number + 1))
}

func newKey(number int) Key {
	var secret [keySize]byte
	_, _ = rand.Read(secret[:]) // it never fails
	return makeKey(number, secret)
}

// with adds those of some keys that are missing, which only decrypt.
func (k Keys) with(keys ...Key) Keys {
	out := Keys{slices.Clone(k.list), k.plain || k.None()}
	for _, one := range keys {
		if !out.has(one) {
			out.list = append(out.list, one)
		}
	}
	return out
}

// None says that there are no keys.
func (k Keys) None() bool { return len(k.list) == 0 }

// Writes is the name of the key that encrypts, "" without one.
func (k Keys) Writes() string {
	if k.None() || k.plain {
		return ""
	}
	return k.list[0].name
}

// Reads says whether they decrypt what a key of that name encrypted, or nobody did.
func (k Keys) Reads(name string) bool {
	return name == "" || slices.ContainsFunc(k.list, func(one Key) bool { return one.name == name })
}

// String has the names, in their order.
func (k Keys) String() string {
	if k.plain {
		return fmt.Sprint("plain ", k.list)
	}
	return fmt.Sprint(k.list)
}

// GoString hides the secrets from %#v.
func (k Keys) GoString() string { return k.String() }

// Equal says that both have the same keys in the same order.
func (k Keys) Equal(other Keys) bool {
	return k.plain == other.plain && slices.Equal(k.list, other.list)
}

func (k Keys) has(one Key) bool { return slices.Contains(k.list, one) }

// The types below are the part of apiserver.config.k8s.io/v1 that muster writes.
type configuration struct {
	APIVersion string     `yaml:"apiVersion"`
	Kind       string     `yaml:"kind"`
	Resources  []resource `yaml:"resources"`
}

type resource struct {
	Resources []string   `yaml:"resources,flow"`
	Providers []provider `yaml:"providers"`
}

type provider struct {
	Secretbox *secretbox `yaml:"secretbox,omitempty"`
	Identity  *struct{}  `yaml:"identity,omitempty"`
}

type secretbox struct {
	Keys []namedKey `yaml:"keys"`
}

type namedKey struct {
	Name   string `yaml:"name"`
	Secret string `yaml:"secret"`
}

// Arguments of an API server: where its keys are, and that it reads them again when they
// have changed.
const (
	ConfigFlag = "encryption-provider-config"
	ReloadFlag = "encryption-provider-config-automatic-reload"
)

const (
	apiVersion = "apiserver.config.k8s.io/v1"
	kind       = "EncryptionConfiguration"
	head       = `# The keys that this cluster's API servers use to encrypt Secrets in etcd. The file is the same on every
# control plane. muster's snapshots include it; keep a copy if you back up etcd in another way.
# To rotate the key, run: bootstrap rotate encryption
`
)

// Configuration is the file that the API server reads. It is a secret.
func (k Keys) Configuration() ([]byte, error) {
	box := &secretbox{}
	for _, one := range k.list {
		box.Keys = append(box.Keys, namedKey{one.name, base64.StdEncoding.EncodeToString(one.secret[:])})
	}
	providers := []provider{{Secretbox: box}, {Identity: &struct{}{}}} // identity reads what was written before there was a key
	if k.plain {
		slices.Reverse(providers)
	}
	data, err := yamltext.Marshal(configuration{apiVersion, kind, []resource{{[]string{"secrets"}, providers}}})
	if err != nil {
		return nil, fmt.Errorf("encoding the Secrets encryption keys: %w", err)
	}
	return append([]byte(head), data...), nil
}

// fileLimit bounds a configuration, in bytes: a key takes some hundred.
const fileLimit = 16 << 10

// Parse reads what Configuration made. Errors hold nothing of the keys.
func Parse(data []byte) (Keys, error) {
	if len(data) > fileLimit {
		return Keys{}, fmt.Errorf("the file has %d bytes, expected at most %d", len(data), fileLimit)
	}
	var c configuration
	d := yaml.NewDecoder(bytes.NewReader(data))
	d.KnownFields(true)
	if err := d.Decode(&c); err != nil { // which may quote a line of the file
		return Keys{}, fmt.Errorf("not an %s in the format that muster writes", kind)
	}
	if err := d.Decode(new(any)); !errors.Is(err, io.EOF) {
		return Keys{}, errors.New("unexpected data after the document")
	}
	if c.APIVersion != apiVersion || c.Kind != kind {
		return Keys{}, fmt.Errorf("found kind %.50q with apiVersion %.50q, expected %s with %s", c.Kind, c.APIVersion, kind, apiVersion)
	}
	if len(c.Resources) != 1 || !slices.Equal(c.Resources[0].Resources, []string{"secrets"}) {
		return Keys{}, errors.New("unsupported resources: muster encrypts only Secrets")
	}
	p := c.Resources[0].Providers
	plain := len(p) == 2 && p[0].Secretbox == nil
	if plain {
		slices.Reverse(p)
	}
	if len(p) != 2 || p[0].Secretbox == nil || p[0].Identity != nil || p[1].Identity == nil || p[1].Secretbox != nil {
		return Keys{}, errors.New("unsupported providers: expected one secretbox provider and one identity provider")
	}
	k, err := parseKeys(p[0].Secretbox.Keys)
	k.plain = plain
	return k, err
}

func parseKeys(named []namedKey) (Keys, error) {
	var k Keys
	for _, n := range named {
		secret, err := base64.StdEncoding.DecodeString(n.Secret)
		if err != nil || len(secret) != keySize {
			return Keys{}, fmt.Errorf("the secret for key %.50q must be %d bytes, base64-encoded", n.Name, keySize)
		}
		one := Key{name: n.Name, secret: [keySize]byte(secret)}
		if one.number() == 0 || one != makeKey(one.number(), one.secret) {
			return Keys{}, fmt.Errorf("key %.50q does not have the name that muster assigned to it", n.Name)
		}
		if k.has(one) {
			return Keys{}, fmt.Errorf("key %q is listed twice", n.Name)
		}
		k.list = append(k.list, one)
	}
	if k.None() {
		return Keys{}, errors.New("no key found")
	}
	return k, nil
}
