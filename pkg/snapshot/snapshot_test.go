package snapshot

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

const size = 100 << 10

// server has a disk, and an etcd that sends database.
type server struct {
	Saver
	t           *testing.T
	database    []byte
	free, total int64
	operator    *age.X25519Identity
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newServer(t *testing.T) *server {
	s := &server{t: t, database: make([]byte, size), free: 1 << 30, total: 1 << 30, operator: must(age.GenerateX25519Identity())}
	rand.Read(s.database)
	sum := sha256.Sum256(s.database)
	s.database = append(s.database, sum[:]...)
	root, now := t.TempDir(), time.Now().AddDate(0, 0, -30)
	s.Saver = Saver{
		Store: &Store{Dir: root + layout.Snapshots, Cluster: func() string { return "ours" }, Keep: 3, Write: os.WriteFile, Space: func() (int64, int64, error) { return s.free, s.total, nil }},
		Etcd:  etcd{s}, Key: func() (Key, error) { return DeriveKey([]byte("ours")) }, Recipients: []string{s.operator.Recipient().String()},
		Now: func() time.Time { now = now.Add(time.Hour); return now }, Root: root,
	}
	must(0, create(root+layout.Encryption, strings.NewReader("the key of Secrets")))
	return s
}

func (s *server) save() member.Snapshot { return must(s.Save(s.t.Context(), "cp1", time.Time{})) }

type etcd struct{ s *server }

func (etcd) Describe(context.Context) (member.Snapshot, error) {
	return member.Snapshot{Size: size}, nil
}
func (e etcd) Stream(_ context.Context, to io.Writer) error {
	_, err := to.Write(e.s.database)
	return err
}
func (e etcd) TestRestore(context.Context) error {
	return checkDatabase(filepath.Join(e.s.Root, layout.SnapshotWork, Database), func() error { return nil })
}

func TestSave(t *testing.T) {
	s := newServer(t)
	one := s.save()
	for _, key := range []age.Identity{s.operator, must(s.Key())} {
		dir := t.TempDir() + "/new"
		must(0, Unpack(s.path(one), dir, key))
		if !bytes.Equal(must(os.ReadFile(dir+"/etcd.db")), s.database) || string(must(os.ReadFile(dir+layout.Encryption))) != "the key of Secrets" {
			t.Error("other files came out")
		}
		if err := Unpack(s.path(one), dir, key); !errors.Is(err, os.ErrExist) || len(must(os.ReadDir(dir))) == 0 {
			t.Errorf("into a directory that exists: %v", err)
		}
	}
	if err := s.TestRestore(t.Context(), one); err != nil || s.List()[0].Restored.IsZero() {
		t.Errorf("%v, %+v", err, s.List())
	}
	s.database[7]++
	for _, want := range []error{ErrDamaged, ErrTruncated} {
		if _, err := s.Save(t.Context(), "cp1", time.Time{}); !errors.Is(err, want) {
			t.Errorf("%v, expected %v", err, want)
		}
		s.database = s.database[:size]
	}
	if left := must(os.ReadDir(s.Dir)); len(left) != 2 {
		t.Errorf("beside one snapshot and its description: %v", left)
	}
}

func TestRefused(t *testing.T) {
	s, other := newServer(t), newServer(t)
	one := s.save()
	good := must(os.ReadFile(s.path(one)))
	changed := slices.Clone(good)
	changed[len(good)-1] ^= 1
	for _, row := range []struct {
		file    []byte
		cluster string
		want    error
	}{{changed, "ours", ErrDamaged}, {good[:size/2], "ours", ErrTruncated}, {good, "theirs", ErrOtherCluster}, {good, "ours", nil}} {
		must(0, os.WriteFile(s.path(one), row.file, 0o600))
		dir := t.TempDir() + "/new"
		err := Unpack(s.path(one), dir, must(DeriveKey([]byte(row.cluster))))
		if _, gone := os.Stat(dir); !errors.Is(err, row.want) || (gone == nil) != (err == nil) {
			t.Errorf("unpacked: %v, expected %v; the directory: %v", err, row.want, gone)
		}
		one.Cluster = row.cluster
		if err := other.Receive(one, bytes.NewReader(row.file)); !errors.Is(err, row.want) || (len(other.List()) == 1) != (err == nil) {
			t.Errorf("received: %v, expected %v; kept: %v", err, row.want, other.List())
		}
	}
}

func TestKept(t *testing.T) {
	for name, row := range map[string]struct {
		free, total int64
		kept        int
		refused     bool
	}{
		"by number":               {1000 * size, 1000 * size, 3, false},
		"a tenth of the disk":     {25 * size, 25 * size, 2, false},
		"the newest, even beyond": {5 * size, 5 * size, 1, false},
		"the oldest make room":    {200 * size, 1000 * size, 2, false},
		"not in vain":             {199 * size, 1000 * size, 3, true},
	} {
		s := newServer(t)
		for range 3 {
			s.save()
		}
		s.free, s.total = row.free, row.total
		one, err := s.Save(t.Context(), "cp1", time.Time{})
		if list := s.List(); len(list) != row.kept || (err != nil) != row.refused || (list[0].SHA256 == one.SHA256) == row.refused {
			t.Errorf("%s: %d are kept, %v", name, len(list), err)
		}
	}
}

// What S3 did not take is sent later, once, and only the operator's key opens it.
func TestUpload(t *testing.T) {
	s, objects := newServer(t), s3mem.New()
	var slow atomic.Bool
	var puts atomic.Int32
	s3 := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if slow.Load() {
			io.Copy(io.Discard, r.Body)
			<-r.Context().Done()
			panic(http.ErrAbortHandler) // a return is a 200, which the caller may still read
		}
		if puts.Add(1); !strings.HasPrefix(r.Header.Get("Authorization"), "AWS4-HMAC-SHA256 Credential=id/") {
			t.Error("it is not signed")
		}
		gofakes3.New(objects).Server().ServeHTTP(w, r)
	}))
	defer s3.Close()
	b := Bucket{S3: cluster.S3{Endpoint: s3.URL, Bucket: "backups", Region: "r", AccessKeyID: "id", SecretAccessKey: "s"}, Folder: "k8s", From: s.Store, HTTP: s3.Client()}
	first := s.save()
	if err := b.Upload(t.Context(), "cp1"); err == nil || !strings.Contains(err.Error(), "returned 404 NoSuchBucket") {
		t.Errorf("without the bucket: %v", err)
	}
	must(0, objects.CreateBucket("backups"))
	s.save()
	if err := errors.Join(b.Upload(t.Context(), "cp2"), b.Upload(t.Context(), "cp1"), b.Upload(t.Context(), "cp1")); err != nil || puts.Load() != 3 {
		t.Errorf("%d requests, %v", puts.Load(), err)
	}
	for key, opens := range map[age.Identity]bool{s.operator: true, must(age.GenerateX25519Identity()): false} {
		if err := extract(must(objects.GetObject("backups", "k8s/"+first.Name(), nil)).Contents, t.TempDir(), key); (err == nil) != opens {
			t.Errorf("opened with %v, expected %t", err, opens)
		}
	}
	s.save()
	slow.Store(true)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := b.Upload(ctx, "cp1"); !errors.Is(err, context.DeadlineExceeded) || s.List()[0].Uploaded {
		t.Errorf("a slow one: %v", err)
	}
}
