package kubeadm

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/layout"
)

// From whatever a power loss left, an order ends with the new data in place and the old beside
// it. One whose etcdutl fails moves nothing. test/e2e runs the real one.
func TestEtcdOrder(t *testing.T) {
	const done = "aside=old member=new"
	for _, row := range []struct{ left, revision, want string }{
		{"member=old", "900", done},
		{"member=old restored/member=half", "900", done},
		{"aside=old restored/member=new", "900", done},
		{done, "1000000000000", done},
		{"", "900", "member=new"},
		{"member=old", "damaged", "member=old"},
		{"member=old", "2000000000900", "member=old"},
	} {
		root := t.TempDir()
		lay := func(what string) error {
			dir, content, _ := strings.Cut(what, "=")
			dir = filepath.Join(root, layout.EtcdData, dir)
			return errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(dir+"/db", []byte(content), 0o600))
		}
		for what := range strings.FieldsSeq(row.left) {
			if err := lay(what); err != nil {
				t.Fatal(err)
			}
		}
		etcdutl := func(_ context.Context, _, _ string, args ...string) ([]byte, error) {
			if args[1] == "status" {
				return []byte(`{"revision": ` + row.revision + "}"), nil
			}
			if line := strings.Join(args, " "); !strings.Contains(line, "token new --bump-revision 999999999100 --mark-compacted") || exists(root+etcdRestored) {
				t.Errorf("%s, after %s", line, row.left)
			}
			return nil, lay("restored/member=new")
		}
		err := EtcdOrder{Aside: "aside", Database: etcdDatabase, Life: election.Life{Number: 1, Token: "new"}}.Do(t.Context(), root, etcdutl, func(...string) error { return nil })
		var got []string
		for _, dir := range []string{"aside", "member", "restored/member"} {
			if data, err := os.ReadFile(filepath.Join(root, layout.EtcdData, dir, "db")); err == nil {
				got = append(got, dir+"="+string(data))
			}
		}
		if strings.Join(got, " ") != row.want || (err == nil) != strings.HasSuffix(row.want, "new") {
			t.Errorf("%+v: %v, %v", row, got, err)
		}
	}
}

func TestAgreedOn(t *testing.T) {
	for others, want := range map[string]bool{"a": false, "aa": true, "ab": false, "a-": false, "aab-": false, "aaab": true} {
		if _, ok := agreedOn([]byte(others), func(b byte) (byte, bool) { return b, b != '-' }); ok != want {
			t.Errorf("%s: %t", others, ok)
		}
	}
}

func TestNewServerTakesKeysOfSnapshot(t *testing.T) {
	k, _ := setUp(t)
	r, life, keys := Restorer{Kubeadm: k}, election.Life{Snapshot: "5f1c"}, encryption.New()
	saved := r.saved(life)
	saved.Write = write
	if err := errors.Join(saved.putEncryption(keys), r.addKeys(life)); err != nil {
		t.Fatal(err)
	}
	if got, err := k.encryptionFile(); err != nil || !reflect.DeepEqual(got, keys) {
		t.Errorf("the server has other keys than the snapshot: %v", err)
	}
}
