package kubeadm

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/kubeadm/internal/etcd"
	"github.com/mustermetal/muster/pkg/layout"
)

// realEtcd is three members of the etcd that the test servers run.
type realEtcd struct {
	etcdSite
	t       *testing.T
	program string
	dir     string
	stop    [3]func()
}

func startRealEtcd(t *testing.T) *realEtcd {
	t.Helper()
	if testing.Short() {
		t.Skip("starts three etcd members; ALL=1 does")
	}
	cache, _ := os.UserCacheDir()
	found, _ := filepath.Glob(filepath.Join(cmp.Or(os.Getenv("MUSTER_CACHE"), filepath.Join(cache, "muster")), "components-*/bin/etcd"))
	if len(found) == 0 {
		t.Skip("no etcd (make image builds one)")
	}
	e := &realEtcd{etcdSite: newEtcdSite(t), t: t, program: slices.Max(found), dir: t.TempDir()}
	for i := range e.at {
		e.start(i)
	}
	e.awaitLeader()
	return e
}

func (e *realEtcd) start(i int) {
	var peers []string
	for n, at := range e.at {
		peers = append(peers, fmt.Sprintf("cp%d=%s", n+1, etcd.PeerURL(at)))
	}
	pki := e.h.root + layout.KubernetesPKI + "/etcd/"
	args := []string{fmt.Sprint("--name=cp", i+1), fmt.Sprint("--data-dir=", e.dir, "/", i), "--unsafe-no-fsync", "--initial-cluster=" + strings.Join(peers, ","),
		"--listen-client-urls=" + etcd.ClientURL(e.at[i]), "--advertise-client-urls=" + etcd.ClientURL(e.at[i]),
		"--listen-peer-urls=" + etcd.PeerURL(e.at[i]), "--initial-advertise-peer-urls=" + etcd.PeerURL(e.at[i])}
	for _, side := range []string{"--", "--peer-"} {
		args = append(args, side+"cert-file="+pki+"healthcheck-client.crt", side+"key-file="+pki+"healthcheck-client.key", side+"trusted-ca-file="+pki+"ca.crt")
	}
	cmd := exec.Command(e.program, args...)
	e.must(cmd.Start())
	e.stop[i] = sync.OnceFunc(func() { cmd.Process.Kill(); cmd.Wait() })
	e.t.Cleanup(e.stop[i])
}

func (e *realEtcd) must(err error) {
	e.t.Helper()
	if err != nil {
		e.t.Fatal(err)
	}
}

func (e *realEtcd) eventually(what string, holds func() bool) {
	e.t.Helper()
	for deadline := time.Now().Add(time.Minute); !holds(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			e.t.Fatal("timed out waiting for " + what)
		}
	}
}

func (e *realEtcd) member(i int) etcd.Client {
	client, err := e.Kubeadm.etcdHTTPClient()
	e.must(err)
	e.t.Cleanup(client.CloseIdleConnections)
	return etcd.New(etcd.Deps{HTTP: client, URL: etcd.ClientURL(e.at[i])})
}

func (e *realEtcd) awaitLeader() {
	for i := range e.at {
		g := e.member(i)
		e.eventually("a healthy member", func() bool { _, healthy, _ := g.Health(e.t.Context()); return healthy })
	}
}

func (e *realEtcd) put(key string, value []byte) (revision int64) {
	var s etcd.Status
	e.must(e.member(0).Call(e.t.Context(), "/v3/kv/put", map[string][]byte{"key": []byte(key), "value": value}, &s))
	return s.Header.Revision
}

// compact does what an API server does every five minutes, and returns the revision for the next time.
func (e *realEtcd) compact(revision int64) (next int64) {
	next = e.put(etcd.CompactionKey, strconv.AppendInt(nil, revision, 10))
	e.must(e.member(0).Call(e.t.Context(), "/v3/kv/compaction", map[string]any{"revision": revision, "physical": true}, nil))
	return next
}

