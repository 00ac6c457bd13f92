package kubeadm

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/etcd"
	"github.com/mustermetal/muster/pkg/member"
)

// Ask is what the members at some addresses say of themselves within a second.
func (e EtcdData) Ask(ctx context.Context, at ...netip.Addr) []member.EtcdStatus {
	return e.AskWithin(ctx, memberTimeout, at...)
}

// AskWithin is Ask where a slow member must not be taken for a dead one.
func (e EtcdData) AskWithin(ctx context.Context, timeout time.Duration, at ...netip.Addr) []member.EtcdStatus {
	all := make([]member.EtcdStatus, len(at))
	client, err := e.Kubeadm.etcdHTTPClient()
	if err != nil {
		return all
	}
	defer client.CloseIdleConnections()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var asking sync.WaitGroup
	for i := range at {
		asking.Go(func() { all[i] = etcd.New(etcd.Deps{HTTP: client, URL: etcd.ClientURL(at[i])}).MemberStatus(ctx) })
	}
	asking.Wait()
	return all
}

// Differs says why this member's data is of no use beside that of the other control planes, ""
// where that is not certain. With deep it also compares the hashes of an earlier compaction.
func (e EtcdData) Differs(ctx context.Context, own netip.Addr, others []netip.Addr, deep bool) string {
	if len(others) < 2 { // it takes two to outvote one
		return ""
	}
	all := e.Ask(ctx, append([]netip.Addr{own}, others...)...)
	mine := all[0]
	cluster, ok := agreedOn(all[1:], func(s member.EtcdStatus) (string, bool) {
		// Those of an earlier life have yet to hear of a restore.
		return s.Cluster, s.Leader && election.LifeOf(s.Revision) >= election.LifeOf(mine.Revision)
	})
	switch {
	case ok && mine.Down:
		return e.Kubeadm.etcdDamage()
	case !ok || mine.Cluster == "":
		return ""
	case mine.Cluster != cluster:
		return fmt.Sprintf("the local etcd member belongs to cluster %s, but the other members belong to %s", mine.Cluster, cluster)
	case deep:
		return e.compare(ctx, own, others)
	}
	return ""
}

func (e EtcdData) compare(ctx context.Context, own netip.Addr, others []netip.Addr) string {
	client, err := e.Kubeadm.etcdHTTPClient()
	if err != nil {
		return ""
	}
	defer client.CloseIdleConnections()
	var bases []string
	for _, at := range others {
		bases = append(bases, etcd.ClientURL(at))
	}
	mine, hashes := etcd.New(etcd.Deps{HTTP: client, URL: etcd.ClientURL(own)}).CompactionHashes(ctx, bases)
	theirs, ok := agreedOn(hashes, func(h etcd.Hash) (etcd.Hash, bool) { return h, h.ComparableTo(mine) })
	if !ok || mine == theirs {
		return ""
	}
	return fmt.Sprintf("the local etcd member's data differs from that of the other members at revision %d", mine.Revision)
}

// agreedOn is what so many of the others say that they are a majority without this member.
func agreedOn[T any, V comparable](others []T, says func(T) (V, bool)) (none V, ok bool) {
	count := map[V]int{}
	for _, one := range others {
		if v, ok := says(one); ok {
			if count[v]++; count[v] >= election.Majority(len(others)+1) {
				return v, true
			}
		}
	}
	return none, false
}

// damage is in the last words of an etcd that cannot start from its data. A wrong
// argument or a full disk would not be mended by new data. The list is not complete.
var damage = regexp.MustCompile(`(?:"level":"(?:fatal|panic)"|panic: ).*?(data inconsistency with peers|invalid database|checksum error|crc mismatch|failed to find database snapshot file|raft log corrupted|wal: file not found|freepages: failed|max entry size limit)`)

// etcdDamage reads the end of the log of etcd's last container.
func (k *Kubeadm) etcdDamage() string {
	logs, _ := filepath.Glob(k.path("/var/log/pods/kube-system_etcd-*/etcd/*.log")) // the pattern is valid
	var last string
	var size int64
	data, err := os.Stat(k.path(etcdMemberDir))
	if err != nil {
		return ""
	}
	written := data.ModTime() // older logs are about other data
	for _, path := range logs {
		if info, err := os.Stat(path); err == nil && info.ModTime().After(written) {
			last, size, written = path, info.Size(), info.ModTime()
		}
	}
	f, err := os.Open(last)
	if err != nil {
		return ""
	}
	defer f.Close()
	const tail = 32 << 10
	words, _ := io.ReadAll(io.NewSectionReader(f, max(0, size-tail), tail)) // what was read counts
	if m := damage.FindSubmatch(words); m != nil {
		return "etcd cannot start from its data directory: " + string(m[1])
	}
	return ""
}

const changedTimeout = 20 * time.Second // the count is advice, and must not hold up a restore

// Changed counts the objects that this member has of later revisions, but for those that change
// all the time. It needs no leader.
func (e EtcdData) Changed(ctx context.Context, since int64) (n int, err error) {
	ctx, cancel := context.WithTimeout(ctx, changedTimeout)
	defer cancel()
	g, s, err := e.status(ctx)
	if err != nil {
		return 0, err
	}
	defer g.Close()
	return g.CountChanged(ctx, since, s.DBSizeInUse)
}
