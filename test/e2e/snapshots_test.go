package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/snapshot"
)

// testSnapshots: they come by themselves, lie on three servers, and disturb no writer.
func testSnapshots(t *testing.T, o *operator) {
	o.t = t
	var before, after struct{ RaftTerm string }
	write := func(n int) (slowest time.Duration) {
		for range n {
			began := time.Now()
			askEtcd(t, o.formation, o.servers[0], &struct{}{}, "kv/put", `{"key": "bG9hZA==", "value": "`+strings.Repeat("A", 32<<10)+`"}`)
			slowest = max(slowest, time.Since(began))
		}
		return slowest
	}
	usual, slowest, seen := write(100), time.Duration(0), map[string]bool{}
	askEtcd(t, o.formation, o.servers[0], &before, "maintenance/status", "{}")
	o.file.Spec.Upkeep.Snapshots = cluster.Snapshots{Every: time.Minute, Keep: 2}
	o.save()
	worker := o.servers[3]
	o.awaitUpkeep(6*time.Minute, "three snapshots on the worker", func(s member.Status) bool {
		if one := s.Snapshots.Newest; s.Name == worker.Name && one.SHA256 != "" {
			seen[one.SHA256] = true
		}
		slowest = max(slowest, write(2))
		return len(seen) >= 3
	})
	askEtcd(t, o.formation, o.servers[0], &after, "maintenance/status", "{}")
	if t.Logf("slowest write: %s without snapshots, %s with them", usual, slowest); before != after || slowest > usual+2*time.Second {
		t.Errorf("too slow, or etcd elected: terms %v and %v", before, after)
	}
	o.eventually(30*time.Second, "two snapshots, each on three servers", func() error {
		if list := o.sh(worker, "bootstrap snapshot --list"); strings.Count(list, "\n") != 3 || strings.Count(list, "cp1, cp2, w1\n") != 2 {
			return fmt.Errorf("there are\n%s", list)
		}
		return nil
	})
	o.contains(o.sh(worker, "bootstrap status"), "last test restore")
	o.file.Spec.Upkeep.Snapshots = cluster.Snapshots{}
}

// testDamagedSnapshots: each is refused with a sentence of its own.
func testDamagedSnapshots(t *testing.T, c *formation) {
	c.t = t
	s := c.servers[0]
	file := strings.TrimSpace(c.sh(s, "bootstrap snapshot"))
	good, err := s.ReadFile(c.ctx, file)
	c.must(err)
	c.sh(s, "cp "+file+".json /root/bad.json")
	flipped := bytes.Clone(good)
	flipped[len(good)/2] ^= 1
	var foreign bytes.Buffer
	key, err := snapshot.DeriveKey([]byte("the CA of another cluster"))
	c.must(err)
	w, err := age.Encrypt(&foreign, key)
	c.must(err)
	_, err = w.Write(good)
	c.must(errors.Join(err, w.Close()))
	for want, data := range map[string][]byte{"the snapshot is corrupt": flipped, "the snapshot is truncated": good[:len(good)/2], "the snapshot belongs to another cluster": foreign.Bytes()} {
		c.must(s.WriteFile(c.ctx, "/root/bad", data, 0o600))
		c.contains(c.sh(s, "bootstrap snapshot --unpack /root/bad --to /root/out 2>&1 || echo exit $?; test ! -e /root/out"), want, "exit 65")
	}
}

// testS3: a bucket that refuses, is full or hangs disturbs nobody, and gets later what it missed.
func testS3(t *testing.T, o *operator) {
	o.t = t
	objects := s3mem.New()
	key, err := age.GenerateX25519Identity()
	o.must(errors.Join(err, objects.CreateBucket("backups")))
	var answer atomic.Int32 // 0: none
	var missed atomic.Value
	answer.Store(http.StatusForbidden)
	at := new(site).serve(o.formation, 8086, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		missed.CompareAndSwap(nil, strings.TrimPrefix(r.URL.Path, "/backups/"))
		code := int(answer.Load())
		if code == http.StatusOK {
			gofakes3.New(objects).Server().ServeHTTP(w, r)
			return
		}
		if _, _ = io.Copy(io.Discard, r.Body); code == 0 {
			<-r.Context().Done()
			return
		}
		w.WriteHeader(code)
	}))
	o.file.Spec.Upkeep.Snapshots = cluster.Snapshots{Every: time.Minute, Recipients: []string{key.Recipient().String()},
		S3: cluster.S3{Endpoint: at, Bucket: "backups", AccessKeyID: "id", SecretAccessKey: "secret"}}
	o.save()
	client := o.askOften()
	for _, step := range []struct {
		code int32
		says string
	}{{http.StatusForbidden, "returned 403"}, {http.StatusInsufficientStorage, "returned 507"}, {0, "timeout awaiting response"}} {
		answer.Store(step.code)
		o.awaitSays(o.servers[3], 3*time.Minute, step.says)
	}
	answer.Store(http.StatusOK)
	o.eventually(3*time.Minute, "what S3 missed", func() error {
		object, err := objects.GetObject("backups", missed.Load().(string), nil)
		if err == nil {
			_, err = age.Decrypt(object.Contents, key)
		}
		return err
	})
	client.atMost(t, 0)
	o.file.Spec.Upkeep.Snapshots = cluster.Snapshots{}
}