// scans is etcd's own count, over all members.
func (e *realEtcd) scans() (n int) {
	client, err := e.Kubeadm.etcdHTTPClient()
	e.must(err)
	defer client.CloseIdleConnections()
	for i := range e.at {
		response, err := client.Get(etcd.ClientURL(e.at[i]) + "/metrics")
		e.must(err)
		text, err := io.ReadAll(response.Body)
		e.must(errors.Join(err, response.Body.Close()))
		_, rest, _ := strings.Cut(string(text), "\netcd_mvcc_hash_rev_duration_seconds_count ")
		var count int
		_, err = fmt.Sscan(rest, &count)
		e.must(err)
		n += count
	}
	return n
}

func TestRealEtcd(t *testing.T) {
	e, ctx := startRealEtcd(t), t.Context()
	differs := func(i int) string { return e.Differs(ctx, e.at[i], slices.Delete(slices.Clone(e.at), i, i+1), true) }
	describes := func(compared int64, divergent ...string) func() bool {
		return func() bool {
			one, err := e.Describe(ctx)
			return err == nil && one.Compared == compared && slices.Equal(one.Divergent, divergent)
		}
	}
	const value = "as-it-was-written"
	first := e.put("/registry/configmaps/marker", []byte(value))
	e.eventually("a snapshot before any compaction", describes(0))
	second := e.compact(first)
	e.eventually("a snapshot after one compaction", describes(0))
	next := e.compact(second)
	e.eventually("a comparison", describes(first))

	// A bit flips in the file of cp3, which has it mapped into memory.
	file, err := os.OpenFile(e.dir+"/2/member/snap/db", os.O_RDWR, 0)
	e.must(err)
	defer file.Close()
	var corrupt int64
	e.eventually("cp3 to be found out", func() bool { // a commit may have copied the page just before
		data, err := os.ReadFile(file.Name())
		e.must(err)
		for at := range data {
			if bytes.HasPrefix(data[at:], []byte(value)) {
				_, err = file.WriteAt([]byte("X"), int64(at))
				e.must(err)
			}
		}
		corrupt, next = next, e.compact(next)
		next = e.compact(next)
		return describes(corrupt, "cp3")() && differs(2) != ""
	})
	if got := differs(0) + differs(1); got != "" {
		t.Errorf("a sound member differs: %s", got)
	}

	e.stop[2]()
	e.start(2)
	e.awaitLeader()
	e.eventually("cp3 to be skipped after its restart", func() bool { return describes(corrupt)() && differs(2) == "" })
	if n := e.scans(); n != 0 {
		t.Errorf("etcd scanned its database %d times", n)
	}
	e.must(e.member(0).Call(ctx, "/v3/maintenance/hashkv", struct{}{}, nil))
	if n := e.scans(); n != 1 {
		t.Errorf("the metric counts one scan as %d", n)
	}

	var last int64
	for i := range 25 {
		last = e.put(fmt.Sprint("/registry/pods/", i), make([]byte, 100<<10))
	}
	if n, err := e.Changed(ctx, last-15); n != 15 || err != nil {
		t.Errorf("Changed: got %d, %v; want 15", n, err)
	}

	var saved bytes.Buffer
	e.must(e.Stream(ctx, &saved))
	if database := saved.Next(saved.Len() - sha256.Size); sha256.Sum256(database) != [sha256.Size]byte(saved.Bytes()) {
		t.Error("the snapshot does not match its checksum")
	}

	e.must(e.member(0).Call(ctx, "/v3/kv/deleterange", map[string][]byte{"key": []byte("/registry/pods/"), "range_end": []byte("/registry/pods0")}, nil))
	e.compact(e.put("after", nil))
	e.must(EtcdDefragmenter{Kubeadm: e.Kubeadm}.Defragment(ctx))
	if all := e.AskWithin(ctx, time.Minute, e.at...); all[0].Size > all[1].Size/4 || all[0].SizeInUse == 0 || all[0].Quota != etcd.DefaultQuota {
		t.Errorf("only cp1 should have shrunk: %+v", all)
	}
}
