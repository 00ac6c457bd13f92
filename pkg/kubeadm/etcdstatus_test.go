package kubeadm

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/etcd"
)

const (
	etcdLog      = "/var/log/pods/kube-system_etcd-cp1_1/etcd/0.log"
	etcdLastWord = `{"level":"fatal","msg":"failed to open database","error":"invalid database"}`
)

// leaveEtcdLog writes a log that was last written some time after the member's data was created.
func leaveEtcdLog(t *testing.T, h *host, path, text string, after time.Duration) {
	t.Helper()
	h.leave(etcdDatabase, "x")
	h.leave(path, text)
	if err := os.Chtimes(h.root+path, time.Time{}, time.Now().Add(after)); err != nil {
		t.Fatal(err)
	}
}

// TestEtcdComparison covers Differs, whose verdict discards cp1's data, and Describe, which decides
// whether cp1 is saved. Neither may cause a scan.
func TestEtcdComparison(t *testing.T) {
	type all = []*fakeEtcd
	corrupt := func(f *fakeEtcd, hash uint32) {
		f.hashes[100], f.hashes[200] = etcd.Hash{Hash: hash, Compacted: "50"}, etcd.Hash{Hash: hash, Compacted: "100"}
	}
	each := func(change func(*fakeEtcd)) func(all) {
		return func(m all) {
			for _, f := range m {
				change(f)
			}
		}
	}
	for _, c := range []struct {
		name     string
		change   func(all)
		differs  string
		snapshot string // the revision compared and the divergent members, or "refused"
	}{
		{"all agree", func(all) {}, "", "100 []"},
		{"cp1 is corrupt", func(m all) { corrupt(m[0], 9) }, "data differs from that of the other members at revision 100", "refused"},
		{"cp2 is corrupt", func(m all) { corrupt(m[1], 9) }, "", "100 [cp2]"},
		{"all differ", func(m all) { corrupt(m[0], 8); corrupt(m[1], 9) }, "", "refused"},
		{"one against one", func(m all) { corrupt(m[0], 9); m[2].down = true }, "", "100 [cp2]"},
		{"cp1 has restarted", func(m all) { m[0].hashes = nil }, "", "0 []"},
		{"cp3 has restarted", func(m all) { corrupt(m[0], 9); m[2].hashes = nil }, "", "100 [cp2]"},
		{"cp3 lags", func(m all) { m[2].compacted, m[2].hashes = 100, nil }, "", "100 []"},
		{"the latest compaction is running", each(func(f *fakeEtcd) { delete(f.hashes, 200) }), "", "100 []"},
		{"the latest compaction has not begun", each(func(f *fakeEtcd) { f.compacted = 100; delete(f.hashes, 200) }), "", "0 []"},
		{"compacted by hand", each(func(f *fakeEtcd) { f.compacted = 340 }), "", "200 []"},
		{"never compacted", each(func(f *fakeEtcd) { f.compacted, f.hashes, f.records = 0, nil, nil }), "", "0 []"},
		{"the API server's first round", each(func(f *fakeEtcd) { f.compacted, f.hashes, f.records = 0, nil, [][2]int64{{300, 0}} }), "", "0 []"},
		{"hashes of other ranges", func(m all) { m[0].hashes[100] = etcd.Hash{Hash: 9, Compacted: "60"} }, "", "0 []"},
		{"another cluster", func(m all) { m[0].cluster = "8" }, "the local etcd member belongs to cluster 8", "100 []"},
		{"the others have no leader", func(m all) { m[0].cluster, m[1].leaderless = "8", true }, "", "100 []"},
		{"cp1 was restored", func(m all) { m[0].cluster, m[0].revision = "8", election.Life{Number: 1}.Revision() }, "", "100 []"},
		{"cp1 cannot start", func(m all) { m[0].down = true }, "etcd cannot start from its data directory: invalid database", "refused"},
		{"two cannot start", func(m all) { m[0].down, m[1].down = true, true }, "", "refused"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newEtcdSite(t)
			leaveEtcdLog(t, s.h, etcdLog, etcdLastWord, time.Minute)
			s.fakes(t, c.change)
			if got := s.Differs(t.Context(), s.at[0], s.at[1:], true); (got == "") != (c.differs == "") || !strings.Contains(got, c.differs) {
				t.Errorf("Differs: got %q, want %q", got, c.differs)
			}
			if got := s.Differs(t.Context(), s.at[0], s.at[1:2], true); got != "" {
				t.Errorf("one other member outvotes cp1: %s", got)
			}
			one, err := s.Describe(t.Context())
			got := fmt.Sprint(one.Compared, one.Divergent)
			if err != nil {
				got = "refused"
			}
			if got != c.snapshot || err == nil && (one.Size != 8<<30 || one.Etcd != "3.6.8") {
				t.Errorf("Describe: got %+v, %v; want %s", one, err, c.snapshot)
			}
		})
	}
}

func TestAskReportsSizes(t *testing.T) {
	s := newEtcdSite(t)
	s.fakes(t, func([]*fakeEtcd) {})
	if got := s.Ask(t.Context(), s.at[0])[0]; got.Size != 8<<30 || got.SizeInUse != 6<<30 || got.Quota != 2<<30 || len(got.Voters) != 3 {
		t.Errorf("got %+v", got)
	}
}

func TestEtcdDamage(t *testing.T) {
	for _, c := range []struct {
		name, log string
		after     time.Duration
		want      string
	}{
		{"fatal", etcdLastWord, time.Minute, "invalid database"},
		{"at the end of a long log", strings.Repeat("x\n", 1<<16) + "panic: freepages: failed to get all reachable pages", time.Minute, "freepages: failed"},
		{"about earlier data", etcdLastWord, -time.Hour, ""},
		{"only a warning", `{"level":"warn","error":"crc mismatch"}`, time.Minute, ""},
		{"a full disk", `{"level":"fatal","error":"no space left on device"}`, time.Minute, ""},
	} {
		h := &host{t: t, root: t.TempDir()}
		leaveEtcdLog(t, h, etcdLog, c.log, c.after)
		k := &Kubeadm{Root: h.root}
		if got := strings.TrimPrefix(k.etcdDamage(), "etcd cannot start from its data directory: "); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
		leaveEtcdLog(t, h, strings.Replace(etcdLog, "0.log", "1.log", 1), "ready to serve", time.Hour)
		if got := k.etcdDamage(); got != "" {
			t.Errorf("%s, and a later container started: got %q", c.name, got)
		}
	}
}

func TestChangedReadsSmallPages(t *testing.T) {
	s := newEtcdSite(t)
	cp1 := s.fakes(t, func(m []*fakeEtcd) {
		for _, kind := range []string{"configmaps", "events", "leases", "masterleases", "pods"} {
			for i := range int64(100) {
				m[0].keys = append(m[0].keys, fakeKey{Key: fmt.Appendf(nil, "/registry/%s/%03d", kind, i), Modified: i + 1})
			}
		}
		m[0].inUse = int64(len(m[0].keys)) << 19
	})[0]
	if n, err := s.Changed(t.Context(), 70); n != 60 || err != nil {
		t.Errorf("got %d, %v; want 30 ConfigMaps and 30 pods", n, err)
	}
	cp1.mu.Lock()
	defer cp1.mu.Unlock()
	if cp1.largest != 32 {
		t.Errorf("the largest page had %d values of 512 KiB, want 32", cp1.largest)
	}
}
