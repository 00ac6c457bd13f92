package snapshot

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/nacl/secretbox"

	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/layout"
)

// sealed encrypts a Secret with the first key, in the API server's storage format.
func sealed(keys encryption.Keys) []byte {
	secret := regexp.MustCompile(`secret: (\S+)`).FindSubmatch(must(keys.Configuration()))[1]
	key, nonce := [32]byte(must(base64.StdEncoding.DecodeString(string(secret)))), [24]byte{1, ':', 3}
	return secretbox.Seal(append([]byte("k8s:enc:secretbox:v1:"+keys.Writes()+":"), nonce[:]...), []byte("k8s\x00hunter2"), &nonce, &key)
}

// etcdWithSecret has one Secret. The key file is replaced while its database is streamed.
type etcdWithSecret struct {
	Etcd
	root           string
	secret, keyNow []byte
}

func (e etcdWithSecret) Stream(ctx context.Context, to io.Writer) error {
	must(0, create(e.root+layout.Encryption, bytes.NewReader(e.keyNow)))
	return e.Etcd.Stream(ctx, to)
}

func (e etcdWithSecret) TestRestore(context.Context) error {
	sample := map[string]any{"kvs": []map[string][]byte{{"key": []byte("/registry/secrets/default/db"), "value": e.secret}}}
	return create(filepath.Join(e.root, layout.SnapshotWork, secretSample), bytes.NewReader(must(json.Marshal(sample))))
}

func TestSnapshotHasTheKeysOfItsSecrets(t *testing.T) {
	former, next := encryption.New(), encryption.New()
	damaged := sealed(former)
	damaged[len(damaged)-1] ^= 1
	for name, row := range map[string]struct {
		secret []byte
		during encryption.Keys
		want   string
	}{
		"no rotation":                {sealed(former), former, ""},
		"a rotation ends meanwhile":  {sealed(former), next, ""},
		"a Secret has the later key": {sealed(next), next, ""},
		"not encrypted":              {[]byte("k8s\x00hunter2"), former, ""},
		"another provider":           {[]byte("k8s:enc:kms:v2:vault:x"), former, ""},
		"the key is missing":         {sealed(next), former, `"/registry/secrets/default/db": encryption key ` + next.Writes() + " not found"},
		"damaged":                    {damaged, former, "decryption with key " + former.Writes() + " failed"},
		"truncated":                  {damaged[:45], former, "truncated"},
	} {
		s := newServer(t)
		must(0, create(s.Root+layout.Encryption, bytes.NewReader(must(former.Configuration()))))
		s.Etcd = etcdWithSecret{s.Etcd, s.Root, row.secret, must(row.during.Configuration())}
		err := s.TestRestore(t.Context(), s.save())
		if (err == nil) != (row.want == "") || err != nil && !strings.Contains(err.Error(), row.want) {
			t.Errorf("%s: %v, want %q", name, err, row.want)
		}
		if passed := !s.List()[0].Restored.IsZero(); passed != (row.want == "") {
			t.Errorf("%s: recorded as tested: %t", name, passed)
		}
	}
}

func TestSaveFailsIfKeysCannotBeMerged(t *testing.T) {
	s := newServer(t)
	s.Etcd = etcdWithSecret{Etcd: s.Etcd, root: s.Root, keyNow: []byte("edited by hand")}
	if _, err := s.Save(t.Context(), "cp1", time.Time{}); err == nil || len(s.List()) > 0 {
		t.Errorf("%v, stored %v", err, s.List())
	}
}

// The unit and the agent must agree on the sample, and every container must be under the limits.
func TestTestRestoreUnit(t *testing.T) {
	unit := string(must(os.ReadFile("../../units/" + layout.UnitTestRestore)))
	if want := ">" + filepath.Join(layout.SnapshotWork, secretSample); !strings.Contains(unit, want) {
		t.Errorf("the unit lacks %q", want)
	}
	slice := regexp.MustCompile(`(?m)^Slice=(\S+)`).FindStringSubmatch(unit)[1]
	if !strings.Contains(unit, "CGROUP=/"+slice+"/") || !strings.Contains(unit, "set-property --runtime "+slice+" ") || strings.Count(unit, "ctr run ") != strings.Count(unit, "--cgroup ${CGROUP} ") {
		t.Errorf("a container runs outside the limits of %s", slice)
	}
}
